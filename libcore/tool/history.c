/* Selects and prints changes; see history.h.
 *
 * The first sort puts the changes of each key together, which shows each one's predecessor and what
 * a compaction has left. The second restores the order of revisions. A record is the bytes that
 * order it, the key, the user and a struct entry; it never leaves the process. */
#include "tool/history.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/endian.h"
#include "base/err.h"
#include "base/prefix.h"
#include "pb/wire.h"
#include "print/value_diff.h"

enum { USER_WIDTH_MAX = 32, NUMBER_BYTES = 24 };

/* In a record, only the lengths of the key and the user count. */
struct entry {
    struct offline_event change;
    struct offline_event_id previous; /* the put that the change replaces */
};

static const char *const CAUSES[] = {[OFFLINE_CAUSE_UNKNOWN] = "-",
                                     [OFFLINE_CAUSE_KEY] = "key",
                                     [OFFLINE_CAUSE_RANGE] = "range",
                                     [OFFLINE_CAUSE_LEASE] = "lease"};

int offline_history_init(struct offline_history *h, struct bytes key)
{
    struct buf *const buffers[] = {&h->end, &h->record, &h->held, &h->texts[0], &h->texts[1]};
    for (size_t i = 0; i < sizeof buffers / sizeof(struct buf *); i++)
        buf_init(buffers[i], h->opts->alloc, INT32_MAX);
    if (h->values->count < 0)
        return cli_fail(h->em, CLI_BAD_ARGS, "`--count` must not be negative");
    if (key.len == 0 && !h->values->prefix)
        return cli_fail(h->em, CLI_BAD_ARGS, "the key is empty; add --prefix to select all keys");
    if (h->format != CLI_SIMPLE && h->format != CLI_JSONL)
        return cli_fail(h->em, CLI_BAD_FEATURE, "history supports the formats simple and jsonl");
    if (h->values->prefix && prefix_put_end(&h->end, key) < 0)
        return cli_fail(h->em, CLI_ERROR, "%s", err_text(E_NOMEM));
    h->range.key = key.len > 0 ? key : bytes_of("", 1);
    h->range.end = buf_bytes(&h->end);
    h->revision_width = (int)strlen("REVISION");
    h->user_width = (int)strlen("USER");
    return CLI_OK;
}

void offline_history_reset(struct offline_history *h)
{
    offline_sort_free(h->by_key);
    offline_sort_free(h->by_revision);
    h->by_key = h->by_revision = NULL;
}

void offline_history_deinit(struct offline_history *h)
{
    offline_history_reset(h);
    buf_deinit(&h->end);
    buf_deinit(&h->record);
    buf_deinit(&h->held);
    buf_deinit(&h->texts[0]);
    buf_deinit(&h->texts[1]);
}

/* --- selecting -------------------------------------------------------------------------------- */

/* Adds `e` to `*sort`, ordered by `group` and then by its ID. */
static int put_entry(struct offline_history *h, struct offline_sort **sort, struct bytes group,
                     const struct entry *e)
{
    uint8_t length[4];
    uint8_t id[16];
    endian_store_be32(length, (uint32_t)group.len);
    endian_store_be64(id, (uint64_t)e->change.id.revision);
    endian_store_be64(id + 8, e->change.id.sub);
    const struct bytes parts[] = {bytes_of(length, sizeof length),
                                  group,
                                  bytes_of(id, sizeof id),
                                  e->change.key,
                                  e->change.user,
                                  bytes_of(e, sizeof *e)};
    int rc = *sort == NULL ? offline_sort_new(h->opts, 0, sort, h->em) : 0;
    buf_reset(&h->record);
    for (size_t i = 0; rc == 0 && i < sizeof parts / sizeof *parts; i++)
        rc = buf_put_bytes(&h->record, parts[i]);
    return rc < 0 ? rc : offline_sort_put(*sort, buf_bytes(&h->record), h->em);
}

static struct entry entry_of(struct bytes record)
{
    struct entry e;
    const uint8_t *end = record.data + record.len - sizeof e;
    memcpy(&e, end, sizeof e);
    e.change.user.data = end - e.change.user.len;
    e.change.key.data = e.change.user.data - e.change.key.len;
    return e;
}

