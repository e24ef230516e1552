/* The peer metrics as Prometheus text. As upstream, a series appears with its first event, and a
 * family without series is left out. */
#include <inttypes.h>
#include <stdio.h>

#include "peer/peer_int.h"

enum { LABELS_BYTES_MAX = 80 };

#define PREFIX    "etcd_network_"
#define AT(field) offsetof(struct peer_counts, field)

static const struct family {
    const char *name;
    const char *type;
    const char *label; /* NULL: Local and Remote */
    size_t value_at;   /* a counter, or a histogram if there is a scale */
    size_t shown_at;   /* a counter; the series is left out while it is 0 */
    const struct histogram_scale *scale;
    const char *help;
} FAMILIES[] = {
    {"active_peers", "gauge", NULL, AT(active), AT(activations), NULL,
     "Whether the peer is connected (1) or not (0)."},
    {"disconnected_peers_total", "counter", NULL, AT(disconnects), AT(disconnects), NULL,
     "The number of times that the peer became inactive."},
    {"peer_received_bytes_total", "counter", "From", AT(received_bytes), AT(received_bytes), NULL,
     "Bytes received from the peer."},
    {"peer_received_failures_total", "counter", "From", AT(received_failures),
     AT(received_failures), NULL, "Failures to receive from the peer."},
    {"peer_round_trip_time_seconds", "histogram", "To", AT(round_trip), AT(round_trip.sum),
     &peer__round_trip_scale, "Smoothed round-trip time of probes to the peer."},
    {"peer_sent_bytes_total", "counter", "To", AT(sent_bytes), AT(sent_bytes), NULL,
     "Bytes sent to the peer."},
    {"peer_sent_failures_total", "counter", "To", AT(sent_failures), AT(sent_failures), NULL,
     "Failures to send to the peer."},
    {"snapshot_receive_failures", "counter", "From", AT(snapshot_receive_failures),
     AT(snapshot_receive_failures), NULL, "Snapshots that could not be received."},
    {"snapshot_receive_inflights_total", "gauge", "From", AT(snapshots_receiving),
     AT(snapshot_receives), NULL, "Snapshots that are being received."},
    {"snapshot_receive_success", "counter", "From", AT(snapshots_received), AT(snapshots_received),
     NULL, "Snapshots that were received."},
    {"snapshot_receive_total_duration_seconds", "histogram", "From", AT(snapshot_receive),
     AT(snapshots_received), &HISTOGRAM_100MS_10, "Time to receive a snapshot."},
    {"snapshot_send_failures", "counter", "To", AT(snapshot_send_failures),
     AT(snapshot_send_failures), NULL, "Snapshots that could not be sent."},
    {"snapshot_send_inflights_total", "gauge", "To", AT(snapshots_sending), AT(snapshot_sends),
     NULL, "Snapshots that are being sent."},
    {"snapshot_send_success", "counter", "To", AT(snapshots_sent), AT(snapshots_sent), NULL,
     "Snapshots that were sent."},
    {"snapshot_send_total_duration_seconds", "histogram", "To", AT(snapshot_send),
     AT(snapshots_sent), &HISTOGRAM_100MS_10, "Time to send a snapshot."},
};

static const void *count_at(const struct peer_member *m, size_t offset)
{
    return (const char *)&m->counts + offset;
}

static int put_histogram(struct buf *out, const struct family *f, const char *labels,
                         const struct histogram *h)
{
    double unit = (double)f->scale->unit;
    uint64_t count = 0;
    int rc = 0;
    for (unsigned i = 0; i < f->scale->count && rc == 0; i++) {
        count += counter_get(&h->bucket[i]);
        rc = buf_printf(out, PREFIX "%s_bucket{%s,le=\"%g\"} %" PRIu64 "\n", f->name, labels,
                        (double)histogram_bound(f->scale, i) / unit, count);
    }
    if (rc < 0) return rc;
    count += counter_get(&h->bucket[f->scale->count]);
    return buf_printf(out,
                      PREFIX "%s_bucket{%s,le=\"+Inf\"} %" PRIu64 "\n" PREFIX
                             "%s_sum{%s} %.9f\n" PREFIX "%s_count{%s} %" PRIu64 "\n",
                      f->name, labels, count, f->name, labels, (double)counter_get(&h->sum) / unit,
                      f->name, labels, count);
}

static int put_series(struct buf *out, const struct family *f, const struct peer_member *m)
{
    char labels[LABELS_BYTES_MAX];
    if (f->label == NULL) {
        (void)snprintf(labels, sizeof labels, "Local=\"%s\",Remote=\"%" PRIx64 "\"", m->t->id_text,
                       m->id);
    } else {
        (void)snprintf(labels, sizeof labels, "%s=\"%" PRIx64 "\"", f->label, m->id);
    }
    if (f->scale != NULL) return put_histogram(out, f, labels, count_at(m, f->value_at));
    return buf_printf(out, PREFIX "%s{%s} %" PRIu64 "\n", f->name, labels,
                      counter_get(count_at(m, f->value_at)));
}

static int put_family(struct peer_transport *t, const struct family *f, struct buf *out)
{
    size_t before = out->len;
    struct list *at;
    LIST_EACH(&t->members, at)
    {
        const struct peer_member *m = LIST_OBJECT(at, struct peer_member, link);
        if (counter_get(count_at(m, f->shown_at)) == 0) continue;
        int rc = 0;
        if (out->len == before) {
            rc = buf_printf(out, "# HELP " PREFIX "%s %s\n# TYPE " PREFIX "%s %s\n", f->name,
                            f->help, f->name, f->type);
        }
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
