/* The loaders of a start, run without a key index; see trial.h. */
#include "base/err.h"
#include "storage/trial.h"

enum { ANY_HEARTBEAT_MS = 100, ANY_ELECTION_MS = 1000 }; /* no check depends on them */

int storage_trial_init(struct storage_trial *t, const struct alloc *alloc)
{
    *t = (struct storage_trial){.state.members = NULL};
    const struct storage_load_opts opts = {
        .mvcc = {.alloc = alloc, .index_lock = &storage_unshared, .backend = &t->face},
        .heartbeat_ms = ANY_HEARTBEAT_MS,
        .election_ms = ANY_ELECTION_MS};
    return storage_load_begin(&t->load, &opts, &t->state);
}

void storage_trial_deinit(struct storage_trial *t)
{
    mvcc_free(t->load.mvcc);
    lease_free(t->load.leases);
    storage_load_deinit(&t->load);
    storage_state_deinit(&t->state);
}

/* A row that exceeds a limit of the loaders is a fault of the store too. */
static int verdict(int rc, struct errmsg *em)
{
    if (rc < 0 && em->text[0] == '\0') errmsg_set(em, "%s", err_text(rc));
    return rc == E_TOOBIG ? E_CORRUPT : rc;
}

int storage_trial_row(struct storage_trial *t, enum table table, struct bytes key,
                      struct bytes value, struct errmsg *em)
{
    struct mvcc_load_change change;
    em->text[0] = '\0';
    const int rc = table == TABLE_KEY ? mvcc_load_parse(key, value, &change, em)
                                      : storage_load_row(&t->load, table, key, value, em);
    return verdict(rc, em);
}

bool storage_trial_has_lease(const struct storage_trial *t, int64_t id)
{
    struct lease_info info;
    return lease_find(t->load.leases, id, &info);
}

int storage_trial_end(struct storage_trial *t, const struct backend *face, struct errmsg *em)
{
    em->text[0] = '\0';
    t->face = *face;
    return verdict(storage_load_end(&t->load, em), em);
}
