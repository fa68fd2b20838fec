"""The drivers by name."""

DRIVERS = {  # name: module or module:function, and what it measures
    "quick": (
        "bench.quick",
        "one table of the store, the API, a failover and the pure cores, with only Python",
    ),
    "micro": ("bench.micro", "every benchmark of the pure cores, by pytest-benchmark"),
    "performance-page": (
        "bench.page.run:run",
        "all that docs/reference/performance.md shows; it rewrites that page's tables, and resumes after a stop",
    ),
    "loads": (
        "bench.loads.rounds:run",
        "pods, other objects and single requests by client-go, in turns with Kubernetes; it needs Go",
    ),
    "durability": (
        "bench.loads.durability:run",
        "the requests that write, in turns with Kubernetes on three members of etcd; it needs Go",
    ),
    "cluster-growth": (
        "bench.cluster.cluster_load:run_growth",
        "CPU time for a pod among 3,000 and among 30,000",
    ),
    "cluster-largest": (
        "bench.cluster.cluster_load:run_largest",
        "150,000 pods on 5,000 simulated nodes, and a killed leader among them; BENCH_PODS changes the size",
    ),
    "writes": ("bench.apiserver.writes:run", "the CPU time of checking one write, for many kinds of them"),
    "start": ("bench.cluster.start", "the time of `balsa up`, and a minute of the idle cluster"),
    "commands": (
        "bench.cluster.commands",
        "`balsa --help`, `env` and `status`, in turns with `kubectl --help`",
    ),
    "waits": (
        "bench.cluster.waits.run:run",
        "the commands, the dashboard's views and the pytest fixtures, on clusters of two sizes",
    ),
    "first-pod": ("bench.cluster.pods:run_first", "the start of a new node's first pod, and of later ones"),
    "idle": ("bench.cluster.start:run_idle", "CPU time and memory of a cluster that idles for five minutes"),
    "envtest": (
        "bench.cluster.envtest",
        "the start of `balsa envtest`, in turns with the real pair from the PATH",
    ),
    "pods": ("bench.cluster.pods", "from a pod's creation to Running, one by one and 50 at once"),
    "pods-beside-kubelet": (
        "bench.node.beside_kubelet:run",
        "from a pod's creation to Ready, in turns with a kubelet from the PATH; it needs root and containerd",
    ),
    "failover": (
        "bench.failover.table",
        "what plain clients feel of every single fault, beside kube-apiserver and etcd from the PATH",
    ),
    "handover": (
        "bench.cluster.handover:run",
        "from the kill of a leading scheduler or controller manager to its successor's work, beside Kubernetes",
    ),
    "handover-large": ("bench.cluster.handover:run_large", "the same among 6,000 pods"),
    "store": (
        "bench.store.go_client:run_requests",
        "puts, reads and watches by etcd's Go client, beside etcd 3.7; it needs Go, as do the next four",
    ),
    "store-loads": ("bench.store.go_client:run_other_loads", "ranges, large writes, leases and locks"),
    "store-whole": (
        "bench.store.whole:run",
        "filling, catching up, backups and restarts with a million keys; logins, the gateway and the command line",
    ),
    "store-start": ("bench.store.go_client:run_start", "`balsa up --store-only`, beside the start of etcd"),
    "store-large": ("bench.store.go_client:run_large", "memory, disk and CPU time for 500,000 keys"),
    "store-stall": ("bench.store.stall:run", "how long requests wait while a snapshot of 1 GiB is written"),
    "store-large-requests": (
        "bench.store.large_requests:run",
        "whether a range, snapshot or deletion of a million keys causes an election; it needs etcdctl",
    ),
    "dns": ("bench.node.dns", "answers per second of a node's DNS server"),
    "services": (
        "bench.node.services",
        "requests and streams through a service, beside the pod's own address",
    ),
    "egress": ("bench.node.egress", "connections from a pod to a server on this machine"),
    "ingress": ("bench.node.ingress", "the ingress controller beside nginx"),
    "machines": (
        "bench.cluster.machines",
        "`balsa join`, and a stream between two machines beside plain VXLAN",
    ),
    "many-machines": (
        "bench.cluster.machines:run_many",
        "20 machines with 10 pods each, which all reach all",
    ),
    "machine-loss": (
        "bench.cluster.machine_loss",
        "three control-plane machines, switched off in turn, beside kube-apiserver on etcd",
    ),
    "growth": (
        "bench.cluster.growth:run",
        "CPU time of a request as objects, definitions, watchers and nodes grow",
    ),
    "apiserver-layers": (
        "bench.apiserver.layers:run",
        "where the CPU time of a create and of a watch event goes",
    ),
    "ceilings": (
        "bench.cluster.memory:run_ceilings",
        "the most memory of each process in twenty minutes of load",
    ),
    "after-load": (
        "bench.cluster.memory:run_after_load",
        "memory five minutes after an hour of `balsa bench`",
    ),
    "busy-rollout": (
        "bench.cluster.busy_rollout:run",
        "requests that a rolling update loses in a busy cluster",
    ),
    "saved": (
        "bench.cluster.archives:run_saved",
        "`balsa up --from` with 1,000 objects and 200 MiB, beside a plain start",
    ),
    "snapshot": (
        "bench.cluster.archives:run_snapshot",
        "`balsa open` of a large etcd snapshot; it needs etcdctl",
    ),
    "journal": (
        "bench.cluster.archives:run_journal",
        "what the journal costs, and how quickly `balsa at` answers",
    ),
    "kit": ("bench.cluster.testing:run_kit", "the time that the test kit adds to a test"),
    "sweep": ("bench.cluster.testing:run_sweep", "`balsa test-operator` on an operator that makes 20 writes"),
    "dashboard": (
        "bench.cluster.dashboard:run",
        "the dashboard's first view and its frames; it needs Chromium",
    ),
    "store-steady": ("bench.store.steady:run", "ten minutes of puts at full load"),
    "images": (
        "bench.node.images:run_pulls",
        "pulling and unpacking an image, beside containerd; it needs root",
    ),
    "image-pods": ("bench.node.images:run_pods", "time, memory and disk of pods that run an image"),
    "service-changes": (
        "bench.node.service_changes:run",
        "how soon a changed endpoint takes effect, with nftables",
    ),
    "service-changes-userspace": (
        "bench.node.service_changes:run_userspace",
        "the same with the userspace proxy",
    ),
    "agreement": ("bench.agreement:run", "`balsa bench` in turns with wrk and h2load, on the same loads"),
    "agreement-go": ("bench.agreement:run_go_client", "`balsa bench` in turns with etcd's Go client"),
}
