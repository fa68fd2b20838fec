example guides/store-instead-of-etcd:8
example guides/store-shell:12
printed '^hello$'
example guides/store-shell:24 076abd4bd73eb513 "$(balsa store lease grant 60 | cut -d' ' -f2)"
example guides/store-shell:39
printed SUCCESS
example guides/store-shell:53 'balsa store' 'timeout 2 balsa store' '--prefix greet' '--prefix greet || [ $? = 124 ]'
program backup.sh 'echo saved'
cp .venv/bin/backup.sh .
example guides/store-shell:66
printed saved
example guides/store-shell:95
balsa store move-leader store-1
example guides/store-shell:104
printed '^hello$'
balsa chaos heal
example guides/store-shell:117 5000 3
example guides/store-recovery:333
example guides/store-recovery:342
example guides/store-recovery:350

etcdctl role add shop
example guides/existing-etcd:40
etcdctl put /spare.balsa_owner someone
example guides/existing-etcd:159
example guides/existing-etcd:171

example guides/restarts:86 'balsa store put greeting goodbye' 'fails balsa store put greeting goodbye'
balsa up
example reference/store:141
printed 'Authentication Enabled'
balsa down --delete
unset "${!ETCDCTL_@}" "${!BALSA_H@}"

example guides/store-instead-of-etcd:29
example guides/store-shell:127 'balsa store get greeting --endpoints https' '# https'
balsa down --delete
example guides/store-instead-of-etcd:107
printed 'balsa store --name=m1'
