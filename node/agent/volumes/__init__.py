"""The volumes of pods: one file for each type, listed in `registry`; `manager` sets them up."""
