/* Which files export --dir writes and removes; see export_dir.h. */
#include "export_dir.h"

#include <limits.h>

#include "export_strays.h"
#include "os/heap.h"
#include "plan/plan.h"

/* The pass that checks all names. */
struct check {
    struct export_dir *d;
    struct export_strays strays; /* with --sync */
    /* The last name that was checked. is_key[n]: its first n bytes are a key too. */
    uint8_t last[PATH_MAX];
    size_t last_len;
    bool is_key[PATH_MAX];
};

/* The pass that writes. */
struct writing {
    struct export_dir *d;
    struct errmsg error; /* of a file, which need not be that of the present key */
};

void export_dir_init(struct export_dir *d, struct export_job *job)
{
    const struct export_values *v = job->v;
    *d = (struct export_dir){.job = job,
                             .tree = {.path = cli_text(v->dir), .warnings = &job->ctl->err}};
    export_list_init(&d->list, job->keys.prefix);
    if (v->sync || v->follow || job->command.count > 0) d->tree.list = &d->list;
}

void export_dir_deinit(struct export_dir *d)
{
    export_tree_close(&d->tree);
}

/* Returns 1 if `name` gets a file, 0 if it is skipped, or E_INVAL. */
static int check_name(struct export_dir *d, struct bytes name, struct errmsg *em)
{
    const bool skips = d->job->v->filter.skips_invalid;
    if (keytext_check_path(name, skips ? NULL : em) == 0) return 1;
    if (!skips) errmsg_advise(em, E_INVAL, "--skip-invalid skips such keys");
    return skips ? 0 : E_INVAL;
}

/* --- all keys --------------------------------------------------------------------------------- */

/* In key order a.txt comes between a and a/b, but all that lies between them begins with a. */
static int check_parents(struct check *c, struct bytes name, struct errmsg *em)
{
    size_t common = 0;
    while (common < c->last_len && common < name.len && c->last[common] == name.data[common])
        common++;
    if (common < name.len && name.data[common] == '/' && c->is_key[common])
        return CLI_INVALID(
            em,
            "\"%.*s\" is a key too, and cannot be both a file and a directory; delete one of "
            "the keys, or skip both with --exclude",
            (int)common, (const char *)name.data);
    memset(c->is_key + common + 1, 0, name.len - common);
    c->is_key[name.len] = true;
    memcpy(c->last, name.data, name.len);
    c->last_len = name.len;
    return 0;
}

static int check_key(void *arg, struct bytes name, struct bytes value, struct errmsg *em)
{
    struct check *c = arg;
    struct export_dir *d = c->d;
    int rc = check_name(d, name, em);
    if (rc <= 0) return rc;
    struct export_entry *entry = map_bytes_get(&d->list.entries, name);
    if (entry != NULL) entry->seen = true;
    (void)map_bytes_remove(&c->strays.names, name);
    d->key_count++;
    rc = check_parents(c, name, em);
    return rc < 0 ? rc : export_tree_check(&d->tree, name, d->job->v->sync, em);
}

/* A directory without a list may be a fresh clone, with the files of deleted keys. In one with a
 * list, a new file must not stop the updates of a running service. Returns an exit code. */
static int judge_strays(const struct check *c, struct errmsg *em)
{
    struct errmsg text;
    if (c->strays.names.count == 0) return CLI_OK;
    export_strays_describe(&c->strays, c->d->tree.path, &text);
    if (!c->d->list.was_found)
        return cli_fail(em, CLI_CONDITION_FALSE, "nothing was changed: %s", text.text);
    if (strcmp(text.text, c->d->strays_warned.text) != 0)
        cli_warn(&c->d->job->ctl->err, "%s", text.text);
    c->d->strays_warned = text;
    return CLI_OK;
}

static int check_all(struct export_dir *d, struct errmsg *em)
{
    const struct export_values *v = d->job->v;
    struct check c = {.d = d};
    export_strays_init(&c.strays);
    const int rc = v->sync ? export_strays_find(&c.strays, d->tree.path, &d->list, &v->filter, em)
                           : 0;
    int status = rc < 0 ? CLI_ERROR : export_pass(d->job, em, check_key, &c);
    if (status == CLI_OK) status = judge_strays(&c, em);
    export_strays_deinit(&c.strays);
    return status;
}

static int write_key(void *arg, struct bytes name, struct bytes value, struct errmsg *em)
{
    struct writing *w = arg;
    int rc = check_name(w->d, name, em);
    return rc <= 0 ? rc : export_tree_put(&w->d->tree, name, value, &w->error);
}

static int plan_removal(struct plan *p, struct bytes name, struct buf *extra)
{
    struct plan_step s = {.stored = &(struct pb_kv){.key = name}};
    int rc = plan_decide(p, &s);
    if (rc < 0 || s.action != PLAN_DO_DELETE) return rc;
    rc = buf_put_bytes(extra, name);
    return rc < 0 ? rc : buf_put_u8(extra, 0);
}

