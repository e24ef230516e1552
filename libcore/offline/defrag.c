/* Defragmentation of a stopped store; see defrag.h. */
#include "offline/defrag.h"

#include <stdio.h>

#include "base/err.h"
#include "offline/db_replace.h"
#include "snap/datadir.h"

int offline_defrag(const struct offline_opts *o, const char *data_dir,
                   struct offline_defrag_how how, struct offline_defrag_result *out,
                   struct errmsg *em)
{
    static const struct offline_scan all = {.row = NULL};
    struct offline__target t;
    struct datadir dir;
    if (datadir_init(&dir, data_dir, NULL) < 0) {
        errmsg_set(em, "the path is too long: %s", data_dir);
        return E_TOOBIG;
    }
    int rc = offline__target_open(o, dir.db, &t, em);
    if (rc == 0 && how.converts && offline_db_info(t.db)->kind != OFFLINE_LMDB) {
        errmsg_set(em, "%s is upstream's store; run `etcd-utl migrate --to-storage lmdb` first",
                   dir.db);
        rc = E_UNSUPPORTED;
    }
    if (rc == 0) rc = offline__target_check(&t, &all, em);
    if (rc == 0) {
        const struct offline__copy c = {
            .db = t.db, .encoding = how.encoding, .converts = how.converts};
        struct offline_defrag_result r = {.before_bytes = offline_db_info(t.db)->file_bytes};
        r.after_bytes = r.before_bytes;
        if (!how.dry_run) rc = offline__target_replace(&t, &c, "defrag", &r.after_bytes, em);
        if (rc == 0) *out = r;
    }
    offline__target_close(&t);
    return rc;
}
