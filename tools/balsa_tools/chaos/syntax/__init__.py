"""The syntax of faults, checks and settings, and the plan that they are parsed into. Pure."""
