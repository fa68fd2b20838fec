example guides/using-the-store:13
example guides/using-the-store:46
printed '^hello$'
balsa store put session active --lease "$(balsa store lease grant 60 | cut -d' ' -f2)"
example guides/using-the-store:57
printed SUCCESS
timeout 2 balsa store watch --prefix greet || [ $? = 124 ]
program backup.sh 'echo saved'
cp .venv/bin/backup.sh .
example guides/using-the-store:76
printed saved
balsa store move-leader store-2
balsa store move-leader store-1
balsa store put greeting hello
eventually '^hello$' balsa store get greeting --member store-3 --consistency s
balsa chaos inject partition store-3 for=30s
balsa store put greeting goodbye
balsa store get greeting --member store-3 --consistency s | grep -x hello
balsa chaos heal
example guides/using-the-store:95 5000 3
etcdctl put app/counter 54
example guides/inspecting-requests:20
printed 'Put +"54"'
etcdctl watch app/counter &
eventually 'etcdctl \(pid' example guides/inspecting-requests:33
kill $!
example guides/inspecting-requests:43 jobsvc etcdctl
printed 'etcdctl \(pid'
example reference/faults:98
balsa chaos heal
example guides/monitoring:57
printed '"term"'
balsa store del --prefix logs/
example guides/store-recovery:276
balsa store alarm disarm

etcdctl role add shop
example guides/other-components:40
etcdctl put /spare.balsa_owner someone
example guides/other-components:97 'balsa up' '# balsa up' 'balsa down' '# balsa down'

example guides/restarts:54 'balsa store put greeting goodbye' 'fails balsa store put greeting goodbye'
balsa up
example reference/store:129
printed 'Authentication Enabled'
balsa down --delete
unset "${!ETCDCTL_@}" "${!BALSA_H@}"

example guides/using-the-store:31
example guides/using-the-store:105 'balsa store get greeting --endpoints https' '# https'
balsa down --delete
example guides/using-the-store:211
printed 'balsa store --name=m1'

# The project's `balsa` is a wrapper, which would hide the name of the link.
example guides/using-the-store:190 'command -v balsa' "python -c 'import sys; print(sys.prefix + \"/bin/balsa\")'"
~/.local/bin/etcd --version | grep '^etcd Version'
