// Four threads share one client of jetcd, put keys of their own, and read the key `fresh`.
// Usage: UseJetcd ENDPOINTS POLICY [USER], whose password is the name. Prints a line for each call,
// for a watch and for a renewal: `ok`, `stale`, or an error.
import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.ClientBuilder;
import io.etcd.jetcd.options.GetOption;
import io.etcd.jetcd.options.WatchOption;
import java.util.ArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;

public class UseJetcd {
    static final int ROUNDS = 50, PAUSE_MS = 30;
    static final String PREFIX = "steady/" + ProcessHandle.current().pid() + "/";

    static ByteSequence bytes(String text) {
        return ByteSequence.from(text.getBytes());
    }

    static void work(Client client, int worker) {
        for (int n = 0; n < ROUNDS; n++) {
            try {
                client.getKVClient().put(bytes(PREFIX + worker + "/" + n), bytes("v")).get();
                System.out.println("ok");
                var option = GetOption.builder().withSerializable(n % 2 == 0).build();
                var seen = client.getKVClient().get(bytes("fresh"), option).get();
                System.out.println(seen.getCount() == 1 ? "ok" : "stale");
                Thread.sleep(PAUSE_MS); // a pace, so that the run spans several reconnections
            } catch (Exception error) {
                System.out.println(error.toString().replace('\n', ' '));
            }
        }
    }

    public static void main(String[] args) throws Exception {
        ClientBuilder builder = Client.builder().target("ip:///" + args[0]);
        if (!args[1].equals("default")) builder.loadBalancerPolicy(args[1]);
        if (args.length > 2) builder.user(bytes(args[2])).password(bytes(args[2]));
        Client client = builder.build();
        var watched = new CountDownLatch(1);
        var last = bytes(PREFIX + "0/" + (ROUNDS - 1));
        var fromStart = WatchOption.builder().withRevision(1).build();
        client.getWatchClient().watch(last, fromStart, response -> watched.countDown());
        var workers = new ArrayList<Thread>();
        for (int i = 0; i < 4; i++) {
            final int worker = i;
            workers.add(new Thread(() -> work(client, worker)));
            workers.get(i).start();
        }
        for (Thread worker : workers) worker.join();
        System.out.println(watched.await(60, TimeUnit.SECONDS) ? "ok" : "the watch has no event");
        long lease = client.getLeaseClient().grant(60).get().getID();
        System.out.println(client.getLeaseClient().keepAliveOnce(lease).get().getTTL() > 0
                ? "ok" : "the lease is gone");
        System.exit(0);
    }
}
