/* Turns the findings of a check into the verdict that a backup, a restore and an installation need
 * (check.h). The first fault becomes their error. If there are only flaws, which prevent no start,
 * the first of those becomes a warning. */
#include "offline/check_int.h"

struct offline_usable {
    struct offline_check job;
    struct offline__check check;
    struct db_check *rows;
    struct errmsg first[OFFLINE_FAULT + 1];
    struct errmsg why; /* the check itself has failed */
};

static void keep_first(void *arg, enum offline_finding kind, const char *part, const char *text)
{
    struct errmsg *first = &((struct offline_usable *)arg)->first[kind];
    if (first->text[0] == '\0') errmsg_set(first, "%s", text);
}

static void init(struct offline_usable *u, const struct offline_opts *o)
{
    *u = (struct offline_usable){.job = {.opts = o, .finding = keep_first, .arg = u},
                                 .check = {.c = &u->job, .checks_version = true}};
}

static int verdict(const struct offline_usable *u, struct errmsg *em)
{
    const struct offline_opts *o = u->job.opts;
    struct errmsg text;
    if (u->check.faults > 0) {
        *em = u->first[OFFLINE_FAULT];
        return E_CORRUPT;
    }
    if (u->check.flaws == 0 || o->warn == NULL) return 0;
    errmsg_set(&text,
               "the data has a fault that does not prevent a start: %s; `etcd-utl check` lists all "
               "such faults",
               u->first[OFFLINE_FLAW].text);
    o->warn(o->warn_arg, text.text);
    return 0;
}

int offline_check_usable_file(const struct offline_opts *o, const char *path, enum offline_use use,
                              struct errmsg *em)
{
    struct offline_usable u;
    init(&u, o);
    u.check.checks_version = use == OFFLINE_TO_START;
    const int rc = offline__check_db(&u.check, path, em);
    return rc < 0 ? rc : verdict(&u, em);
}

int offline_usable_new(struct offline_db *db, struct offline_usable **out, struct errmsg *em)
{
    struct offline_usable *u = *out = alloc_new(offline_db_opts(db)->alloc, sizeof *u);
    if (u == NULL) return E_NOMEM;
    init(u, offline_db_opts(db));
    const int rc = offline__check_rows_new(&u->check, db, &u->rows, &u->why);
    if (rc < 0) *em = u->why;
    return rc;
}

void offline_usable_free(struct offline_usable *u)
{
    if (u == NULL) return;
    offline__check_rows_free(u->rows);
    alloc_free(u->job.opts->alloc, u, sizeof *u);
}

int offline_usable_row(void *usable, enum table t, struct bytes key, struct bytes value)
{
    const struct offline_usable *u = usable;
    return offline__check_rows_put(u->rows, t, key, value);
}

int offline_usable_end(struct offline_usable *u, struct errmsg *em)
{
    const int rc = offline__check_rows_end(u->rows);
    if (rc < 0) *em = u->why;
    return rc < 0 ? rc : verdict(u, em);
}
