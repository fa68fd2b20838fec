# The blocks of the manual that no session runs, or runs only in part, by reason.
# The `balsa` command lines in them have to parse.
installs or uninstalls:
  - README:9
  - guides/installation:27
  - guides/installation:116
  - guides/store-client:11
  - guides/testing:10
  - reference/nodes:31
needs Docker: [guides/container:12, guides/container:21, guides/from-kind:6, reference/images:8]
needs a registry for its base image: [tutorial/application:300, guides/building:14]
needs a CI runner: [guides/ci:18, guides/ci:82]
needs another machine:
  - guides/existing-etcd:6
  - guides/existing-etcd:63
  - guides/existing-etcd:69
  - guides/existing-etcd:152
  - guides/existing-etcd:165
  - guides/high-availability:16
  - guides/high-availability:24
  - guides/several-machines:12
  - guides/several-machines:48
  - guides/store-shell:127
is too large for a test, which runs it smaller: [guides/benchmarking:248, guides/chaos:54, guides/chaos:60]
has no complete command, manifest or program:
  - guides/chaos:138
  - guides/cluster-file:195
  - guides/leader-election:35
  - guides/leader-election:62
  - reference/images:111
  - reference/images:119
  - tutorial/application:15
