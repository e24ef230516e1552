/* tail. */
#include "base/err.h"
#include "offline/wal_follow.h"
#include "offline/wal_record.h"
#include "offline/wal_secrets.h"
#include "os/clock.h"
#include "os/disk.h"
#include "os/heap.h"
#include "os/notify.h"
#include "wal.h"

struct tail {
    struct wal_tool *tool;
    struct notify *notify;
    struct arena arena;
    struct buf line;
};

static int on_record(void *arg, const struct wal_view *v)
{
    struct tail *t = arg;
    const char end = wal_line_end(t->tool);
    struct wal_view shown = *v;
    int rc = offline_hide_secrets(&shown, &t->arena);
    if (rc == 0) rc = offline_record_json(&shown, &t->arena, &t->line);
    if (rc < 0) return rc;
    cli_put_bytes(&t->tool->out, buf_bytes(&t->line));
    cli_put_bytes(&t->tool->out, bytes_of(&end, 1));
    buf_reset(&t->line);
    arena_reset(&t->arena);
    return t->tool->out.rc;
}

static int on_wait(void *arg, int timeout_ms)
{
    struct tail *t = arg;
    int rc = cli_out_flush(&t->tool->out);
    return rc < 0 ? rc : notify_wait(t->notify, timeout_ms);
}

static int run(struct tail *t, const struct wal_tail_values *v, const char *dir, bool *torn,
               struct errmsg *em)
{
    const struct wal_opts o = {.disk = os_disk(), .alloc = &os_heap};
    const struct offline_wal_tail job = {.wal = &o,
                                         .clock = &os_clock,
                                         .dir = dir,
                                         .lines = v->lines < 0 ? UINT64_MAX : (uint64_t)v->lines,
                                         .follow = v->follow,
                                         .timeout_ns = v->timeout_ns,
                                         .record = on_record,
                                         .wait = on_wait,
                                         .arg = t};
    /* Before the log is read, so that nothing is missed in between. */
    int rc = notify_open(dir, &t->notify);
    if (rc < 0) return rc;
    rc = offline_wal_tail(&job, torn, em);
    notify_close(t->notify);
    return rc;
}

int wal_tail(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct wal_tool *tool = arg;
    struct tail t = {.tool = tool};
    struct wal_path dir;
    enum wal_format format;
    const char *given;
    bool torn = false;
    int status = wal_format_get(tool, 1u << WAL_SIMPLE | 1u << WAL_JSON, &format, em);
    if (status == CLI_OK) status = wal_one_argument(call, &given, em);
    if (status == CLI_OK) status = wal_dir_of(tool, given, &dir, NULL, em);
    if (status != CLI_OK) return status;
    arena_init(&t.arena, &os_heap, SIZE_MAX / 2);
    buf_init(&t.line, &os_heap, SIZE_MAX / 2);
    int rc = run(&t, call->values, dir.text, &torn, em);
    arena_deinit(&t.arena);
    buf_deinit(&t.line);
    if (torn) cli_put(&tool->err, "the WAL ends inside a record\n");
    if (rc == 0 || rc == E_CLOSED) return CLI_OK;
    wal_words(tool, rc, em);
    return WAL_EXIT_TROUBLE;
}
