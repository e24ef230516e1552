/* The checks of whether the members serve together: reachability, leader, versions and lag. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/err.h"
#include "diagnosis/diagnosis_int.h"
#include "health/verdict.h"

#define WITHOUT_QUORUM                                                                             \
    "start or reconnect members until a quorum (a majority of the voters) is back; if they are "   \
    "lost for good, follow \"Losing the majority\" in recovery.md to choose a survivor, and "      \
    "start it once with --force-new-cluster; restore a backup only if none is left"
#define TWO_CLUSTERS                                                                               \
    "keep all data directories, since either side may have the only copy of the data; find out "   \
    "which side has your keys, and follow \"A member has other data\" in recovery.md"
#define WITH_CREDENTIALS "give --user and the password of a user with the root role"

static bool is_denial(int rc)
{
    return rc == E_PERMISSION_DENIED || rc == E_USER_EMPTY || rc == E_AUTH_FAILED ||
           rc == E_INVALID_AUTH_TOKEN;
}

/* A member that exits for a cluster ID mismatch never serves clients, so only its peers know. */
static bool is_foreign_to_a_peer(const struct diagnosis *d, const struct diagnosis_member *p)
{
    char to[sizeof "To=\"\"" + 16];
    const struct diagnosis_member *peer = NULL;
    (void)snprintf(to, sizeof to, "To=\"%" PRIx64 "\"", p->id);
    for (size_t i = 0; (peer = diagnosis__next_up(d, &i)) != NULL;) {
        if (prom_sum(peer->metrics, "etcd_network_peer_cluster_id_mismatch", to) > 0) return true;
    }
    return false;
}

/* `member add` records no name; --initial-cluster and a restore do. */
static bool is_founder(const struct diagnosis *d, const struct diagnosis_member *p)
{
    const Etcdserverpb__Member *m = diagnosis_listed(diagnosis_member_list(d->cluster), p->id);
    return m != NULL && m->name[0] != '\0';
}

/* Returns the initial members for which a silent member waits, or "". */
static struct errmsg awaited_by(const struct diagnosis_member *p)
{
    static const char LABEL[] = "member=\"";
    const size_t skipped = strlen(LABEL);
    struct errmsg names = {""};
    struct prom_sample s;
    for (size_t at = 0; prom_next(p->metrics, "etcd_server_awaited_initial_member", &at, &s);) {
        if (s.labels.len <= skipped) continue;
        errmsg_set(&names, "%s%s%.*s", names.text, names.text[0] != '\0' ? ", " : "",
                   (int)(s.labels.len - skipped - 1), (const char *)s.labels.data + skipped);
    }
    return names;
}

static void report_down(struct diagnosis *d, const struct diagnosis_member *p)
{
    enum diagnosis_severity severity =
        diagnosis_newest(d->cluster, false) == NULL ? DIAGNOSIS_BROKEN : DIAGNOSIS_WARNING;
    const struct errmsg awaited = awaited_by(p);
    if (awaited.text[0] != '\0') {
        diagnosis__find(d, severity, p, health_cause_text(HEALTH_INCOMPLETE)->advice,
                        "is running, but is empty and waits for the initial members %s",
                        awaited.text);
    } else if (p->foreign) {
        diagnosis__find(d, DIAGNOSIS_BROKEN, p,
                        "correct --endpoints; if they are correct, " TWO_CLUSTERS, "%s",
                        p->why.text);
    } else if (is_foreign_to_a_peer(d, p)) {
        diagnosis__find(
            d, DIAGNOSIS_BROKEN, p, TWO_CLUSTERS,
            "belongs to another cluster than the members that respond (cluster ID mismatch)");
    } else if (p->endpoint[0] == '\0' && is_founder(d, p)) {
        diagnosis__find(
            d, severity, p,
            "start it; if it has run before, keep its data directory, which may be the only "
            "copy: the members that respond were restored, or started on empty directories",
            "has never served together with the members that respond");
    } else if (p->endpoint[0] == '\0') {
        diagnosis__find(
            d, severity, p,
            "start it with --initial-cluster-state=existing, or undo the addition with `member "
            "remove`",
            "was added but has never started");
    } else if (p->rc == E_NOT_SUPPORTED_FOR_LEARNER) {
        diagnosis__find(d, DIAGNOSIS_SKIPPED, p, "check it when it has been promoted",
                        "is a learner that accepts no logins, and was skipped");
    } else if (is_denial(p->rc)) {
        diagnosis__find(d, severity, p, WITH_CREDENTIALS, "is running, but refuses the request: %s",
                        p->why.text);
    } else if (p->login_stalls) {
        diagnosis__find(d, severity, p, WITHOUT_QUORUM,
                        "is running, but cannot complete a login, which needs a leader: %s",
                        p->why.text);
    } else {
        diagnosis__find(
            d, severity, p,
            "check that it runs, its log, the network, and the TLS flags of this command",
            "does not respond: %s", p->why.text);
    }
}

