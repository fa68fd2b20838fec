example tutorial/application:22 'balsa up' 'balsa up --apiservers 1 --schedulers 1 --controller-managers 1'
example tutorial/application:44
printed '\["tea"\]'
example tutorial/application:58
example tutorial/application:73
example tutorial/application:103
example tutorial/application:120
example tutorial/application:138
printed 'workers/ann'
eventually 'already expired' example tutorial/application:151 'sleep 12' ''
example tutorial/application:169
example tutorial/application:196
eventually 'the cluster has problems' example tutorial/application:203
example tutorial/application:225
printed 'spec.replicas: 3 → 5'
example tutorial/application:241
printed 'shop +5/5'
example tutorial/application:255
eventually '\["tea"\]' example tutorial/application:273
example tutorial/application:285
printed 'deleted the cluster'