int offline_history_add(void *arg, const struct offline_event *c)
{
    struct offline_history *h = arg;
    return put_entry(h, &h->by_key, c->key, &(struct entry){.change = *c});
}

static void widen_columns(struct offline_history *h, const struct offline_event *c)
{
    const int digits = snprintf(NULL, 0, "%" PRId64, c->id.revision);
    if (digits > h->revision_width) h->revision_width = digits;
    if (c->user.len <= USER_WIDTH_MAX && (int)c->user.len > h->user_width)
        h->user_width = (int)c->user.len;
}

/* Decides on the change in `h->held`, given the next record, which is empty at the end. Replaces
 * `*previous` by the put that the next change replaces. */
static int pass_held(struct offline_history *h, struct bytes next,
                     struct offline_event_id *previous)
{
    struct entry e = entry_of(buf_bytes(&h->held));
    const struct offline_event *c = &e.change;
    const bool continues = next.len > 0 && bytes_eq(entry_of(next).change.key, c->key);
    const bool is_replaced = continues && entry_of(next).change.id.revision <= h->compacted;
    e.previous = *previous;
    *previous = (struct offline_event_id){0, 0};
    if (c->id.revision <= h->compacted && (c->deleted || is_replaced)) return 0;
    if (continues && !c->deleted) *previous = c->id;
    widen_columns(h, c);
    return put_entry(h, &h->by_revision, BYTES_EMPTY, &e);
}

static int select_changes(struct offline_history *h)
{
    struct offline_event_id previous = {0, 0};
    struct bytes next = BYTES_EMPTY;
    int rc = offline_sort_end(h->by_key, h->em);
    while (rc == 0 && (rc = offline_sort_next(h->by_key, &next, h->em)) == 0) {
        if (h->held.len > 0) rc = pass_held(h, next, &previous);
        buf_reset(&h->held);
        if (rc == 0) rc = buf_put_bytes(&h->held, next);
    }
    if (rc == E_NOTFOUND) rc = pass_held(h, BYTES_EMPTY, &previous);
    return rc < 0 || h->by_revision == NULL ? rc : offline_sort_end(h->by_revision, h->em);
}

/* --- printing --------------------------------------------------------------------------------- */

static void put_json_bytes(struct json_writer *w, const char *name, const char *name_b64,
                           const struct bytes *s)
{
    if (s == NULL) return;
    const bool is_text = pb_utf8_valid(*s);
    (is_text ? json_put_text : json_put_base64)(w, is_text ? name : name_b64, *s);
}

static void put_json(const struct offline_history *h, const struct offline_event *c,
                     const struct cli_value_change *values)
{
    struct json_writer w = cli_json_begin(h->out);
    json_put_int(&w, "revision", c->id.revision);
    json_put_str(&w, "type", c->deleted ? "DELETE" : "PUT");
    put_json_bytes(&w, "key", "key_b64", &c->key);
    if (!c->deleted) json_put_uint(&w, "size", c->value_bytes);
    if (c->lease != 0) json_put_hex(&w, "lease", (uint64_t)c->lease);
    if (c->id.revision > h->compacted) json_put_int(&w, "before", c->id.revision - 1);
    if (c->user.len > 0) put_json_bytes(&w, "user", "user_b64", &c->user);
    if (c->cause != OFFLINE_CAUSE_UNKNOWN) json_put_str(&w, "cause", CAUSES[c->cause]);
    put_json_bytes(&w, "value", "value_b64", values->after);
    put_json_bytes(&w, "prev_value", "prev_value_b64", values->before);
    cli_json_end(h->out, &w);
}

struct row {
    const char *revision, *change, *size, *before, *cause;
    struct bytes user, key;
};

static void put_row(const struct offline_history *h, const struct row *r)
{
    cli_printf(h->out, "%-*s  %-6s  %7s  %-*s  ", h->revision_width, r->revision, r->change,
               r->size, h->revision_width, r->before);
    if (h->with_authors) {
        const int gap = r->user.len < (size_t)h->user_width ? h->user_width - (int)r->user.len : 0;
        cli_put_plain(h->out, r->user);
        cli_printf(h->out, "%*s  %-5s  ", gap, "", r->cause);
    }
    cli_put_plain(h->out, r->key);
    cli_put(h->out, "\n");
}

