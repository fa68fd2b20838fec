import static java.nio.charset.StandardCharsets.UTF_8;

import com.sun.net.httpserver.HttpServer;
import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.Watch;
import io.etcd.jetcd.options.WatchOption;
import java.net.InetSocketAddress;

/** Follows a setting with a jetcd client whose calls fail at once without a connection, and shows it over HTTP. */
public class Main {
  static volatile String greeting = "";

  public static void main(String[] args) throws Exception {
    var client = Client.builder().endpoints(System.getenv("ETCD_ENDPOINTS").split(",")).waitForReady(false).build();
    var key = ByteSequence.from("/config/greeting", UTF_8);
    var current = client.getKVClient().get(key).get();
    current.getKvs().forEach(entry -> greeting = entry.getValue().toString(UTF_8));
    var options = WatchOption.newBuilder().withRevision(current.getHeader().getRevision() + 1).build();
    client.getWatchClient().watch(key, options, Watch.listener(
        response -> response.getEvents().forEach(event -> greeting = event.getKeyValue().getValue().toString(UTF_8)),
        error -> {
          System.err.println("watch: " + error);
          // No watch can resume after a compaction, so the supervisor has to restart the program.
          if (String.valueOf(error.getMessage()).contains("compacted")) {
            Runtime.getRuntime().halt(1);
          }
        }));

    var server = HttpServer.create(new InetSocketAddress("127.0.0.1", 8080), 0);
    server.createContext("/", exchange -> {
      exchange.sendResponseHeaders(200, 0);
      exchange.getResponseBody().write(greeting.getBytes(UTF_8));
      exchange.close();
    });
    server.start();
  }
}
