/* A client with one stream of two watches, which it resumes on another member when it has to.
 * Each response is compared with the model's list of changes as it arrives. */
#include <inttypes.h>

#include "pb/wire.h"
#include "sim.h"

enum { EVENT_TYPE = 1, EVENT_KV = 2, EVENT_PREV_KV = 3 };

/* --- checks ----------------------------------------------------------------------------------- */

/* Returns the position of the first change from `at` on that the watch must get, or the end. */
static size_t next_match(const struct ref *r, const struct watch_watcher *w, size_t at)
{
    for (; at < r->change_count; at++) {
        const struct ref_change *c = &r->changes[at];
        bool filtered = c->version == 0 ? w->no_delete : w->no_put;
        if (!filtered && ref_key_in(c->key, w->key, w->end)) break;
    }
    return at;
}

/* Returns the revision of the next event that the watch must get, or INT64_MAX. */
static int64_t next_due(const struct ref *r, const struct client_watch *cw)
{
    size_t at = next_match(r, &cw->watcher, ref_changes_from(r, cw->next));
    return at < r->change_count ? r->changes[at].revision : INT64_MAX;
}

static bool is_event_of(const struct client *c, const struct watch_watcher *w, struct bytes piece,
                        const struct ref_change *change)
{
    const struct ref *r = &c->sim->ref;
    struct pb_field fields[EVENT_PREV_KV + 1] = {{0}};
    struct pb_field f;
    struct pb_reader reader = pb_reader_of(piece);
    if (pb_next(&reader, &f) != 1) return false;
    for (reader = pb_reader_of(f.data); pb_next(&reader, &f) == 1;) {
        if (f.number <= EVENT_PREV_KV) fields[f.number] = f;
    }
    if (fields[EVENT_TYPE].value != (change->version == 0)) return false;
    if (!ref_change_is(change, fields[EVENT_KV].data)) return false;
    const struct ref_change *old = ref_get(r, change->key, change->revision - 1);
    if (fields[EVENT_PREV_KV].number != 0)
        return w->prev_kv && old != NULL && ref_change_is(old, fields[EVENT_PREV_KV].data);
    return !w->prev_kv || old == NULL || change->revision <= mvcc_compacted(c->host->p->mvcc);
}

static struct client *client_of(const struct watch_stream *stream)
{
    return LIST_OBJECT(stream, struct client, stream);
}

static void violate(struct client *c, const char *what, int64_t revision)
{
    world_fail(&c->sim->world, "watch: member %" PRIu64 " %s revision %" PRId64, c->host->id, what,
               revision);
}

static int on_events(void *arg, struct watch_watcher *w, const struct watch_out *out)
{
    struct sim *s = arg;
    const struct ref *r = &s->ref;
    struct client *c = client_of(w->stream);
    struct client_watch *cw = (struct client_watch *)w;
    size_t at = ref_changes_from(r, cw->next);
    if (c->blocked) return E_AGAIN;
    struct watch_cursor cursor = {out->pieces, 0};
    for (size_t i = 0; i < out->count; i++, at++) {
        at = next_match(r, w, at);
        if (at == r->change_count ||
            !is_event_of(c, w, watch_cursor_next(&cursor).bytes, &r->changes[at])) {
            violate(c, "sends a wrong event to a watch at", cw->next);
            return 0;
        }
        cw->next = r->changes[at].revision + 1;
    }
    const struct ref_change *last = &r->changes[at - 1];
    at = next_match(r, w, at);
    if (at < r->change_count && r->changes[at].revision < cw->next)
        violate(c, "splits the events of", last->revision);
    if (out->revision < last->revision) violate(c, "sends a header below", last->revision);
    if (at < r->change_count && r->changes[at].revision <= out->revision)
        violate(c, "sends a header ahead of the events of", r->changes[at].revision);
    /* A linearizable read must see what a watcher has seen. */
    check_read(&s->check, 0, last->index, 0);
    world_note(&s->world, "events", c->host->id, (uint64_t)last->revision, out->count);
    s->counts[COUNT_EVENTS] += out->count;
    if (!s->healing && world_chance(&s->world, 5)) {
        c->blocked = true;
        for (size_t i = 0; i < CLIENT_WATCHES; i++)
            c->watches[i].current_in = NULL;
        s->counts[COUNT_BLOCKED_STREAMS]++;
    }
    return 0;
}

