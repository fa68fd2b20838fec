"""Node-pressure eviction: a node that runs short of a resource evicts pods before the kernel kills any process.

    machine ──measure──> signals ──Pressure (thresholds, grace, reclaim, transition)──> conditions of the node
                                          │                                             └─> what is short
                  pods' usage ──ranking───┴──> one pod a round: Failed, reason Evicted

`thresholds` parses the flags, `pressure` evaluates them over time, and `ranking` orders the pods; these are pure.
`usage` measures, and `manager` runs the loop. The rules, reasons and messages are kubelet's (pkg/kubelet/eviction).
"""