static void put_line(const struct offline_history *h, const struct offline_event *c)
{
    char revision[NUMBER_BYTES];
    char size[NUMBER_BYTES];
    char before[NUMBER_BYTES];
    (void)snprintf(revision, sizeof revision, "%" PRId64, c->id.revision);
    (void)snprintf(size, sizeof size, "%" PRIu64, c->value_bytes);
    (void)snprintf(before, sizeof before, "%" PRId64, c->id.revision - 1);
    put_row(h, &(struct row){revision, c->deleted ? "delete" : "put", c->deleted ? "-" : size,
                             c->id.revision > h->compacted ? before : "-", CAUSES[c->cause],
                             c->user.len > 0 ? c->user : bytes_str("-"), c->key});
}

/* The lines of JSON are only those of changes. */
static void put_cut(const struct offline_history *h)
{
    const bool is_simple = h->format == CLI_SIMPLE;
    cli_printf(is_simple ? h->out : h->err,
               "%s compacted at revision %" PRId64
               ": up to there, only the last put of each remaining key is left\n",
               is_simple ? "--" : "note:", h->compacted);
}

/* Fetches the value of the put `id` into `*space`, and points `*out` to that. */
static int fetch(struct offline_history *h, const struct offline_event *c,
                 struct offline_event_id id, struct buf *space, struct bytes *out)
{
    buf_reset(space);
    const int rc = h->fetch(h->arg, c->key, id, space, h->em);
    *out = buf_bytes(space);
    return rc;
}

static int put_change(struct offline_history *h, const struct entry *e)
{
    const struct offline_event *c = &e->change;
    struct cli_value_change values = {.key = c->key};
    struct bytes before = BYTES_EMPTY;
    struct bytes after = BYTES_EMPTY;
    int rc = 0;
    if (h->values->patch && e->previous.revision != 0) {
        rc = fetch(h, c, e->previous, &h->texts[0], &before);
        values.before = &before;
    }
    if (rc == 0 && h->values->patch && !c->deleted) {
        rc = fetch(h, c, c->id, &h->texts[1], &after);
        values.after = &after;
    }
    if (rc < 0) return rc;
    h->printed++;
    if (h->format == CLI_JSONL) {
        put_json(h, c, &values);
        return 0;
    }
    put_line(h, c);
    /* If the previous value is lost, a diff would show the key as new. */
    const bool is_comparable = values.before != NULL || (values.after != NULL && c->version == 1);
    return is_comparable ? cli_put_value_diff(h->out, &values, h->em) : 0;
}

static int put_changes(struct offline_history *h, bool *owes_cut)
{
    const uint64_t wanted = (uint64_t)h->values->count;
    int rc = 0;
    if (h->format == CLI_SIMPLE)
        put_row(h, &(struct row){"REVISION", "CHANGE", "SIZE", "BEFORE", "CAUSE", bytes_str("USER"),
                                 bytes_str("KEY")});
    for (uint64_t left = offline_sort_count(h->by_revision); left > 0 && rc == 0 && h->out->rc == 0;
         left--) {
        struct bytes record = BYTES_EMPTY;
        rc = offline_sort_next(h->by_revision, &record, h->em);
        if (rc < 0 || (wanted > 0 && left > wanted)) continue;
        const struct entry e = entry_of(record);
        if (*owes_cut && e.change.id.revision > h->compacted) {
            put_cut(h);
            *owes_cut = false;
        }
        rc = put_change(h, &e);
    }
    return rc;
}

static void note_absence(const struct offline_history *h)
{
    const struct bytes key = h->range.key;
    const bool lacks_flag = !h->values->prefix && key.data[key.len - 1] == '/';
    cli_printf(h->err, "note: no change of %s was found%s\n",
               h->values->prefix ? "keys with this prefix" : "this key",
               lacks_flag ? "; for the keys below it, add --prefix" : "");
}

int offline_history_print(struct offline_history *h)
{
    if (h->compacted == 1) h->compacted = 0; /* no change has that revision */
    bool owes_cut = h->compacted > 0;
    int rc = h->by_key != NULL ? select_changes(h) : 0;
    if (rc == 0 && h->by_revision != NULL) rc = put_changes(h, &owes_cut);
    if (rc == 0 && owes_cut) put_cut(h);
    if (rc == 0 && h->by_revision == NULL && h->format == CLI_SIMPLE) note_absence(h);
    return rc;
}
