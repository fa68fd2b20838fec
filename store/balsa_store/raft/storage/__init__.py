"""What a member keeps on its disk.

the directory  directory, identity, origin, ownership, small_file
the log        log, entry, packed_entries; on disk: wal, record, segment_file, watermark
snapshots      snapshot
the disk       disk, power_loss
"""
