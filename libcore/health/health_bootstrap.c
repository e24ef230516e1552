/* A blank founder's wait for the other founders.
 *
 * A majority that has lost its volumes looks exactly like a majority that starts for the first
 * time. So a blank founder takes part in no first election until every other founder has shown that
 * the cluster has not run (doc/decisions/lineage.md).
 *
 * These polls do not replace the questions of health_blank.c: a peer that knew nothing when it was
 * polled may later learn that this member has run. */
#include <inttypes.h>
#include <stdio.h>

#include "base/arena.h"
#include "health/bootstrap.h"
#include "health/health_int.h"
#include "pb/raftpb.h"

enum { ARENA_BYTES_MAX = 1024 * 1024 };

static size_t place_of(const struct health__bootstrap *b, raft_id id)
{
    size_t i = 0;
    while (i < b->count && b->founders[i].id != id)
        i++;
    return i;
}

static void add_founder(struct health *h, const struct member *m)
{
    struct health__bootstrap *b = &h->lineage.blank.bootstrap;
    if (m->id == h->opts.id || place_of(b, m->id) < b->count || b->count == RAFT_MEMBERS_MAX)
        return;
    struct health_bootstrap_status *status = &h->opts.status->bootstrap;
    char *label = status->labels[b->count];
    b->founders[b->count++] = (struct health__awaited){.id = m->id, .due = true};
    status->count = b->count;
    if (m->name.len > 0 && m->peer_url_count > 0) {
        (void)snprintf(label, sizeof *status->labels, "%.*s=%.*s", (int)m->name.len, m->name.data,
                       (int)m->peer_urls[0].len, m->peer_urls[0].data);
    } else {
        (void)snprintf(label, sizeof *status->labels, "%" PRIx64, m->id);
    }
}

static void add_founder_of(struct health *h, const struct raft_entry *e)
{
    struct pb_conf_change cc;
    struct member_context context;
    struct arena arena;
    if (e == NULL || e->type != RAFT_ENTRY_CONF_CHANGE) return;
    if (pb_conf_change_decode(rcbuf_bytes(e->data), &cc) < 0) return;
    arena_init(&arena, h->opts.alloc, ARENA_BYTES_MAX);
    if (member_decode(cc.context, &arena, &context, NULL) < 0)
        context.member = (struct member){.id = cc.node_id};
    add_founder(h, &context.member);
    arena_deinit(&arena);
}

/* A term above 1 shows that an earlier process has taken part in the first election. */
void health__bootstrap_start(struct health *h, const struct membership *stored)
{
    struct raft_status st;
    raft_status(h->raft, &st);
    ASSERT(health_is_blank(h));
    if (st.hard_state.term > 1) return;
    for (size_t i = 0; i < membership_count(stored); i++)
        add_founder(h, membership_at(stored, i));
    for (raft_index i = st.applied + 1; i <= st.last; i++)
        add_founder_of(h, raft_entries(h->raft, i, i + 1));
}

void health__bootstrap_tick(struct health *h)
{
    struct health__bootstrap *b = &h->lineage.blank.bootstrap;
    b->ticks += b->count > 0;
    for (size_t i = 0; i < b->count; i++)
        b->founders[i].due = !b->founders[i].empty;
}

raft_id health__bootstrap_next_poll(struct health *h)
{
    struct health__bootstrap *b = &h->lineage.blank.bootstrap;
    for (struct health__awaited *f = b->founders; f < b->founders + b->count; f++) {
        if (!f->due || f->polled || health__is_asked(h, f->id)) continue;
        f->due = false;
        f->polled = true;
        return f->id;
    }
    return 0;
}

bool health__bootstrap_polls(const struct health *h, raft_id id)
{
    const struct health__bootstrap *b = &h->lineage.blank.bootstrap;
    const size_t i = place_of(b, id);
    return i < b->count && b->founders[i].polled;
}

void health__bootstrap_end_poll(struct health *h, raft_id id)
{
    struct health__bootstrap *b = &h->lineage.blank.bootstrap;
    ASSERT(health__bootstrap_polls(h, id));
    b->founders[place_of(b, id)].polled = false;
}

void health__bootstrap_is_empty(struct health *h, raft_id id)
{
    struct health__bootstrap *b = &h->lineage.blank.bootstrap;
    const size_t i = place_of(b, id);
    if (i == b->count || b->founders[i].empty) return;
    b->founders[i].empty = true;
    b->founders[i].due = false;
    if (h->lineage.verdict.cause == HEALTH_INCOMPLETE) h->lineage.remind_ns = 0;
}

void health__bootstrap_facts(const struct health *h, struct health_facts *f)
{
    const struct health__bootstrap *b = &h->lineage.blank.bootstrap;
    for (size_t i = 0; i < b->count; i++)
        f->awaits_founders |= !b->founders[i].empty;
    f->overdue = b->ticks > h->opts.election_ticks;
}

struct errmsg health__bootstrap_awaited(const struct health *h)
{
    const struct health__bootstrap *b = &h->lineage.blank.bootstrap;
    struct errmsg text = {""};
    for (size_t i = 0; i < b->count; i++) {
        if (b->founders[i].empty) continue;
        errmsg_set(&text, "%s%s%s", text.text, text.text[0] != '\0' ? "," : "",
                   h->opts.status->bootstrap.labels[i]);
    }
    return text;
}

void health__bootstrap_publish(struct health *h)
{
    _Static_assert(RAFT_MEMBERS_MAX <= 64, "each has a bit");
    const struct health__bootstrap *b = &h->lineage.blank.bootstrap;
    uint64_t missing = 0;
    for (size_t i = 0; i < b->count && h->lineage.verdict.cause == HEALTH_INCOMPLETE; i++)
        missing |= (uint64_t)!b->founders[i].empty << i;
    atomic_store(&h->opts.status->bootstrap.missing, missing);
}

struct health_wait health_wait(const struct health_status *status)
{
    const struct health_bootstrap_status *b = &status->bootstrap;
    const uint64_t missing = atomic_load(&b->missing);
    struct health_wait wait = {.count = 0};
    for (size_t i = 0; missing != 0 && i < b->count; i++) {
        if ((missing >> i & 1) != 0) wait.labels[wait.count++] = b->labels[i];
    }
    wait.has_majority = wait.count > 0 && 2 * wait.count < b->count + 1;
    return wait;
}
