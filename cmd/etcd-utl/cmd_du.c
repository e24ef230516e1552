/* du: the size of keys and of their history, by prefix. */
#include "base/err.h"
#include "offline/db_keys.h"
#include "offline/dir/current.h"
#include "utl.h"

const struct cli_flag utl_du_rows[UTL_DU_ROWS] = {
    OFFLINE_DU_ROWS, OFFLINE_DATA_DIR_ROW(offsetof(struct utl_du_values, source)),
    OFFLINE_SOURCE_ROWS(offsetof(struct utl_du_values, source))};

static int measure(struct utl *u, struct bytes file, struct offline_du *du, struct errmsg *em)
{
    struct offline_db *db = NULL;
    int rc = offline_tool_open(&u->tool, file, &db, em);
    if (rc == 0) rc = offline_keys_rows(db, du->prefix, offline_du_add, du, em);
    if (db != NULL) rc = offline_db_outcome(db, rc, em);
    offline_db_close(db);
    utl_progress_end(u);
    if (rc == 0) rc = offline_du_print(du, &u->out);
    if (rc < 0 && em->text[0] == '\0') errmsg_set(em, "%s", err_text(rc));
    return rc < 0 ? CLI_ERROR : CLI_OK;
}

int utl_du(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct utl *u = arg;
    const struct utl_du_values *v = call->values;
    struct offline_du du = {
        .opts = &u->tool.opts, .values = &v->du, .with_history = true, .em = em};
    offline_use_data_dir(&u->tool, call, &v->source);
    if (call->args.count < 1 || call->args.count > 2)
        return cli_fail(em, CLI_BAD_ARGS, "du needs a file and an optional prefix");
    if (call->args.count == 2) du.prefix = call->args.items[1];
    utl_begin(u, call);
    offline_use_source(&u->tool, &v->source);
    int status = offline_format(&u->tool, ~0U, &du.format, em);
    if (status == CLI_OK) status = offline_du_init(&du);
    if (status == CLI_OK) status = measure(u, call->args.items[0], &du, em);
    offline_du_deinit(&du);
    return status;
}