void diagnosis__reachability(struct diagnosis *d)
{
    for (size_t i = 0; i < d->cluster->count; i++) {
        const struct diagnosis_member *p = d->cluster->members[i];
        if (p->status == NULL) {
            report_down(d, p);
        } else if (p->proxy) {
            diagnosis__find(
                d, DIAGNOSIS_SKIPPED, p, "to check each member, give a member's endpoint",
                "is a gRPC proxy, which hides the members; its findings concern any of them");
        }
    }
    if (!d->cluster->has_members && diagnosis__reaches_a_member(d)) {
        diagnosis__find(d, DIAGNOSIS_WARNING, NULL, "give the endpoint of a voting member",
                        "the member list cannot be read, so only the given endpoints were checked");
    }
    PASS(d, "%zu of %zu members respond", d->cluster->count, d->cluster->count);
}

static void report_no_read(struct diagnosis *d)
{
    const struct diagnosis_member *p = NULL;
    size_t closed = 0;
    for (size_t i = 0; (p = diagnosis__next_up(d, &i)) != NULL;) {
        closed += diagnosis_is_closed(p);
        if (!is_denial(p->read_rc) || p->status->leader == 0) continue;
        diagnosis__find(d, DIAGNOSIS_WARNING, NULL, WITH_CREDENTIALS,
                        "%s is reported to lead, but a read needs credentials: %s",
                        diagnosis__name_of(d, p->status->leader), p->why.text);
        return;
    }
    diagnosis__find(d, DIAGNOSIS_BROKEN, NULL,
                    closed > 0
                        ? "start the stopped members that have data; then follow the findings of "
                          "the check `condition`"
                        : WITHOUT_QUORUM,
                    "there is no working leader: no member can serve a linearizable read");
}

void diagnosis__leader(struct diagnosis *d)
{
    const struct diagnosis_member *p = NULL;
    uint64_t leader = 0;
    bool has_quorum = false;
    for (size_t i = 0; (p = diagnosis__next_up(d, &i)) != NULL;) {
        if (p->serves ||
            (p->status->islearner && !d->cluster->has_members && p->status->leader != 0)) {
            has_quorum = true;
            leader = p->status->leader;
        }
    }
    if (!has_quorum) {
        report_no_read(d);
        return;
    }
    for (size_t i = 0; (p = diagnosis__next_up(d, &i)) != NULL;) {
        if (diagnosis_is_closed(p)) continue; /* its condition says why */
        if (p->status->leader == 0) {
            diagnosis__find(
                d, DIAGNOSIS_WARNING, p,
                "check its peer URLs, its peer certificates and the network to the other members",
                "has no leader");
        } else if (!p->serves && !p->status->islearner) {
            diagnosis__find(d, DIAGNOSIS_WARNING, p,
                            "check its disk, its load and the network to the leader",
                            "cannot serve a linearizable read: %s", p->why.text);
        }
    }
    PASS(d, "%s leads", diagnosis__name_of(d, leader));
}

enum { RELEASES_TEXT_BYTES = 400 };

/* Members of different releases work together, so that alone is not a problem. */
static void report_releases(struct diagnosis *d, const char *version)
{
    char first[DIAGNOSIS_BUILD_TEXT_BYTES] = "";
    char list[RELEASES_TEXT_BYTES] = "";
    size_t len = 0;
    bool equal = true;
    const struct diagnosis_member *p = NULL;
    for (size_t i = 0; (p = diagnosis__next_up(d, &i)) != NULL;) {
        char text[DIAGNOSIS_BUILD_TEXT_BYTES];
        const struct diagnosis_build build = diagnosis_build(p->metrics);
        diagnosis_build_text(&build, text);
        if (len == 0) memcpy(first, text, sizeof first);
        equal = equal && strcmp(text, first) == 0;
        if (len >= sizeof list) continue;
        len += (size_t)snprintf(list + len, sizeof list - len, "%s%s %s", len > 0 ? ", " : "",
                                p->name, text);
    }
    diagnosis__find(d, DIAGNOSIS_OK, NULL, NULL, "all serve etcd %s; %s %s", version,
                    equal ? "release" : "releases:", equal ? first : list);
}

void diagnosis__versions(struct diagnosis *d)
{
    const struct diagnosis_member *first = NULL;
    const struct diagnosis_member *p = NULL;
    for (size_t i = 0; (p = diagnosis__next_up(d, &i)) != NULL;) {
        if (diagnosis_is_brief(p->status)) continue;
        if (first == NULL) first = p;
        if (strcmp(p->status->version, first->status->version) == 0) continue;
        diagnosis__find(
            d, DIAGNOSIS_WARNING, p, "finish the upgrade or downgrade, one member at a time",
            "runs %s, but %s runs %s", p->status->version, first->name, first->status->version);
    }
    if (first != NULL && diagnosis__found_nothing(d)) report_releases(d, first->status->version);
}

void diagnosis__lag(struct diagnosis *d)
{
    const struct diagnosis_member *p = NULL;
    uint64_t worst = 0;
    for (size_t i = 0; (p = diagnosis__next_up(d, &i)) != NULL;) {
        uint64_t lag = d->state->committed > d->state->applied[i - 1]
                           ? d->state->committed - d->state->applied[i - 1]
                           : 0;
        if (diagnosis_is_closed(p)) continue;
        if (lag > worst) worst = lag;
        if (lag <= (uint64_t)d->limits->lag_entries) continue;
        diagnosis__find(
            d, DIAGNOSIS_WARNING, p,
            "if the lag does not shrink within a minute, check the member's disk and the "
            "network to the leader",
            "is %" PRIu64 " entries behind", lag);
    }
    PASS(d, "at most %" PRIu64 " entries behind", worst);
}
