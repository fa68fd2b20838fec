"""What the suites share: plugins of pytest, builders, waits and test doubles, with their own tests."""
