upgrade_step 'A container whose image cannot be pulled now waits.'
example tutorial/application:22 'balsa up' 'balsa up --pull=off --apiservers 1 --schedulers 1 --controller-managers 1'
example tutorial/application:44
printed '\["tea"\]'
example tutorial/application:58
example tutorial/application:73
example tutorial/application:99
example tutorial/application:116
example tutorial/application:134
printed 'workers/ann'
eventually 'already expired' example tutorial/application:147 'sleep 12' ''
example tutorial/application:166
example tutorial/application:192
eventually 'the cluster has problems' example tutorial/application:199
example tutorial/application:221
printed 'spec.replicas: 3 → 5'
example tutorial/application:237
printed 'shop +5/5'
example tutorial/application:251
eventually '\["tea"\]' example tutorial/application:269
example tutorial/application:281
printed 'deleted the cluster'
