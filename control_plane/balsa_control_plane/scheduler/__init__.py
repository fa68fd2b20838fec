"""The scheduler: kube-scheduler's framework and default plugins.

the process   main, config, metrics; handlers feed the cache and the queue from informers
what it knows cache, node_tree, counts, workloads, slim, nominator, lookup; volumes/, dynamic_resources/
one pod       scheduler takes it from the queue; cycle filters and scores, with feasibility as its cache;
              extenders and extended; preemption; waiting (Permit); preparations (before a binding);
              failures (failed bindings); deadlines; reporting
plugins       framework/ has the extension points, plugins/ one file for each plugin
"""
