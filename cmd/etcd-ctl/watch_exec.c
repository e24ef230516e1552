/* The program that is run for each event of a watch. */
#include <stdio.h>
#include <unistd.h>

#include "base/err.h"
#include "child.h"
#include "watch.h"

enum {
    TEXT_BYTES_MAX = 128,
    VARIABLE_BYTES_MAX = 128 * 1024 /* Linux's MAX_ARG_STRLEN, with the name and the NUL */
};

/* Returns NAME=value, or only the name, which unsets it, if no program could be started with it. */
static char *variable(struct arena *arena, const char *name, struct bytes value, bool quoted)
{
    struct cli_out text;
    struct alloc alloc = arena_alloc(arena);
    cli_out_init(&text, &alloc, -1);
    cli_put(&text, name);
    cli_put(&text, "=");
    if (quoted) {
        cli_put_quoted(&text, value);
    } else {
        cli_put_bytes(&text, value);
    }
    if (text.rc < 0 || buf_put_u8(&text.buf, 0) < 0) return NULL;
    return text.buf.len <= VARIABLE_BYTES_MAX ? (char *)text.buf.data : (char *)(uintptr_t)name;
}

/* Returns NAME=value, or only the name, which unsets it, if the value contains NUL. */
static char *raw_variable(struct arena *arena, const char *name, ProtobufCBinaryData value)
{
    if (value.len == 0 || memchr(value.data, 0, value.len) == NULL)
        return variable(arena, name, bytes_of(value.data, value.len), false);
    return (char *)(uintptr_t)name;
}

static void warn_if_unset(struct ctl *ctl, const char *text, int64_t revision, const char *advice)
{
    if (text == NULL || strchr(text, '=') != NULL) return;
    cli_warn(&ctl->err, "%s is too large for the environment at revision %lld, and is unset%s",
             text, (long long)revision, advice);
}

/* Starts the command with the event in its environment. Returns an exit code. */
static int start(struct ctl *ctl, const struct cli_words *command, const Mvccpb__Event *e,
                 pid_t *pid, struct errmsg *em)
{
    const Mvccpb__KeyValue *kv = e->kv;
    int fd = child_open_data(bytes_of(kv->value.data, kv->value.len));
    if (fd < 0) return cli_fail(em, CLI_ERROR, "cannot store the value: %s", err_text(fd));
    char file[TEXT_BYTES_MAX];
    bool deletion = e->type == MVCCPB__EVENT__EVENT_TYPE__DELETE;
    char number[TEXT_BYTES_MAX];
    struct arena arena;
    arena_init(&arena, ctl->arena.alloc, SIZE_MAX / 2);
    snprintf(number, sizeof number, "%lld", (long long)kv->mod_revision);
    snprintf(file, sizeof file, "/dev/fd/%d", fd);
    char *key = variable(&arena, "ETCD_WATCH_KEY", bytes_of(kv->key.data, kv->key.len), true);
    char *value =
        variable(&arena, "ETCD_WATCH_VALUE", bytes_of(kv->value.data, kv->value.len), true);
    warn_if_unset(ctl, key, kv->mod_revision, "");
    warn_if_unset(ctl, value, kv->mod_revision, "; read $ETCD_WATCH_VALUE_FILE");
    char *const own[] = {
        variable(&arena, "ETCD_WATCH_REVISION", bytes_str(number), false),
        variable(&arena, "ETCD_WATCH_EVENT_TYPE", bytes_str(deletion ? "DELETE" : "PUT"), true),
        key,
        value,
        variable(&arena, "ETCD_WATCH_VALUE_FILE", bytes_str(file), false),
        variable(&arena, "ETCD_WATCH_MOD_REVISION", bytes_str(number), false),
        raw_variable(&arena, "ETCD_WATCH_KEY_RAW", kv->key),
        raw_variable(&arena, "ETCD_WATCH_VALUE_RAW", kv->value),
        NULL};
    bool complete = true;
    for (size_t i = 0; i + 1 < sizeof own / sizeof *own; i++)
        complete = complete && own[i] != NULL;
    int status = complete ? child_start(command, own, NULL, pid, em) : cli_fail_rc(em, E_NOMEM);
    arena_deinit(&arena);
    (void)close(fd);
    return status;
}

static int complain(struct ctl *ctl, const struct cli_words *command, const struct errmsg *why)
{
    struct cli_out *to = &ctl->err;
    errmsg_set(&ctl->cause, "the command failed: %.512s", why->text);
    cli_put(to, "command [");
    for (size_t i = 0; i < command->count; i++) {
        cli_put(to, i == 0 ? "" : " ");
        cli_put_quoted(to, command->items[i]);
    }
    cli_printf(to, "] error (%s)\n", why->text);
    return CLI_ERROR;
}

int watch_run(struct ctl *ctl, const struct cli_words *command, const Mvccpb__Event *event)
{
    struct errmsg why = {""};
    pid_t pid = 0;
    if (start(ctl, command, event, &pid, &why) == CLI_OK) {
        int status = child_wait(pid);
        if (status == 0) return CLI_OK;
        child_describe_end(status, &why);
    }
    return complain(ctl, command, &why);
}
