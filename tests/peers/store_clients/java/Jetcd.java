import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.options.WatchOption;
import io.grpc.netty.GrpcSslContexts;
import java.io.File;
import java.util.concurrent.CompletableFuture;

/** The story of tests/peers/store_clients with jetcd. */
public class Jetcd {
  public static void main(String[] arguments) throws Exception {
    var tls = GrpcSslContexts.forClient().trustManager(file("CACERT")).keyManager(file("CERT"), file("KEY")).build();
    var urls = System.getenv("ETCDCTL_ENDPOINTS").split(",");
    try (var client = Client.builder().endpoints(urls).sslContext(tls).build()) {
      var keys = client.getKVClient();
      var key = ByteSequence.from(arguments[0], UTF_8);
      long lease = client.getLeaseClient().grant(60).get().getID();
      var put = keys.put(key, ByteSequence.from("hello", UTF_8), PutOption.builder().withLeaseId(lease).build()).get();
      System.out.println("get: " + keys.get(key).get().getKvs().get(0).getValue());
      var seen = new CompletableFuture<ByteSequence>();
      var since = WatchOption.builder().withRevision(put.getHeader().getRevision()).build();
      client.getWatchClient().watch(key, since, each -> seen.complete(each.getEvents().get(0).getKeyValue().getValue()));
      System.out.println("watch: " + seen.get());
      client.getLeaseClient().revoke(lease).get();
      System.out.println("after the lease: " + keys.get(key).get().getCount());
    }
    System.exit(0);
  }

  private static File file(String name) {
    return new File(System.getenv("ETCDCTL_" + name));
  }
}
