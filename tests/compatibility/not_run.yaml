# The blocks of the manual that no session runs, or runs only in part, by reason.
# The `balsa` command lines in them have to parse.
installs or uninstalls:
  - README:9
  - guides/installation:29
  - guides/installation:162
  - guides/testing:26
  - reference/nodes:27
needs Docker: [guides/installation:88, guides/installation:97, guides/from-kind:6, reference/images:8]
needs a registry for its image:
  - guides/building:21
  - guides/building:42
  - guides/building:61
  - guides/building:69
  - reference/networking:131
needs a running containerd: [reference/nodes:36]
needs a CI runner: [guides/testing:165, guides/testing:232]
needs another machine:
  - guides/other-components:12
  - guides/other-components:66
  - guides/other-components:97
  - guides/several-machines:109
  - guides/several-machines:117
  - guides/several-machines:13
  - guides/several-machines:49
  - guides/using-the-store:105
is too large for a test, which runs it smaller: [guides/benchmarking:248, guides/chaos:61, guides/chaos:67]
takes minutes, and the tests of the examples run its program:
  - README:131
  - guides/testing-an-etcd-client:12
  - guides/testing-an-etcd-client:75
  - guides/testing-an-etcd-client:104
takes over a minute, and a session runs another search: [guides/benchmarking:81]
has no complete command, manifest or program:
  - guides/chaos:88
  - guides/leader-election:35
  - guides/leader-election:62
  - guides/testing-an-etcd-client:65
  - reference/images:101
  - reference/images:109
  - reference/images:208
  - tutorial/application:15
