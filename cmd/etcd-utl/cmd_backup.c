/* The hidden commands that `etcd-ctl backup` runs, so that etcd-ctl need not load the libraries
 * that stores and compression take. Standard input is a file, not a pipe. */
#include <unistd.h>

#include "backup/manifest.h"
#include "base/err.h"
#include "offline/check.h"
#include "offline/db_status.h"
#include "utl.h"

static const char INPUT[] = "/proc/self/fd/0";

static int describe(struct offline_db *db, struct backup_content *out, struct errmsg *em)
{
    struct offline_status status;
    struct offline_hashkv hash;
    int rc = offline_db_status(db, &status, em);
    if (rc == 0) rc = offline_db_hashkv(db, 0, &hash, em);
    if (rc < 0) return rc;
    const int64_t mark = status.has_bump_mark; /* no client can read or delete it */
    *out = (struct backup_content){.revision = hash.hash_revision,
                                   .compact_revision = hash.compact_revision,
                                   .index = (int64_t)status.consistent_index,
                                   .term = (int64_t)status.term,
                                   .keys = (int64_t)status.total_keys - mark,
                                   .unleased_keys = (int64_t)status.unleased_keys - mark,
                                   .hash = hash.hash};
    return 0;
}

int utl_inspect(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct utl *u = arg;
    struct offline_db *db = NULL;
    struct backup_content content;
    utl_begin(u, call);
    offline_use_source(&u->tool, &(struct offline_source){.wal_dir = bytes_str("")});
    int rc = offline_check_usable_file(&u->tool.opts, INPUT, OFFLINE_TO_KEEP, em);
    if (rc == 0) rc = offline_db_open_as(&u->tool.opts, INPUT, "snapshot", &db, em);
    if (rc == 0) rc = describe(db, &content, em);
    if (rc == 0) rc = backup_content_put(&content, &u->out.buf);
    offline_db_close(db);
    if (rc < 0 && em->text[0] == '\0') errmsg_set(em, "%s", err_text(rc));
    return rc < 0 ? CLI_ERROR : CLI_OK;
}

int utl_compress(void *arg, struct cli_call *call, struct errmsg *em)
{
    const struct utl *u = arg;
    int rc = offline_spool_pack(u->tool.opts.alloc, STDIN_FILENO, STDOUT_FILENO, em);
    return rc < 0 ? CLI_ERROR : CLI_OK;
}
