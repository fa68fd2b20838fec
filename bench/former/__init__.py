"""Today's code beside that of a baseline commit, in one run: only such ratios hold on another machine."""
