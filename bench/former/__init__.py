"""Today's code beside that of a former commit, in one run: only such ratios hold on another machine."""
