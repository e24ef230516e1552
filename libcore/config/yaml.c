/* Builds a tree from libyaml's events.
 *
 * libyaml's own loader has no limits and cannot tell `!!str null` from `null`. Here an alias is a
 * shallow copy of its node, and each node knows its expanded size, so that a file of nested
 * aliases is refused before anything is expanded. */
#include "config/yaml_int.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <yaml.h>

#include "base/buf.h"
#include "base/err.h"

enum { ANCHORS_MAX = 1024, READ_STEP_BYTES = 16 * 1024 };

struct anchor {
    const char *name;
    const struct node *node;
};

struct builder {
    struct yaml_file *file;
    struct arena *arena;
    struct errmsg *em;
    struct node documents;
    struct node *open[YAML_DEPTH_MAX]; /* lists and maps that have not ended */
    size_t depth;
    struct anchor anchors[ANCHORS_MAX];
    size_t anchor_count;
    size_t nodes, bytes; /* so far, aliases expanded */
};

static int fail(const struct builder *b, size_t line, const char *cause)
{
    errmsg_set(b->em, "%s:%zu: %s", b->file->path, line, cause);
    return E_CONFIG;
}

static int fail_limit(const struct builder *b, size_t line, int limit, const char *of)
{
    errmsg_set(b->em, "%s:%zu: over the limit of %d %s", b->file->path, line, limit, of);
    return E_CONFIG;
}

bool config__yaml_null(const struct node *n)
{
    static const char *const NULLS[] = {"", "~", "null", "Null", "NULL"};
    for (size_t i = 0; n->plain && i < sizeof NULLS / sizeof *NULLS; i++) {
        if (strcmp(n->text, NULLS[i]) == 0) return true;
    }
    return false;
}

/* --- maps ------------------------------------------------------------------------------------- */

static int add_entry(struct buf *entries, struct node_entry e, bool merged)
{
    e.order = entries->len / sizeof e;
    e.merged = merged;
    return buf_put(entries, &e, sizeof e);
}

/* Adds the entries of the map `from`, or of each map of that list. Of a list the first map wins,
 * so the list's entries get descending positions. */
static int merge(const struct builder *b, const struct node *from, struct buf *entries)
{
    bool many = from->kind == NODE_LIST;
    size_t start = entries->len / sizeof(struct node_entry);
    int rc = 0;
    for (const struct node *m = many ? from->first : from; m != NULL; m = many ? m->next : NULL) {
        if (m->kind != NODE_MAP) return fail(b, m->line, "\"<<\" needs a map or a list of maps");
        for (size_t i = 0; i < m->entry_count && rc == 0; i++)
            rc = add_entry(entries, m->entries[i], true);
    }
    struct node_entry *all = (struct node_entry *)(void *)entries->data;
    size_t end = entries->len / sizeof *all;
    for (size_t i = start; i < end; i++)
        all[i].order = start + (end - 1 - i);
    return rc;
}

static int collect(const struct builder *b, const struct node *map, struct buf *entries)
{
    int rc = 0;
    for (const struct node *key = map->first; key != NULL && rc == 0; key = key->next->next) {
        if (key->kind != NODE_SCALAR)
            return fail(b, key->line,
                        "a key must be text, not a list or map; is a {{template}} unfilled?");
        if (key->plain && strcmp(key->text, "<<") == 0) {
            rc = merge(b, key->next, entries);
        } else {
            rc = add_entry(entries, (struct node_entry){.key = key, .value = key->next}, false);
        }
    }
    return rc;
}

static int by_key(const void *a, const void *b)
{
    const struct node_entry *x = a;
    const struct node_entry *y = b;
    int order = strcmp(x->key->text, y->key->text);
    return order != 0 ? order : (x->order > y->order) - (x->order < y->order);
}

/* Keeps the last entry of each key. As in upstream, a merge overrides keys that precede it. */
static int keep_last(struct builder *b, struct node *map, struct node_entry *all, size_t count)
{
    qsort(all, count, sizeof *all, by_key);
    map->entries = arena_new(b->arena, count * sizeof *all);
    if (map->entries == NULL) return E_NOMEM;
    for (size_t i = 0; i < count; i++) {
        if (i + 1 == count || strcmp(all[i].key->text, all[i + 1].key->text) != 0) {
            map->entries[map->entry_count++] = all[i];
        } else {
            all[i + 1].hidden_line = all[i].merged ? all[i].hidden_line : all[i].key->line;
        }
    }
    return 0;
}

