"""The real programs of a cluster in one process, in virtual time, from a seed (docs/maintainers/simulator.md).

the world     process (owners and clocks), loop, network, disk, determinism
the cluster   programs and nodes (entry points and patches), pki, cluster (starts and kills), csi (a driver and
              its rules), cloud_disks (mounts and rules for the cloud's own driver), unix_rpc, node_files
a seed        plan draws the steps; user, tenant, disk_user and cloud_user, with workloads and webhooks, and faults
              take them; tidying follows
the truth     history (every revision), facts (what rules remember), insight (a look into the programs)
the checks    invariants, *_rules, ledgers, caches, probes, watchers, convergence, upkeep; journal keeps the verdict
the reach     situations
runs          simulation and store_alone play a plan, runner forks and shrinks, commands has the flags
defects       what it has to find
"""
