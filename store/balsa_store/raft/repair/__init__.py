"""A member repairs its damaged files before it takes part.

The model is protocol-aware recovery (Alagappan and others, FAST 2018). Damage that nothing needs any more is
dropped. What is needed is fetched from any member that has it intact, even from one that is damaged elsewhere and
is being repaired itself. Meanwhile the member neither votes nor acknowledges.

salvage   reads every intact record of a damaged WAL
pool      the entries that are known, and the log that they make up
repairer  one member's repair, as requests and file operations
answers   what a running member tells one that is being repaired
exchange  the connections for all this
scrub     finds damage while a member runs, when its memory can still make it good
"""
