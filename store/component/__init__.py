"""What every Balsa process shares: flags, structured logs, the process shell, health and metrics.

It stands at the bottom because every other package uses it; it knows nothing of the store.

the process      process, flags, logs, redaction, output (`-o`), exits, shortage, watchdog, faults, user_directories
health, metrics  health, serving, series, histogram
the event loop   blocking, eager, deadlines, timeouts, overload, ticks, time_slices
memory           collector, trimming, free_pages, dictionary (compression), scratch (files), memory (a cache)
sockets          data_protocol, tls_layer, frames (of channels), unix_sockets, network_namespace
HTTP             http_syntax, http_parser, http_connection, answers, http2_frames
formats          protobuf, durations, alarms, manual (its paths in messages), format_number (of stored files)
"""
