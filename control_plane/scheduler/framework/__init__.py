"""The scheduling framework: extension points, profiles, and what plugins know of pods and nodes."""
