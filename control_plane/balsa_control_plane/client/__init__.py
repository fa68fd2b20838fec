"""The API client and what controllers build on it: informers, work queues, leader election and events.

requests         client, gvr, types, errors, status, retry, backoff, throttle
connections      transport, pool, channels with channel_frames, pings, failover, renewal (client certificates),
                 streams/ (exec, attach, port-forward)
informers        informer, watch, indexer, selector_index
control loops    workqueue, workers, causes, clock, attention (a clock that leaves out pauses of the process),
                 skip_follower
leader election  leader_election, leader_flags, fence
events           events, event_correlator, event_backlog
metrics          request_metrics, informer_metrics, queue_metrics, reconcile_metrics; serving has the
                 flags of the listener on which a program serves them
without asyncio  blocking/, for the commands and the test kit
gRPC             rpc, csi_messages
"""
