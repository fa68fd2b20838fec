"""The launcher: the `balsa` command, which starts a cluster of local processes, supervises, breaks and stops it.

It knows no more of the components than their flags: everything it starts can be started by hand. From top to
bottom, each layer imports only those below it:

    cli.py, commands/   what is typed after `balsa`, and what is printed
    application/        making a cluster hold a cluster file's manifests and charts, and trying their URLs
    bench/              the load generator, which takes the faults of chaos/
    builder/            building images without Docker
    kind/               what `balsa kind` needs to stand in for kind
    machines/           joining other machines, and inviting them
    sweep/, envtest/    for authors of operators
    chaos/, dashboard/  the engines behind the larger commands, with saved/, log_view/, past/, snapshots/ and why/
    choice/             the rules that find the cluster and the store that a command means
    evidence/           what was observed of pods, for `balsa why`, `chaos` and `up`; it imports why/
    report/             the page and the charts of the HTML reports
    lifecycle/          starting a cluster and changing it, seen from the command that waits for it
    host/               what this machine allows, and how `balsa doctor --fix` changes that
    supervisor/         the background process that starts, restarts and stops all others
    faults/             the kinds of faults, and how the supervisor injects and heals them
    state/              the files of the state directory
    cluster_file/       balsa.yaml, and the configuration files of kind
    settings/           every setting of `balsa up`, declared once
    components/         one declaration for each program that a cluster is made of
    object_names.py     KIND/NAME, as kubectl reads it
    outages.py          what an outage is, and how long it has lasted
    wording.py          numbers with their nouns, and short forms of long texts
    health/             why a cluster cannot answer, what its host has run out of, and the status of its machines
    client/             HTTPS to the components and to other control-plane machines
    store_access.py     the endpoints and credentials of the store
    etcdctl_wrapper.py  lets etcdctl's flags take precedence over the variables that Balsa has added
    store_variables.py  which of etcdctl's variables a command or a child process gets
    old_releases.py     recognizes a running cluster that is too old for a live upgrade
    control.py, stop.py the supervisor's control socket
    home.py, cluster_spec.py, errors.py     the paths, the specification and the errors that all share
    role.py             the role of a machine in its cluster

Three helpers concern the command itself: source.py identifies the code that a process runs, commit.py names its
commit, and surroundings.py resets inherited process settings.
"""
