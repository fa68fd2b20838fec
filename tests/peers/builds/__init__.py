"""Dockerfiles are built by plain BuildKit and by each builder that Balsa drives, and the images compared."""