static void take_progress(struct client *c, struct client_watch *cw, int64_t revision)
{
    const struct ref *r = &c->sim->ref;
    if (revision > r->now.revision || revision >= next_due(r, cw))
        violate(c, "reports progress ahead of its events, at", revision);
    if (revision < cw->next - 1) violate(c, "reports progress back to", revision);
    cw->next = revision + 1;
    c->sim->counts[COUNT_PROGRESS_NOTICES]++;
}

static int on_progress(void *arg, struct watch_stream *stream, int64_t revision)
{
    struct client *c = client_of(stream);
    for (size_t i = 0; i < CLIENT_WATCHES; i++) {
        if (c->watches[i].added && !c->watches[i].canceled)
            take_progress(c, &c->watches[i], revision);
    }
    return 0;
}

/* The client resumes at the compacted revision itself, whose events must still be there. */
static int on_overtaken(void *arg, struct watch_watcher *w, int64_t compacted)
{
    struct sim *s = arg;
    struct client_watch *cw = (struct client_watch *)w;
    if (compacted <= cw->next || compacted > s->ref.now.compacted)
        violate(client_of(w->stream), "wrongly cancels a watch as compacted at", compacted);
    if (cw->current_in == client_of(w->stream)->host->p->tables)
        violate(client_of(w->stream), "cancels a watch that has kept up, as compacted at",
                compacted);
    cw->next = compacted;
    cw->canceled = true;
    s->counts[COUNT_COMPACTED_WATCHES]++;
    return 0;
}

static void on_failed(void *arg, struct watch_watcher *w, int rc)
{
    violate(client_of(w->stream), "cannot read", w->next);
}

static bool is_writable(void *arg, struct watch_stream *stream)
{
    return !client_of(stream)->blocked;
}

struct watch_sink watcher_sink(struct sim *s)
{
    return (struct watch_sink){s, is_writable, on_events, on_overtaken, on_progress, on_failed};
}

bool watcher_is_current(const struct client *c)
{
    bool current = c->streaming && client_is_connected(c);
    for (size_t i = 0; i < CLIENT_WATCHES; i++)
        current &= !c->watches[i].added || next_due(&c->sim->ref, &c->watches[i]) == INT64_MAX;
    return current;
}

/* --- the client ------------------------------------------------------------------------------- */

static void draw_watch(struct sim *s, struct client_watch *cw)
{
    struct world *w = &s->world;
    *cw = (struct client_watch){.next = world_chance(w, 70) ? client_revision(s) : 0};
    client_range(s, &cw->watcher.key, &cw->watcher.end);
    const bool of_all = world_chance(w, 50);
    if (of_all) {
        cw->watcher.key = bytes_str("a");
        cw->watcher.end = bytes_str("d");
    }
    cw->watcher.prev_kv = world_chance(w, of_all ? 70 : 30);
    cw->watcher.no_put = world_chance(w, 10);
    cw->watcher.no_delete = !cw->watcher.no_put && world_chance(w, 10);
}

