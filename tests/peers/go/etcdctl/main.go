// Command etcdctl is etcd's own client, at the version that go.mod names. It is the peer of `balsa store`.
package main

import "go.etcd.io/etcd/etcdctl/v3/ctlv3"

func main() {
	ctlv3.MustStart()
}
