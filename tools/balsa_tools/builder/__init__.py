"""Builds images with BuildKit or Buildah, from its makers' image and on Balsa's own runtime
(docs/maintainers/adr/builder.md).

own               one try at a build, and the way in
container         the container in which the builder runs
network           its network
cache             its storage, which all clusters of a user share
session           what both builders have in common
buildkit          BuildKit's command lines and settings, and what its output means (pure)
buildkit_session  one build with it
layouts           its base images
buildah           Buildah's command lines and settings, and what its output means (pure)
buildah_session   one build with it
staging           the context and the Dockerfile that Buildah gets, and Podman too
forms             what those two read otherwise than BuildKit (pure)

The user's own Docker, Podman or Buildah is run by `balsa_launcher.lifecycle.builds`.
"""