/* Permissions count only here: a watch that exists continues when they are revoked. */
static void add_watch(struct client *c, struct client_watch *cw)
{
    struct sim *s = c->sim;
    struct watch_watcher *w = &cw->watcher;
    struct auth *auth = auth_live_get(c->host->p->auth);
    const struct auth_caller who = call_identify(c);
    bool allowed = auth_check_range(auth, &who, AUTH_READ, w->key, w->end) == 0;
    int64_t current = 0;
    auth_unref(auth);
    if (allowed !=
        ref_may(&s->ref.states[host_index(c->host)].auth, &who, AUTH_READ, w->key, w->end))
        world_fail(&s->world, "permission: member %" PRIu64 " misjudges a watch", c->host->id);
    w->start = cw->next;
    cw->added = allowed && watch_add(w, &c->stream, &current) == 0;
    if (!cw->added) return;
    if (cw->next == 0) cw->next = current + 1;
    s->counts[COUNT_FUTURE_WATCHES] += cw->next > current + 1;
    world_note(&s->world, "watches", c->host->id, (uint64_t)cw->next, (uint64_t)current);
}

static void remove_watch(struct client *c, struct client_watch *cw)
{
    if (cw->added && client_is_connected(c)) watch_remove(&cw->watcher);
    cw->added = cw->canceled = false;
    cw->current_in = NULL;
}

/* Moves the stream to `h`, or to any host if that is NULL. */
static void reconnect(struct client *c, struct host *h)
{
    for (size_t i = 0; i < CLIENT_WATCHES; i++)
        remove_watch(c, &c->watches[i]);
    if (c->streaming && client_is_connected(c)) watch_stream_close(&c->stream);
    c->blocked = false;
    c->streaming = h != NULL ? client_connect_to(c, h) : client_connect(c);
    if (!c->streaming) return;
    watch_stream_open(&c->stream, c->host->p->shards[(c - c->sim->clients) % HOST_SHARDS]);
}

static void tend_watch(struct client *c, struct client_watch *cw)
{
    struct world *w = &c->sim->world;
    bool replaces = cw->watcher.key.len == 0 || (!c->sim->healing && world_chance(w, 8));
    if (replaces || cw->canceled) remove_watch(c, cw);
    if (replaces) draw_watch(c->sim, cw);
    bool adds = !cw->added;
    if (adds) add_watch(c, cw);
    const struct process *p = c->host->p;
    if (cw->added && !c->blocked && watch_is_current(&cw->watcher) &&
        watch_shard_position(c->stream.shard) == mvcc_revision(p->mvcc))
        cw->current_in = p->tables;
    /* The periodic notice of a single watch, which may be due as soon as it is added. */
    if (cw->added && watch_is_current(&cw->watcher) && world_chance(w, adds ? 80 : 20))
        take_progress(c, cw, watch_shard_position(c->stream.shard));
}

void watchers_move_to(struct host *h)
{
    struct sim *s = h->sim;
    for (struct client *c = s->clients; c < s->clients + s->client_count; c++) {
        if (c->step != watcher_step || h->paused || !world_chance(&s->world, 50)) continue;
        reconnect(c, h);
        for (size_t i = 0; c->streaming && i < CLIENT_WATCHES; i++)
            tend_watch(c, &c->watches[i]);
    }
    host_wake(h, LANE_IO);
}

/* Watchers often meet at one host, where their threads share work. Returns NULL for any host. */
static struct host *draw_host(struct sim *s, const struct client *self)
{
    if (s->healing || world_chance(&s->world, 30)) return NULL;
    for (const struct client *c = s->clients; c < s->clients + s->client_count; c++) {
        if (c != self && c->step == watcher_step && c->streaming && client_is_connected(c))
            return c->host->paused ? NULL : c->host;
    }
    return NULL;
}

void watcher_step(struct client *c)
{
    struct world *w = &c->sim->world;
    bool moves = !c->sim->healing && world_chance(w, 10);
    if (!c->streaming || !client_is_connected(c) || moves) reconnect(c, draw_host(c->sim, c));
    if (!c->streaming || c->host->paused) return;
    for (size_t i = 0; i < CLIENT_WATCHES; i++)
        tend_watch(c, &c->watches[i]);
    if (c->blocked && world_chance(w, 30)) {
        c->blocked = false;
        watch_stream_wake(&c->stream);
    }
    if (world_chance(w, 30)) watch_stream_progress(&c->stream);
    host_wake(c->host, LANE_IO);
}
