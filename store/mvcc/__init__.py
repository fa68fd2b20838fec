"""The multi-version key-value store: revisions, ranges, transactions and compaction. Pure, but for `cold`."""
