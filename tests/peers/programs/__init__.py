"""Real programs and public suites, from the Go modules that `go/`, `kueue/` and `chainsaw/` name.

    building.py    how each is built, into the user's cache
    network.py     the network namespace without a route out, in which all of them run
    installing.py  images that hold nothing but such a program, and charts
    envtest.py     runs a Ginkgo suite on `balsa envtest`
    known.py       the tests of the public suites that fail, with the reasons

Manifests and charts are read where Go has unpacked the modules.
"""
