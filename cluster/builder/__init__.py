"""Builds images with Buildah, from its makers' image and on Balsa's own runtime (docs/adr/builder.md).

own        one try at a build, and the way in
buildah    Buildah's command lines and settings, and what its output means (pure)
container  the container in which Buildah runs
cache      Buildah's storage, which all clusters of a user share

The user's own Docker, Podman or Buildah is run by `cluster.lifecycle.builds`.
"""
