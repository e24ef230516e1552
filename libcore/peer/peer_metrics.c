/* The peer metrics as Prometheus text. As upstream, a series appears with its first event, and a
 * family without series is left out. */
#include "base/prom.h"
#include "peer/peer_int.h"

#define PREFIX    "etcd_network_"
#define AT(field) offsetof(struct peer_counts, field)

static const struct family {
    const char *name;
    const char *type;
    const char *label; /* NULL: Local and Remote */
    size_t value_at;   /* a counter, or a histogram; in the unit of `scale`, if any */
    size_t shown_at;   /* a counter; the series is left out while it is 0 */
    const struct histogram_scale *scale;
    const char *help;
} FAMILIES[] = {
    {PREFIX "active_peers", "gauge", NULL, AT(active), AT(activations), NULL,
     "Whether the peer is connected (1) or not (0)."},
    {PREFIX "disconnected_peers_total", "counter", NULL, AT(disconnects), AT(disconnects), NULL,
     "The number of times that the peer became inactive."},
    {PREFIX "peer_cluster_id_mismatch", "gauge", "To", AT(foreign), AT(foreign), NULL,
     "1 if the peer's last response came from another cluster. Not in upstream."},
    {PREFIX "peer_inbound", "gauge", "From", AT(inbound), AT(dialled), NULL,
     "1 if the peer has connected to this member. Not in upstream."},
    {PREFIX "peer_reachable", "gauge", "To", AT(reachable), AT(dialled), NULL,
     "1 if this member can connect to the peer at its peer URL. Not in upstream."},
    {PREFIX "peer_received_bytes_total", "counter", "From", AT(received_bytes), AT(received_bytes),
     NULL, "Bytes received from the peer."},
    {PREFIX "peer_received_failures_total", "counter", "From", AT(received_failures),
     AT(received_failures), NULL, "Failures to receive from the peer."},
    {PREFIX "peer_round_trip_current_seconds", "gauge", "To", AT(round_trip_ns), AT(round_trip_ns),
     &peer__round_trip_scale, "The newest smoothed round-trip time to the peer. Not in upstream."},
    {PREFIX "peer_round_trip_time_seconds", "histogram", "To", AT(round_trip), AT(round_trip.sum),
     &peer__round_trip_scale, "Smoothed round-trip time of probes to the peer."},
    {PREFIX "peer_sent_bytes_total", "counter", "To", AT(sent_bytes), AT(sent_bytes), NULL,
     "Bytes sent to the peer."},
    {PREFIX "peer_sent_failures_total", "counter", "To", AT(sent_failures), AT(sent_failures), NULL,
     "Failures to send to the peer."},
    {PREFIX "snapshot_receive_failures", "counter", "From", AT(snapshot_receive_failures),
     AT(snapshot_receive_failures), NULL, "Snapshots that could not be received."},
    {PREFIX "snapshot_receive_inflights_total", "gauge", "From", AT(snapshots_receiving),
     AT(snapshot_receives), NULL, "Snapshots that are being received."},
    {PREFIX "snapshot_receive_success", "counter", "From", AT(snapshots_received),
     AT(snapshots_received), NULL, "Snapshots that were received."},
    {PREFIX "snapshot_receive_total_duration_seconds", "histogram", "From", AT(snapshot_receive),
     AT(snapshots_received), &HISTOGRAM_100MS_10, "Time to receive a snapshot."},
    {PREFIX "snapshot_send_failures", "counter", "To", AT(snapshot_send_failures),
     AT(snapshot_send_failures), NULL, "Snapshots that could not be sent."},
    {PREFIX "snapshot_send_inflights_total", "gauge", "To", AT(snapshots_sending),
     AT(snapshot_sends), NULL, "Snapshots that are being sent."},
    {PREFIX "snapshot_send_success", "counter", "To", AT(snapshots_sent), AT(snapshots_sent), NULL,
     "Snapshots that were sent."},
    {PREFIX "snapshot_send_total_duration_seconds", "histogram", "To", AT(snapshot_send),
     AT(snapshots_sent), &HISTOGRAM_100MS_10, "Time to send a snapshot."},
};

static const void *count_at(const struct peer_member *m, size_t offset)
{
    return (const char *)&m->counts + offset;
}

static int put_series(struct buf *out, const struct family *f, const struct peer_member *m)
{
    const struct prom_number id = prom_hex(m->id);
    const char *const *labels = f->label != NULL
                                    ? PROM_LABELS(f->label, id.text)
                                    : PROM_LABELS("Local", m->t->id_text, "Remote", id.text);
    const void *value = count_at(m, f->value_at);
    if (f->scale == NULL) return prom_put_count(out, f->name, labels, counter_get(value));
    if (strcmp(f->type, "histogram") == 0)
        return prom_put_histogram(out, f->name, labels, f->scale, value);
    return prom_put_value(out, f->name, labels,
                          (double)counter_get(value) / (double)f->scale->unit);
}

static int put_family(struct peer_transport *t, const struct family *f, struct buf *out)
{
    size_t before = out->len;
    struct list *at;
    LIST_EACH(&t->members, at)
    {
        const struct peer_member *m = LIST_OBJECT(at, struct peer_member, link);
        if (counter_get(count_at(m, f->shown_at)) == 0) continue;
        int rc = out->len == before ? prom_put_head(out, f->name, f->type, f->help) : 0;
        if (rc == 0) rc = put_series(out, f, m);
        if (rc < 0) return rc;
    }
    return 0;
}

int peer_put_metrics(struct peer_transport *t, struct buf *out)
{
    int rc = 0;
    mutex_lock(&t->members_lock);
    for (size_t i = 0; i < sizeof FAMILIES / sizeof *FAMILIES && rc == 0; i++) {
        rc = put_family(t, &FAMILIES[i], out);
    }
    mutex_unlock(&t->members_lock);
    return rc;
}
