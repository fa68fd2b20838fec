"""The encodings that several components read and write.

yaml_text      YAML, as kubectl reads it
protobuf       the wire format
durations      durations, as Go writes them
format_number  the format of a stored JSON document
dictionary     compression with a zstd dictionary
"""