static int index_map(struct builder *b, struct node *map)
{
    struct buf entries;
    buf_init(&entries, b->arena->alloc, YAML_NODES_MAX * sizeof(struct node_entry));
    int rc = collect(b, map, &entries);
    size_t count = entries.len / sizeof(struct node_entry);
    if (rc == 0 && count > 0) rc = keep_last(b, map, (void *)entries.data, count);
    buf_deinit(&entries);
    return rc;
}

/* --- events ----------------------------------------------------------------------------------- */

/* Counts `n` against the limits. */
static int charge(struct builder *b, const struct node *n)
{
    b->nodes += n->expanded_nodes;
    b->bytes += n->expanded_bytes;
    if (b->nodes > YAML_NODES_MAX)
        return fail_limit(b, n->line, YAML_NODES_MAX, "keys and values, with aliases expanded");
    if (b->bytes > YAML_FILE_BYTES_MAX)
        return fail_limit(b, n->line, YAML_FILE_BYTES_MAX, "bytes, with aliases expanded");
    return 0;
}

/* Appends the complete node `n` to its parent. */
static void attach(struct builder *b, struct node *n)
{
    struct node *parent = b->depth > 0 ? b->open[b->depth - 1] : &b->documents;
    *(parent->last == NULL ? &parent->first : &parent->last->next) = n;
    parent->last = n;
    parent->expanded_nodes += n->expanded_nodes;
    parent->expanded_bytes += n->expanded_bytes;
}

static int add_anchor(struct builder *b, const yaml_char_t *name, const struct node *n)
{
    if (name == NULL) return 0;
    if (b->anchor_count == ANCHORS_MAX) return fail_limit(b, n->line, ANCHORS_MAX, "anchors");
    struct bytes copy = arena_copy(b->arena, bytes_str((const char *)name));
    if (copy.data == NULL) return E_NOMEM;
    b->anchors[b->anchor_count++] = (struct anchor){(const char *)copy.data, n};
    return 0;
}

static int on_alias(struct builder *b, const char *name, struct node *n)
{
    size_t line = n->line;
    size_t at = b->anchor_count;
    while (at > 0 && strcmp(b->anchors[at - 1].name, name) != 0)
        at--;
    if (at == 0) {
        errmsg_set(b->em,
                   "%s:%zu: the alias *%s has no anchor &%s before it; if it is text, quote it",
                   b->file->path, line, name, name);
        return E_CONFIG;
    }
    const struct node *target = b->anchors[at - 1].node;
    for (size_t i = 0; i < b->depth; i++) {
        if (b->open[i] == target) return fail(b, line, "an alias is inside its own anchor");
    }
    *n = *target;
    n->line = line;
    n->next = NULL;
    int rc = charge(b, n);
    if (rc == 0) attach(b, n);
    return rc;
}

static int on_scalar(struct builder *b, const yaml_event_t *e, struct node *n)
{
    const char *tag = (const char *)e->data.scalar.tag;
    struct bytes text = arena_copy(b->arena, bytes_of(e->data.scalar.value, e->data.scalar.length));
    if (text.data == NULL) return E_NOMEM;
    n->text = (const char *)text.data;
    n->expanded_bytes = text.len;
    n->plain = tag == NULL ? e->data.scalar.style == YAML_PLAIN_SCALAR_STYLE
                           : strcmp(tag, YAML_STR_TAG) != 0;
    if (strlen(n->text) != text.len) return fail(b, n->line, "a value contains a NUL byte");
    int rc = charge(b, n);
    if (rc == 0) rc = add_anchor(b, e->data.scalar.anchor, n);
    if (rc == 0) attach(b, n);
    return rc;
}

static int on_open(struct builder *b, enum node_kind kind, const yaml_char_t *anchor,
                   struct node *n)
{
    if (b->depth == YAML_DEPTH_MAX) return fail_limit(b, n->line, YAML_DEPTH_MAX, "nested levels");
    n->kind = kind;
    b->open[b->depth++] = n;
    int rc = charge(b, n);
    return rc < 0 ? rc : add_anchor(b, anchor, n);
}

static int on_close(struct builder *b)
{
    struct node *n = b->open[--b->depth];
    int rc = n->kind == NODE_MAP ? index_map(b, n) : 0;
    if (rc == 0) attach(b, n);
    return rc;
}

