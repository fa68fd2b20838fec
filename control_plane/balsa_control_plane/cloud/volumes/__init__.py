"""Volumes of a cloud: what upstream's external-provisioner, -attacher and -resizer do beside a driver."""
