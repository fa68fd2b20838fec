// The story of tests/peers/store_clients with Microsoft's etcd3. Its requests are gzipped.
const { once } = require("node:events");
const { readFileSync } = require("node:fs");
const { Etcd3 } = require("etcd3");

const GZIP = 2;
const file = (name) => readFileSync(process.env[`ETCDCTL_${name}`]);

async function main(key) {
  const client = new Etcd3({
    hosts: process.env.ETCDCTL_ENDPOINTS.split(","),
    credentials: { rootCertificate: file("CACERT"), certChain: file("CERT"), privateKey: file("KEY") },
    grpcOptions: {
      "grpc.default_compression_algorithm": GZIP,
      // Otherwise grpc-js sends the endpoint's IP address as the TLS server name, which Node.js refuses.
      "grpc.ssl_target_name_override": "localhost",
    },
  });
  const lease = client.lease(60);
  const { header } = await lease.put(key).value("hello");
  console.log("get:", await client.get(key).string());
  const watcher = client.watch().key(key).startRevision(header.revision).watcher();
  const [seen] = await once(watcher, "put");
  await watcher.cancel();
  console.log("watch:", seen.value.toString());
  await lease.revoke();
  console.log("after the lease:", await client.getAll().prefix(key).count());
}

main(process.argv[2]).then(() => process.exit());