static int on_event(struct builder *b, const yaml_event_t *e)
{
    yaml_event_type_t type = e->type;
    if (type == YAML_MAPPING_END_EVENT || type == YAML_SEQUENCE_END_EVENT) return on_close(b);
    struct node *n = arena_new(b->arena, sizeof *n);
    if (n == NULL) return E_NOMEM;
    *n = (struct node){.line = e->start_mark.line + 1, .text = "", .expanded_nodes = 1};
    if (type == YAML_SCALAR_EVENT) return on_scalar(b, e, n);
    if (type == YAML_ALIAS_EVENT) return on_alias(b, (const char *)e->data.alias.anchor, n);
    if (type == YAML_MAPPING_START_EVENT)
        return on_open(b, NODE_MAP, e->data.mapping_start.anchor, n);
    if (type == YAML_SEQUENCE_START_EVENT)
        return on_open(b, NODE_LIST, e->data.sequence_start.anchor, n);
    return 0;
}

static int syntax_error(const struct builder *b, const yaml_parser_t *p, struct bytes text)
{
    if (p->problem == NULL) return E_NOMEM;
    size_t line = p->problem_mark.line + 1;
    const char *advice = "";
    if (p->error == YAML_READER_ERROR) {
        for (size_t i = 0; i < p->problem_offset && i < text.len; i++)
            line += text.data[i] == '\n' ? 1 : 0;
        advice = "; save the file as UTF-8 text";
    } else if (strstr(p->problem, "cannot start any token") != NULL) {
        advice = "; indent with spaces, not tabs, and quote values that begin with a symbol";
    } else if (p->context != NULL && strstr(p->context, "alias") != NULL) {
        advice = "; quote a value that begins with *";
    }
    errmsg_set(b->em, "%s:%zu: %s%s", b->file->path, line, p->problem, advice);
    return E_CONFIG;
}

static int build(struct builder *b, yaml_parser_t *parser, struct bytes text)
{
    bool first_done = false;
    for (;;) {
        yaml_event_t event;
        if (!yaml_parser_parse(parser, &event)) {
            if (!first_done) return syntax_error(b, parser, text);
            b->file->broken_line = parser->problem_mark.line + 1;
            return 0;
        }
        yaml_event_type_t type = event.type;
        size_t line = event.start_mark.line + 1;
        int rc = on_event(b, &event);
        yaml_event_delete(&event);
        if (rc == E_CONFIG && first_done) {
            /* Upstream does not parse beyond the first document. */
            errmsg_set(b->em, "%s", "");
            b->file->broken_line = line;
            return 0;
        }
        if (rc < 0 || type == YAML_STREAM_END_EVENT) return rc;
        first_done |= type == YAML_DOCUMENT_END_EVENT;
    }
}

/* --- the file --------------------------------------------------------------------------------- */

static int read_text(const char *path, struct buf *text, struct errmsg *em)
{
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        errmsg_set(em, "open %s: %s", path, err_text(err_from_errno(errno)));
        return E_CONFIG;
    }
    int rc = buf_reserve(text, 1); /* libyaml takes no NULL input */
    while (rc == 0 && !feof(file)) {
        uint8_t piece[READ_STEP_BYTES];
        size_t got = fread(piece, 1, sizeof piece, file);
        rc = ferror(file) ? err_from_errno(errno) : buf_put(text, piece, got);
    }
    (void)fclose(file);
    if (rc == 0 || rc == E_NOMEM) return rc;
    if (rc == E_TOOBIG) {
        errmsg_set(em, "%s is larger than %d MiB, the limit for a settings file", path,
                   YAML_FILE_BYTES_MAX >> 20);
    } else {
        errmsg_set(em, "read %s: %s", path, err_text(rc));
    }
    return E_CONFIG;
}

int config__yaml_read(const char *path, struct arena *arena, struct yaml_file *out,
                      struct errmsg *em)
{
    struct buf text;
    yaml_parser_t parser;
    struct builder *b = arena_zero(arena, sizeof *b);
    if (b == NULL || !yaml_parser_initialize(&parser)) return E_NOMEM;
    *out = (struct yaml_file){.path = path};
    b->file = out;
    b->arena = arena;
    b->em = em;
    buf_init(&text, arena->alloc, YAML_FILE_BYTES_MAX);
    int rc = read_text(path, &text, em);
    if (rc == 0) {
        yaml_parser_set_input_string(&parser, text.data, text.len);
        rc = build(b, &parser, buf_bytes(&text));
    }
    out->documents = b->documents.first;
    yaml_parser_delete(&parser);
    buf_deinit(&text);
    return rc;
}
