/* Metrics with labels that are about the member and its cluster. */
#include <stdio.h>

#include "alarm/alarm.h"
#include "base/err.h"
#include "health/bootstrap.h"
#include "membership/membership.h"
#include "server/cluster/changes.h"
#include "server/metrics_int.h"

static int put_named(struct buf *out, const char *name, const char *label, const char *value)
{
    return prom_put_count(out, name, PROM_LABELS(label, value), 1);
}

/* "3.7.0" shows as "3.7". */
int server__put_cluster_version(const struct scrape *c, const char *name, struct buf *out)
{
    struct membership *m = c->s->face.member.members(c->s);
    struct bytes v = membership_version(m);
    char text[32];
    snprintf(text, sizeof text, "%.*s", (int)(v.len < 31 ? v.len : 31), (const char *)v.data);
    membership_unref(m);
    char *last = strrchr(text, '.');
    if (last == NULL) return 0;
    *last = '\0';
    return put_named(out, name, "cluster_version", text);
}

int server__put_condition(const struct scrape *c, const char *name, struct buf *out)
{
    const struct health_condition condition = health_condition(&c->s->status.health);
    int rc = 0;
    for (enum health_reason r = 0; r < HEALTH_REASONS && rc == 0; r++) {
        rc = prom_put_count(out, name, PROM_LABELS("reason", health_reason_row(r)->name),
                            health_has_reason(condition, r));
    }
    return rc;
}

int server__put_awaited(const struct scrape *c, const char *name, struct buf *out)
{
    const struct health_wait wait = health_wait(&c->s->status.health);
    int rc = 0;
    for (size_t i = 0; i < wait.count && rc == 0; i++)
        rc = put_named(out, name, "member", wait.labels[i]);
    return rc;
}

int server__put_alarms(const struct scrape *c, const char *name, struct buf *out)
{
    struct alarms *alarms = c->s->face.member.alarms(c->s);
    int rc = 0;
    for (size_t i = 0; i < alarm_count(alarms) && rc == 0; i++) {
        struct pb_alarm a = alarm_at(alarms, i);
        const char *type = server__alarm_name(a);
        rc = prom_put_count(
            out, name, PROM_LABELS("alarm_type", type, "server_id", prom_hex(a.member_id).text), 1);
    }
    alarm_unref(alarms);
    return rc;
}

int server__put_id(const struct scrape *c, const char *name, struct buf *out)
{
    return put_named(out, name, "server_id", prom_hex(c->s->member_id).text);
}

int server__put_version(const struct scrape *c, const char *name, struct buf *out)
{
    (void)c;
    return put_named(out, name, "server_version", RPC_SERVER_VERSION);
}

int server__put_build(const struct scrape *c, const char *name, struct buf *out)
{
    const struct server_build *b = &c->s->build;
    return prom_put_count(out, name, PROM_LABELS("commit", b->commit, "release", b->release), 1);
}

int server__put_go_version(const struct scrape *c, const char *name, struct buf *out)
{
    (void)c;
    return put_named(out, name, "server_go_version", "C17 " __VERSION__);
}

/* Upstream counts the member itself, too. */
int server__put_promotion_failures(const struct scrape *c, const char *name, struct buf *out)
{
    int rc = 0;
    for (size_t i = 0; i < COUNT_PROMOTION_REASONS && rc == 0; i++) {
        uint64_t count = counter_get(&c->s->counts.promotions_failed[i]);
        if (count == 0) continue;
        rc = prom_put_count(out, name, PROM_LABELS("Reason", server__promotion_reason(i)), count);
    }
    return rc;
}

int server__put_known_peers(const struct scrape *c, const char *name, struct buf *out)
{
    struct membership *m = c->s->face.member.members(c->s);
    int rc = 0;
    for (size_t i = 0; i < membership_count(m) && rc == 0; i++)
        rc = prom_put_count(out, name,
                            PROM_LABELS("Local", prom_hex(c->s->member_id).text, "Remote",
                                        prom_hex(membership_at(m, i)->id).text),
                            1);
    membership_unref(m);
    return rc;
}

int server__put_features(const struct scrape *c, const char *name, struct buf *out)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && config_gate_at(i) != NULL; i++) {
        const struct config_gate_row *g = config_gate_at(i);
        rc = prom_put_count(out, name, PROM_LABELS("name", g->name, "stage", g->stage),
                            config_gate(c->s->config, g->name));
    }
    return rc;
}

int server__put_scrapes(const struct scrape *c, const char *name, struct buf *out)
{
    const struct server_counts *n = &c->s->counts;
    int rc = prom_put_count(out, name, PROM_LABELS("code", "200"), counter_get(&n->scrapes[1]));
    if (rc == 0)
        rc = prom_put_count(out, name, PROM_LABELS("code", "500"), counter_get(&n->scrapes[0]));
    return rc < 0 ? rc : prom_put_count(out, name, PROM_LABELS("code", "503"), 0);
}

/* --- health checks --------------------------------------------------------------------------------------- */

static const char *const PROBES[RPC_PROBES] = {"livez", "readyz"};

typedef int put_check_fn(struct buf *out, const char *name, const struct rpc_health_counts *h,
                         enum rpc_probe p, size_t i);

static int put_result(struct buf *out, const char *name, const struct rpc_health_counts *h,
                      enum rpc_probe p, size_t i)
{
    return prom_put_count(out, name, PROM_LABELS("name", rpc_check_name(i), "type", PROBES[p]),
                          atomic_load(&h->check[p][i].last));
}

static int put_count(struct buf *out, const char *name, const struct rpc_health_counts *h,
                     enum rpc_probe p, size_t i)
{
    const uint64_t counts[] = {atomic_load(&h->check[p][i].failed),
                               atomic_load(&h->check[p][i].ok)};
    int rc = 0;
    for (size_t k = 0; k < 2 && rc == 0; k++) {
        if (counts[k] == 0) continue;
        rc = prom_put_count(out, name,
                            PROM_LABELS("name", rpc_check_name(i), "status",
                                        k == 0 ? "error" : "success", "type", PROBES[p]),
                            counts[k]);
    }
    return rc;
}

static int put_checks(const struct scrape *c, const char *name, put_check_fn *put, struct buf *out)
{
    const struct rpc_health_counts *h = &c->s->face.health;
    int rc = 0;
    for (int p = 0; p < RPC_PROBES; p++) {
        for (size_t i = 0; i < RPC_CHECKS && rc == 0; i++) {
            uint64_t seen = atomic_load(&h->check[p][i].ok) + atomic_load(&h->check[p][i].failed);
            if (rpc_check_in((enum rpc_probe)p, i) && seen > 0)
                rc = put(out, name, h, (enum rpc_probe)p, i);
        }
    }
    return rc;
}

int server__put_check_results(const struct scrape *c, const char *name, struct buf *out)
{
    return put_checks(c, name, put_result, out);
}

int server__put_check_counts(const struct scrape *c, const char *name, struct buf *out)
{
    return put_checks(c, name, put_count, out);
}
