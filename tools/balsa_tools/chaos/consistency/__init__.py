"""Checks the promises of the store and of the Kubernetes API, as people's clients see them.

Recording uses only asyncio, the loop's clock and a seeded `Random`, so it also runs in virtual time:

    members = {"m1": "https://127.0.0.1:2379"}
    recording = Recording(members, make_tls_context, seed, Options(compaction=Compaction()))
    try:
        await recording.start()
        ...                                          # inject faults, and heal them
        history, silent_members = await recording.finish()
    finally:
        await recording.close()
    for violation in verify(history).violations:     # pure
        print(violation.text, *words.lines(violation), sep="\\n")

`Compaction()` drops the history of all keys at once; its fields spare other people's. The rules for Kubernetes are
pure too, and take events from any source:

    rules = KubernetesRules()
    rules.pod("ADDED", pod, now_s)                   # each event of a pod
    rules.lease("MODIFIED", lease, now_s, now_s)     # each event of a Lease, with the latest and earliest time
    rules.bound(identity, pod_uid, pod_name, revision, now_s)   # who has made a binding
    rules.findings.violations

clients     wire.py (etcd's messages), grpc.py, endpoints.py (gRPC and JSON at one member)
recording   recording.py runs traffic.py, watching.py, compacting.py and padding.py, which share a recorder.py
the history records.py; words.py describes its parts, summary.py what was checked, and situations.py what was met
the rules   verify.py applies key_rules.py, watch_rules.py, member_rules.py and time_rules.py, on replay.py
Kubernetes  kubernetes_rules.py and api_rules.py, which api_clients.py feeds from a real API
the search  linearizability.py looks for an order of the operations; the store's tests use it
"""
