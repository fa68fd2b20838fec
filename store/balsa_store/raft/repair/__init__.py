"""A member repairs its damaged files before it takes part.

The model is protocol-aware recovery (Alagappan and others, FAST 2018). Damage that nothing needs any more is
dropped. What is needed is fetched from any member that has it intact, even from one that is damaged elsewhere and
is being repaired itself. Meanwhile the member neither votes nor acknowledges.
"""
