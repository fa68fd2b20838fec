import static java.nio.charset.StandardCharsets.UTF_8;

import com.sun.net.httpserver.HttpServer;
import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.KV;
import io.etcd.jetcd.op.Cmp;
import io.etcd.jetcd.op.CmpTarget;
import io.etcd.jetcd.op.Op;
import io.etcd.jetcd.options.PutOption;
import java.net.InetSocketAddress;

/** Counts the requests for /next with compare-and-swap. It repeats a step only if the comparison has failed. */
public class Main {
  static final ByteSequence KEY = ByteSequence.from("/counter", UTF_8);

  static long increment(KV kv) throws Exception {
    while (true) {
      var found = kv.get(KEY).get().getKvs();
      long revision = found.isEmpty() ? 0 : found.getFirst().getModRevision();
      long next = found.isEmpty() ? 1 : Long.parseLong(found.getFirst().getValue().toString(UTF_8)) + 1;
      var response = kv.txn()
          .If(new Cmp(KEY, Cmp.Op.EQUAL, CmpTarget.modRevision(revision)))
          .Then(Op.put(KEY, ByteSequence.from(Long.toString(next), UTF_8), PutOption.DEFAULT))
          .commit()
          .get();
      if (response.isSucceeded()) {
        return next;
      }
    }
  }

  public static void main(String[] args) throws Exception {
    var kv = Client.builder().endpoints(System.getenv("ETCD_ENDPOINTS").split(",")).build().getKVClient();
    kv.get(KEY).get();
    var server = HttpServer.create(new InetSocketAddress("127.0.0.1", 8080), 0);
    server.createContext("/", exchange -> {
      exchange.sendResponseHeaders(200, -1);
      exchange.close();
    });
    server.createContext("/next", exchange -> {
      try {
        var body = Long.toString(increment(kv)).getBytes(UTF_8);
        exchange.sendResponseHeaders(200, body.length);
        exchange.getResponseBody().write(body);
      } catch (Exception error) {
        System.err.println("increment: " + error);
        exchange.sendResponseHeaders(503, -1);
      }
      exchange.close();
    });
    server.start();
  }
}
