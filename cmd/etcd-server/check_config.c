/* Prints what the start's own steps find in the settings. The findings go to standard output, each
 * after a word for its kind, and an error goes to standard error. */
#include "check_config.h"

#include <unistd.h>

#include "base/buf.h"
#include "base/err.h"
#include "config/remarks.h"
#include "confine.h"
#include "convert/convert.h"
#include "discover.h"
#include "member.h"
#include "open_log.h"
#include "os/disk.h"
#include "os/file_util.h"
#include "os/heap.h"
#include "print_line.h"
#include "snap/datadir.h"

enum { EVENT_BYTES_MAX = 64 * 1024 };

static void print_remark(void *arg, enum config_remark_kind kind, const char *text)
{
    print_line(STDOUT_FILENO, kind == CONFIG_IGNORED ? "ignored: " : "differs: ", bytes_str(text));
}

/* Prints the warnings that a start would log, with those fields that are text. */
static void print_event(void *arg, const struct log_event *e)
{
    if (e->level < LOG_WARN) return;
    struct buf line;
    buf_init(&line, &os_heap, EVENT_BYTES_MAX);
    int rc = buf_put_str(&line, e->msg);
    for (size_t i = 0; i < e->field_count && rc == 0; i++) {
        const struct log_field *f = &e->fields[i];
        if (f->kind == LOG_STR) rc = buf_printf(&line, " (%s: %s)", f->name, f->v.str);
    }
    print_line(STDOUT_FILENO, "warning: ", buf_bytes(&line));
    buf_deinit(&line);
}

static const char *describe_data(const struct config *c)
{
    struct datadir dir;
    enum convert_kind kind = CONVERT_OTHER;
    if (is_new_member(c)) return "no member; a start creates a cluster, or joins one";
    if (datadir_init(&dir, c->data_dir, c->wal_dir) == 0)
        (void)convert_kind(os_disk(), dir.db, &kind, NULL);
    return kind == CONVERT_BBOLT ? "a member of upstream etcd; a start converts its store"
                                 : "a member";
}

static int print_summary(const struct config *c)
{
    struct errmsg data;
    errmsg_set(&data, "%s holds %s", c->data_dir, describe_data(c));
    print_line(STDOUT_FILENO, "data: ", bytes_str(data.text));
    return file_printf(
        STDOUT_FILENO,
        "not checked: whether the ports can be bound, and whether names resolve\n"
        "not checked: discovery, and whether the peers accept this member and its "
        "certificates\n"
        "not checked: the contents of the store and the WAL, and the free disk space\n"
        "not checked: the limits and the sandbox of the service that runs the member\n"
        "the settings are valid\n");
}

int check_config(struct config *c, char *const *envp)
{
    const struct log log = {.emit = print_event};
    struct sandbox sandbox;
    struct errmsg em = {""};
    for (size_t i = 0; i < c->warnings.count; i++)
        LOG(&log, LOG_WARN, c->warnings.items[i]);
    config_remarks(c, envp, print_remark, NULL);
    int rc = confine_check(c, &sandbox, &em);
    if (rc == 0) rc = check_log(c, &em);
    if (rc == 0) rc = check_member(c, &log, &em);
    const int printed = rc == 0 ? print_summary(c) : 0;
    if (rc < 0) print_error("etcd-server: the member would not start: ", &em, rc);
    if (printed < 0)
        print_error("etcd-server: cannot print the findings: ", &(struct errmsg){""}, printed);
    sandbox_deinit(&sandbox);
    return rc == 0 && printed == 0 ? 0 : 1;
}
