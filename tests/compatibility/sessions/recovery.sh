balsa up --store-only
balsa store put greeting hello
example guides/store-recovery:30
(
  example guides/store-recovery:51
  printed '^hello$'
  balsa store snapshot save m2.db --endpoints "${ETCDCTL_ENDPOINTS%%,*}"
  balsa down --delete --name restored
)
balsa down
balsa store verify .balsa/store/store-1
example guides/store-recovery:229 DIR .balsa/store/store-1
example guides/store-recovery:235
balsa store snapshot save whole.db --data-dir .balsa/store/store-1 --up-to-damage
example guides/several-machines:180 set-aside/NAME-UID/ ''
balsa up --name previous --from whole.db --store-only
balsa down --delete --name previous
for member in store-1 store-2 store-3; do
  mv .balsa/store/$member .balsa/store/$member.old
  balsa store snapshot restore backup.db --data-dir .balsa/store/$member --bump-revision 1000000000 --mark-compacted
done
balsa up
balsa down
rm -r .balsa/store/store-2 .balsa/store/store-3
example guides/store-recovery:194
eventually '^hello$' balsa store get greeting
balsa store put greeting later
example guides/store-recovery:75
eventually '^hello$' balsa store get greeting
balsa down --delete
balsa up --from backup.db
eventually '^hello$' balsa store get greeting
balsa down --delete

# The members that the reader starts.
example guides/using-the-store:165
eventually '^OK$' etcdctl --endpoints http://127.0.0.1:12379 put a b
example guides/using-the-store:175
printed '^OK$'
eventually 'leads in term' example guides/using-the-store:175
example guides/store-recovery:92
example guides/store-recovery:101
example guides/store-recovery:111
eventually '^hello$' example guides/store-recovery:120

# The reader replaces a lost member.
kill $!
export ETCDCTL_ENDPOINTS=http://127.0.0.1:12379
eventually removed etcdctl member remove "$(etcdctl member list | awk -F', ' '$3 == "m3" { print $1 }')"
eventually 'added to cluster' etcdctl member add m4 --learner --peer-urls=http://127.0.0.1:42380
balsa store --name m4 --initial-cluster-state existing --initial-cluster "${members%,*},m4=http://127.0.0.1:42380" \
  --listen-peer-urls http://127.0.0.1:42380 --listen-client-urls http://127.0.0.1:42379 &
eventually promoted etcdctl member promote "$(etcdctl member list | awk -F', ' '$4 ~ /42380/ { print $1 }')"
