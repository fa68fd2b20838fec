"""What a run has found, as typed values, and the renderers that make text of them."""