/* Appends the files to remove, each followed by NUL. Returns an exit code. */
static int plan_removals(const struct export_dir *d, struct buf *extra, struct errmsg *em)
{
    const struct export_values *v = d->job->v;
    const struct plan_rules rules = {.command = PLAN_EXPORT,
                                     .filter = v->filter,
                                     .deletes = v->sync,
                                     .allow_all = true, /* the plan gets names, not keys */
                                     .allow_empty = v->allow_empty};
    struct plan p;
    struct bytes name;
    void *entry = NULL;
    int rc = 0;
    plan_init(&p, &rules, &os_heap, 0);
    p.source_count = d->key_count;
    for (size_t at = 0; rc == 0 && map_bytes_next(&d->list.entries, &at, &name, &entry);) {
        if (!((const struct export_entry *)entry)->seen && !keytext_is_directory(name))
            rc = plan_removal(&p, name, extra);
    }
    const enum plan_refusal refusal = plan_check(&p);
    plan_deinit(&p);
    if (rc < 0) return cli_fail_rc(em, rc);
    if (refusal != PLAN_ACCEPTED)
        return cli_fail(em, CLI_NOT_FOUND,
                        "the prefix has no keys; to delete all their files, add --allow-empty");
    if (d->key_count > 0 || v->allow_empty || v->follow) return CLI_OK;
    return ctl_fail_if_strict(d->job->ctl, CLI_NOT_FOUND, "key not found", em);
}

/* Removes first, since a file may have to make way for a directory. */
static int change_files(struct export_dir *d, struct bytes extra, struct errmsg *em)
{
    struct writing w = {.d = d};
    d->is_whole = false;
    int rc = export_tree_open(&d->tree, true, em);
    for (size_t at = 0; rc == 0 && at < extra.len;) {
        const struct bytes name = bytes_str((const char *)extra.data + at);
        rc = export_tree_remove(&d->tree, name, em);
        at += name.len + 1;
    }
    d->job->keys.keys_only = false;
    int status = rc < 0 ? cli_explain(rc, em) : export_pass(d->job, em, write_key, &w);
    if (w.error.text[0] != '\0') *em = w.error;
    if (status == CLI_OK) status = cli_explain(export_tree_flush(&d->tree, em), em);
    d->is_whole = status == CLI_OK;
    d->kept_count = d->is_whole && d->job->v->sync ? d->list.file_count - d->key_count : 0;
    return status;
}

int export_dir_compare(struct export_dir *d, struct errmsg *em)
{
    struct buf extra;
    struct cli_bar bar = cli_bar_for(&d->job->ctl->err);
    /* The directory may have been replaced, or an error may have kept the list unwritten. */
    export_tree_close(&d->tree);
    d->key_count = 0;
    d->job->keys.keys_only = true;
    d->job->keys.bar = &bar;
    buf_init(&extra, &os_heap, EXPORT_LIST_BYTES_MAX);
    int status = cli_explain(export_tree_open(&d->tree, false, em), em);
    if (status != CLI_OK) d->is_whole = false;
    if (status == CLI_OK) status = check_all(d, em);
    if (status == CLI_OK) status = plan_removals(d, &extra, em);
    if (status == CLI_OK) status = change_files(d, buf_bytes(&extra), em);
    d->job->keys.bar = NULL;
    buf_deinit(&extra);
    return status;
}

/* --- the keys that have changed --------------------------------------------------------------- */

static bool has_put_above(const struct map_bytes *changes, struct bytes name)
{
    for (size_t len = 1; len < name.len; len++) {
        if (name.data[len] != '/') continue;
        const struct export_change *above = map_bytes_get(changes, bytes_of(name.data, len));
        if (above != NULL && !above->deleted) return true;
    }
    return false;
}

static bool removes(const struct export_dir *d, struct bytes name, const struct export_change *c)
{
    return c->deleted && d->job->v->sync && keytext_check_path(name, NULL) == 0 &&
           map_bytes_get(&d->list.entries, name) != NULL;
}

/* Returns whether every change has a free place, and a key is sure to remain. */
static bool are_simple(struct export_dir *d, const struct map_bytes *changes)
{
    struct errmsg ignored = {""};
    struct bytes name;
    void *item = NULL;
    size_t removals = 0;
    for (size_t at = 0; map_bytes_next(changes, &at, &name, &item);) {
        const struct export_change *change = item;
        const int rc = change->deleted ? 0 : check_name(d, name, &ignored);
        if (rc < 0 || (rc > 0 && (has_put_above(changes, name) ||
                                  export_tree_check(&d->tree, name, false, &ignored) < 0)))
            return false;
        removals += removes(d, name, change);
    }
    return removals == 0 || removals + d->kept_count < d->list.file_count;
}

bool export_dir_apply(struct export_dir *d, const struct map_bytes *changes)
{
    struct errmsg ignored = {""};
    struct bytes name;
    void *item = NULL;
    int rc = 0;
    if (!export_tree_in_place(&d->tree) || !are_simple(d, changes)) return false;
    for (size_t at = 0; rc >= 0 && map_bytes_next(changes, &at, &name, &item);) {
        const struct export_change *change = item;
        if (removes(d, name, change)) {
            rc = export_tree_remove(&d->tree, name, &ignored);
        } else if (!change->deleted && check_name(d, name, &ignored) > 0) {
            rc = export_tree_put(&d->tree, name, change->value, &ignored);
        }
    }
    d->is_whole = rc == 0 && export_tree_flush(&d->tree, &ignored) == 0;
    return d->is_whole;
}
