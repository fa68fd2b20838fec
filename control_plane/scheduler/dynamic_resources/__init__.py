"""Dynamic resource allocation (DRA): choose devices for the ResourceClaims of a pod."""
