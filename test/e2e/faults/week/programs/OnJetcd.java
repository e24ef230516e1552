// An application on jetcd, which logs in with a password. followers.py describes its output.
// Usage: OnJetcd HOST...
import static java.util.concurrent.TimeUnit.SECONDS;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.Watch;
import io.etcd.jetcd.common.exception.ErrorCode;
import io.etcd.jetcd.common.exception.EtcdException;
import io.etcd.jetcd.lease.LeaseKeepAliveResponse;
import io.etcd.jetcd.options.GetOption;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.support.Observers;
import java.io.File;
import java.util.Arrays;
import java.util.concurrent.CompletableFuture;

public class OnJetcd {
    static final int TTL_S = 15, TIMEOUT_S = 3;
    static final ByteSequence PREFIX = bytes("/app/"), VALUE = bytes("v");
    static Client client;
    static int round;

    interface Step {
        void run() throws Exception;
    }

    static ByteSequence bytes(String text) {
        return ByteSequence.from(text.getBytes());
    }

    static void say(String line) {
        System.out.println(line.replace('\n', ' '));
    }

    static <T> T result(CompletableFuture<T> call) throws Exception {
        return call.get(TIMEOUT_S, SECONDS);
    }

    static void write() throws Exception {
        String key = "/app/jetcd/" + ++round;
        result(client.getKVClient().put(bytes(key), VALUE));
        say("wrote " + key);
        if (round % 2 == 0) result(client.getKVClient().delete(bytes(key)));
    }

    // The library resumes a watch by itself, but it also reports each error that it resumes from.
    static void follow() throws Exception {
        var all = result(client.getKVClient().get(PREFIX, GetOption.builder().isPrefix(true).build()));
        long revision = all.getHeader().getRevision();
        var line = new StringBuilder("list " + revision);
        all.getKvs().forEach(kv -> line.append(" " + kv.getKey() + "=" + kv.getModRevision()));
        say(line.toString());
        var end = new CompletableFuture<Throwable>();
        var option = WatchOption.builder().isPrefix(true).withRevision(revision + 1).withRequireLeader(true);
        Watch.Listener listener = Watch.listener(response -> response.getEvents().forEach(event -> {
            var kv = event.getKeyValue();
            say(event.getEventType().name().toLowerCase() + " " + kv.getModRevision() + " " + kv.getKey());
        }), error -> {
            if (error instanceof EtcdException e && e.getErrorCode() == ErrorCode.UNAVAILABLE
                    && !e.getMessage().contains("no leader")) say("error in the watch: " + error);
            else end.complete(error);
        }, () -> end.complete(null));
        try (var watcher = client.getWatchClient().watch(PREFIX, option.build(), listener)) {
            say("error that ends the watch: " + end.get());
        }
    }

    // The library also resumes renewals by itself, 500 ms after an error. A keepAlive() at that moment
    // races with it, and can leave the client without a stream for good.
    static void hold() throws Exception {
        long lease = result(client.getLeaseClient().grant(TTL_S)).getID();
        var option = PutOption.builder().withLeaseId(lease).build();
        result(client.getKVClient().put(bytes("/app/jetcd/lease"), VALUE, option));
        while (true) {
            var end = new CompletableFuture<Throwable>();
            var observer = Observers.<LeaseKeepAliveResponse>builder()
                    .onNext(response -> say("renewed " + lease))
                    .onError(error -> {
                        if (error instanceof EtcdException e && e.getErrorCode() == ErrorCode.NOT_FOUND) end.complete(error);
                        else say("error in a renewal: " + error);
                    })
                    .onCompleted(() -> end.complete(null));
            try (var renewals = client.getLeaseClient().keepAlive(lease, observer.build())) {
                if (end.get() != null) break;
                say("error in a renewal: no response in time");
            }
            Thread.sleep(500);
        }
        say("lost " + lease);
    }

    static void forever(Step step) {
        new Thread(() -> {
            while (true) {
                try {
                    try {
                        step.run();
                    } finally {
                        Thread.sleep(1000);
                    }
                } catch (Exception error) {
                    say("error " + error);
                }
            }
        }).start();
    }

    public static void main(String[] hosts) throws Exception {
        client = Client.builder()
                .endpoints(Arrays.stream(hosts).map(host -> "https://" + host + ":2379").toArray(String[]::new))
                .authority("etcd.test")
                .sslContext(tls -> tls.trustManager(new File("ca.crt"))
                        .keyManager(new File("nameless.crt"), new File("nameless.key")))
                .user(bytes("jetcd"))
                .password(bytes("jetcd"))
                .build();
        forever(OnJetcd::write);
        forever(OnJetcd::follow);
        forever(OnJetcd::hold);
    }
}
