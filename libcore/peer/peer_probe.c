/* The prober: measures the round trip to each peer, estimates its clock, and warns when that
 * differs. */
#include <stdio.h>

#include "os/clock.h"
#include "os/rfc3339.h"
#include "peer/peer_int.h"

enum { PROBE_INTERVAL_MS = 4000 };

#define SECOND_NS       1000000000LL
#define LOG_INTERVAL_NS (30ULL * SECOND_NS)
#define PROBER          "ROUND_TRIPPER_RAFT_MESSAGE"
#define NOW_KEY         "\"Now\":\""

const struct histogram_scale peer__round_trip_scale = {
    .count = 16, .first = 100000, .unit = SECOND_NS};

struct bytes peer__probe_body(char out[PEER_PROBE_BYTES_MAX])
{
    (void)snprintf(out, PEER_PROBE_BYTES_MAX, "{\"OK\":true," NOW_KEY "%s\"}\n",
                   rfc3339_text(os_clock.wall_ns(os_clock.arg), RFC3339_NS).text);
    return bytes_str(out);
}

bool peer__probe_time_ms(struct bytes body, int64_t *out_ms)
{
    char text[2 * PEER_PROBE_BYTES_MAX] = "";
    struct timespec now;
    if (body.len == 0 || body.len >= sizeof text) return false;
    memcpy(text, body.data, body.len);
    const char *at = strstr(text, NOW_KEY);
    if (at == NULL) return false;
    at += strlen(NOW_KEY);
    if (rfc3339_parse(bytes_of(at, strcspn(at, "\"")), &now) < 0) return false;
    *out_ms = (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
    return true;
}

static bool may_log(struct peer_member *m, uint64_t now_ns)
{
    return log_limit_admit(&m->probe_lines, now_ns, LOG_INTERVAL_NS, 1);
}

/* The peer read its clock at some moment of the round trip, which bounds the offset. Within those
 * bounds, the estimate stays as it is, so a slow probe cannot spoil it. It starts from our own
 * clock. */
static void estimate_clock(struct peer_member *m, int64_t remote_ms, uint64_t rtt_ns)
{
    const int64_t now_ms = (int64_t)(peer__mono_ns() / 1000000);
    const int64_t least_ms = remote_ms - now_ms - 1;
    const int64_t most_ms = least_ms + (int64_t)(rtt_ns / 1000000) + 3; /* for rounding */
    int64_t offset_ms = atomic_load(&m->clock_offset_ms);
    if (remote_ms <= 0 || remote_ms > INT64_MAX / 2000000) return;
    if (!atomic_load(&m->has_clock)) offset_ms = os_clock.wall_ns(os_clock.arg) / 1000000 - now_ms;
    if (offset_ms < least_ms) offset_ms = least_ms;
    if (offset_ms > most_ms) offset_ms = most_ms;
    atomic_store(&m->clock_offset_ms, offset_ms);
    atomic_store(&m->has_clock, true);
}

bool peer_wall_ns(struct peer_transport *t, raft_id id, int64_t *out)
{
    mutex_lock(&t->members_lock);
    const struct peer_member *m = peer__member_find(t, id);
    const bool known = m != NULL && atomic_load(&m->has_clock);
    if (known) *out = (int64_t)peer__mono_ns() + atomic_load(&m->clock_offset_ms) * 1000000;
    mutex_unlock(&t->members_lock);
    return known;
}

static void check_clock(struct peer_member *m, struct bytes body, uint64_t rtt_ns)
{
    int64_t remote_ms = 0;
    if (!peer__probe_time_ms(body, &remote_ms)) return;
    estimate_clock(m, remote_ms, rtt_ns);
    int64_t drift_ms = os_clock.wall_ns(os_clock.arg) / 1000000 - remote_ms;
    /* The peer read its clock at some moment of the round trip. */
    if (drift_ms >= -1000 && drift_ms <= 1000 + (int64_t)(rtt_ns / 1000000)) return;
    if (!may_log(m, peer__mono_ns())) return;
    int64_t drift_ns = 0;
    if (__builtin_mul_overflow(drift_ms, 1000000, &drift_ns))
        drift_ns = drift_ms < 0 ? -INT64_MAX : INT64_MAX;
    LOG(m->t->opts.log, LOG_WARN, "prober found high clock drift",
        LOGF_STR("round-tripper-name", PROBER), LOGF_HEX("remote-peer-id", m->id),
        LOGF_DURATION("clock-drift", drift_ns), LOGF_INT("clock-drift-ms", drift_ms),
        LOGF_DURATION("rtt", (int64_t)rtt_ns));
}

static void on_response(void *arg, const struct peer_response *resp)
{
    const struct peer_call *c = arg;
    struct peer_member *m = c->owner;
    uint64_t now_ns = peer__mono_ns();
    uint64_t rtt_ns = now_ns - m->probe_began_ns;
    m->probe_began_ns = 0;
    if (m->probe_timer == NULL) return;
    if (resp->rc == 0 && resp->status == 200) {
        /* Smoothed as in RFC 6298, like upstream's, for which the usual alert is made. */
        const uint64_t before_ns = counter_get(&m->counts.round_trip_ns);
        const uint64_t smoothed_ns = before_ns == 0 ? rtt_ns : (7 * before_ns + rtt_ns) / 8;
        atomic_store(&m->counts.round_trip_ns, smoothed_ns);
        histogram_add_own(&m->counts.round_trip, &peer__round_trip_scale, smoothed_ns);
        check_clock(m, resp->body, rtt_ns);
        return;
    }
    peer__url_failed(m, c->request.url);
    if (!may_log(m, now_ns)) return;
    LOG(m->t->opts.log, LOG_WARN, "prober detected unhealthy status",
        LOGF_STR("round-tripper-name", PROBER), LOGF_HEX("remote-peer-id", m->id),
        LOGF_DURATION("rtt", (int64_t)counter_get(&m->counts.round_trip_ns)),
        LOGF_STR("error", resp->rc < 0 ? resp->error : http1_status_text(resp->status)));
}

static void on_timer(void *arg)
{
    struct peer_member *m = arg;
    if (m->probe_began_ns != 0) return;
    char url[PEER_URL_BYTES_MAX];
    peer__member_url(m, m->url_index, url);
    const struct peer_request req = {.url = url,
                                     .method = "GET",
                                     .path = "/raft/probing",
                                     .timeout_ms = PROBE_INTERVAL_MS,
                                     .to = m->id};
    struct peer_call *c = peer__call_new(m->t->opts.alloc, &req, on_response, NULL);
    if (c == NULL) return;
    c->arg = c;
    c->owner = m;
    m->probe_began_ns = peer__mono_ns();
    peer__pool_start(&m->t->requests, c);
}

int peer__probe_start(struct peer_member *m)
{
    int rc = loop_timer_open(m->t->dialer.loop, on_timer, m, &m->probe_timer);
    if (rc == 0) loop_timer_start(m->probe_timer, PROBE_INTERVAL_MS, PROBE_INTERVAL_MS);
    return rc;
}

void peer__probe_hurry(struct peer_member *m)
{
    if (m->t->opts.needs_clocks && m->probe_timer != NULL)
        loop_timer_start(m->probe_timer, 0, PROBE_INTERVAL_MS);
}

void peer__probe_stop(struct peer_member *m)
{
    if (m->probe_timer != NULL) loop_timer_close(m->probe_timer);
    m->probe_timer = NULL;
}
