/* Log lines for changes in the cluster (server/cluster/changes.h).
 *
 * They come from comparing two versions of a table, not from the entries, so that a snapshot from
 * the leader is reported like the entries that it replaces. */
#include "server/cluster/changes.h"

#include <stdio.h>

enum { TEXT_BYTES = 512 /* longer names and lists of URLs are truncated */ };

struct text {
    char at[TEXT_BYTES];
};

static struct text joined(const struct bytes *items, size_t count)
{
    struct text out = {""};
    size_t len = 0;
    for (size_t i = 0; i < count && len < TEXT_BYTES; i++) {
        if (items[i].len == 0) continue;
        len += (size_t)snprintf(out.at + len, TEXT_BYTES - len, "%s%.*s", i > 0 ? "," : "",
                                (int)(items[i].len < TEXT_BYTES ? items[i].len : TEXT_BYTES),
                                (const char *)items[i].data);
    }
    return out;
}

static struct text text_of(struct bytes b)
{
    return joined(&b, 1);
}

void server__log_leader(const struct log *log, const struct membership *members, uint64_t former,
                        uint64_t leader, uint64_t term)
{
    const uint64_t id = leader != 0 ? leader : former;
    const struct member *m = membership_find(members, id);
    const struct text name = text_of(m != NULL ? m->name : BYTES_EMPTY);
    LOG(log, LOG_INFO, leader != 0 ? "elected leader" : "lost leader", LOGF_HEX("leader-id", id),
        LOGF_STR("leader-name", name.at), LOGF_UINT("term", term));
}

static void log_member(const struct log *log, const char *event, const struct member *m)
{
    const struct text name = text_of(m->name);
    const struct text peer_urls = joined(m->peer_urls, m->peer_url_count);
    const struct text client_urls = joined(m->client_urls, m->client_url_count);
    LOG(log, LOG_INFO, event, LOGF_HEX("member-id", m->id), LOGF_STR("member-name", name.at),
        LOGF_STR("peer-urls", peer_urls.at), LOGF_STR("client-urls", client_urls.at),
        LOGF_BOOL("is-learner", m->is_learner));
}

static bool are_equal(const struct bytes *a, size_t a_count, const struct bytes *b, size_t b_count)
{
    size_t same = 0;
    while (same < a_count && same < b_count && bytes_eq(a[same], b[same]))
        same++;
    return same == a_count && same == b_count;
}

/* Returns the message for what has happened to a member, or NULL. */
static const char *event_of(const struct member *was, const struct member *is)
{
    if (was == NULL) return "added member";
    if (was->is_learner && !is->is_learner) return "promoted member";
    const bool same =
        bytes_eq(was->name, is->name) &&
        are_equal(was->peer_urls, was->peer_url_count, is->peer_urls, is->peer_url_count) &&
        are_equal(was->client_urls, was->client_url_count, is->client_urls, is->client_url_count);
    return same ? NULL : "updated member";
}

static void log_versions(const struct log *log, const struct membership *before,
                         const struct membership *after)
{
    if (!bytes_eq(membership_version(before), membership_version(after))) {
        const struct text from = text_of(membership_version(before));
        const struct text to = text_of(membership_version(after));
        LOG(log, LOG_INFO, "updated cluster version", LOGF_STR("from", from.at),
            LOGF_STR("to", to.at));
    }
    const struct membership_downgrade was = membership_downgrade(before);
    const struct membership_downgrade is = membership_downgrade(after);
    if (was.enabled == is.enabled && bytes_eq(was.target, is.target)) return;
    const struct text target = text_of(is.enabled ? is.target : was.target);
    LOG(log, LOG_INFO, is.enabled ? "enabled a downgrade" : "a downgrade has ended or was canceled",
        LOGF_STR("target-version", target.at));
}

void server__log_members(const struct log *log, const struct membership *before,
                         const struct membership *after)
{
    for (size_t i = 0; i < membership_count(before); i++) {
        const struct member *m = membership_at(before, i);
        if (membership_find(after, m->id) == NULL) log_member(log, "removed member", m);
    }
    for (size_t i = 0; i < membership_count(after); i++) {
        const struct member *m = membership_at(after, i);
        const char *event = event_of(membership_find(before, m->id), m);
        if (event != NULL) log_member(log, event, m);
    }
    log_versions(log, before, after);
}

const char *server__alarm_name(struct pb_alarm alarm)
{
    if (alarm.type == ALARM_NOSPACE) return "NOSPACE";
    return alarm.type == ALARM_CORRUPT ? "CORRUPT" : "NONE";
}

void server__log_alarms(const struct log *log, const struct alarms *before,
                        const struct alarms *after)
{
    for (size_t i = 0; before != NULL && i < alarm_count(before); i++) {
        const struct pb_alarm a = alarm_at(before, i);
        if (alarm_find(after, a)) continue;
        LOG(log, LOG_INFO, "alarm cleared", LOGF_STR("alarm", server__alarm_name(a)),
            LOGF_HEX("member-id", a.member_id));
    }
    for (size_t i = 0; i < alarm_count(after); i++) {
        const struct pb_alarm a = alarm_at(after, i);
        if (before != NULL && alarm_find(before, a)) continue;
        LOG(log, LOG_WARN, before != NULL ? "alarm raised" : "an alarm is active",
            LOGF_STR("alarm", server__alarm_name(a)), LOGF_HEX("member-id", a.member_id),
            LOGF_STR("advice", "remove the cause that `etcd-ctl doctor` names; if the alarm "
                               "stays, run `etcd-ctl alarm disarm`"),
            LOGF_STR("advice-code", "disarm"));
    }
}
