// A standby waits with jetcd for the lock `lock` and the election `election`, whose calls require a
// leader. Usage: StandbyJetcd ENDPOINTS. Prints a line for each of the two: `ok`, or an error.
import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import java.util.List;

public class StandbyJetcd {
    static ByteSequence bytes(String text) {
        return ByteSequence.from(text.getBytes());
    }

    public static void main(String[] args) throws Exception {
        Client client = Client.builder().target("ip:///" + args[0]).build();
        long lease = client.getLeaseClient().grant(600).get().getID();
        for (var call : List.of(client.getLockClient().lock(bytes("lock"), lease),
                client.getElectionClient().campaign(bytes("election"), lease, bytes("v")))) {
            System.out.println(call.handle((won, error) -> error == null ? "ok" : error).get());
        }
        System.exit(0);
    }
}
