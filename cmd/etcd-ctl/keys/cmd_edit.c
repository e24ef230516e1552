/* edit: opens a value in an editor, and stores the result if the key has not changed.
 *
 * The file may hold work that exists nowhere else, so only success removes it. */
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../child.h"
#include "../input.h"
#include "call.h"
#include "keytext/edit.h"
#include "os/disk.h"
#include "os/file_util.h"
#include "os/heap.h"
#include "os/signal.h"
#include "print/value_diff.h"

#define FILE_STAYS "the file stays at "

enum { OPEN_DIRECTORIES_MAX = 8 };

struct edit {
    struct ctl *ctl;
    struct pb_kv old; /* in the run's arena */
    char directory[PATH_MAX];
    const char *path;
    struct buf file;
};

/* --- signals ---------------------------------------------------------------------------------- */

static volatile sig_atomic_t running_editor;
static struct bytes last_words;

/* A terminal sends Ctrl-C to the editor too, which decides what it means. The editor has to leave
 * the screen before the file's name is printed there. */
static void on_stop(int number)
{
    if (running_editor > 0 && number == SIGINT) return;
    if (running_editor > 0 && kill(running_editor, number) == 0) (void)child_wait(running_editor);
    (void)file_write_fd(STDERR_FILENO, last_words);
    signals_release_stop(on_stop);
    signals_deliver(number);
}

static void catch_signals(const struct edit *e)
{
    last_words =
        ctl_format(e->ctl, "interrupted; " FILE_STAYS "%s\n", ctl_quoted(bytes_str(e->path)).text);
    signals_catch_stop(on_stop);
}

/* --- the file --------------------------------------------------------------------------------- */

static int remove_entry(const char *path, const struct stat *st, int kind, struct FTW *place)
{
    return remove(path);
}

static void remove_directory(const struct edit *e)
{
    if (nftw(e->directory, remove_entry, OPEN_DIRECTORIES_MAX, FTW_DEPTH | FTW_PHYS) == 0) return;
    cli_warn(&e->ctl->err, "cannot remove %s: %s", e->directory, err_text(err_from_errno(errno)));
}

static int write_value(const struct edit *e)
{
    const int fd = open(e->path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, S_IRUSR | S_IWUSR);
    if (fd < 0) return err_from_errno(errno);
    const int rc = file_write_fd(fd, e->old.value);
    return close(fd) < 0 && rc == 0 ? err_from_errno(errno) : rc;
}

static int create_file(struct edit *e, struct errmsg *em)
{
    const char *parent = file_temp_dir("/tmp");
    const struct bytes name = keytext_edit_name(e->old.key);
    (void)snprintf(e->directory, sizeof e->directory, "%s/etcd-edit-XXXXXX", parent);
    int rc = mkdtemp(e->directory) == NULL ? err_from_errno(errno) : 0;
    if (rc == 0) {
        const struct bytes path = ctl_format(e->ctl, "%s/%s", e->directory, cli_text(name));
        e->path = cli_text(path);
        rc = path.len == 0 ? E_NOMEM : write_value(e);
        if (rc < 0) remove_directory(e);
    }
    if (rc == 0) return CLI_OK;
    return cli_fail(em, CLI_ERROR, "cannot write a file in %s: %s; set TMPDIR to another directory",
                    parent, err_text(rc));
}

/* --- the editor ------------------------------------------------------------------------------- */

static const char *chosen_editor(void)
{
    const char *editor = getenv("VISUAL");
    if (editor == NULL || editor[0] == '\0') editor = getenv("EDITOR");
    return editor == NULL || editor[0] == '\0' ? "vi" : editor;
}

/* The variable is a command line, such as "code --wait". The path is an argument of the shell, so
 * that no key becomes code. A single command replaces the shell, so that signals reach it.
 * Otherwise the shell must outlive a Ctrl-C that the editor survives. */
static int run_editor(const struct edit *e, struct errmsg *em)
{
    const char *editor = chosen_editor();
    const char *start = strpbrk(editor, ";&|(=\n") == NULL ? "exec" : "trap : INT;";
    struct bytes words[] = {bytes_str("/bin/sh"), bytes_str("-c"),
                            ctl_format(e->ctl, "%s %s \"$@\"", start, editor), bytes_str("sh"),
                            bytes_str(e->path)};
    const struct cli_words command = {words, sizeof words / sizeof *words};
    const struct child_streams streams = {.in = STDIN_FILENO, .out = -1, .err = -1};
    struct errmsg why;
    pid_t pid = 0;
    if (words[2].len == 0) return cli_fail_rc(em, E_NOMEM);
    const sigset_t mask = signals_mask(SIG_BLOCK, SIGNALS(SIGNALS_STOP));
    const int status = child_start(&command, (char *const[]){NULL}, &streams, &pid, em);
    running_editor = status == CLI_OK ? pid : 0;
    (void)signals_mask(SIG_SETMASK, mask);
    if (status != CLI_OK) return status;
    const int end = child_wait(pid);
    running_editor = 0;
    if (end == 0) return CLI_OK;
    child_describe_end(end, &why);
    return cli_fail(em, CLI_ERROR, "the editor \"%.200s\" failed (%.200s), so nothing was written",
                    editor, why.text);
}

/* --- the key ---------------------------------------------------------------------------------- */

static int read_key(struct edit *e, struct bytes key, struct errmsg *em)
{
    if (key_read(e->ctl, key, 0, &e->old, em) < 0) return CLI_ERROR;
    e->old.value = arena_copy(&e->ctl->arena, e->old.value);
    if (e->old.value.data == NULL) return cli_fail_rc(em, E_NOMEM);
    if (cli_value_is_binary(e->old.value)) {
        errmsg_set(em, "its value is binary, which an editor would damage; use `get --raw` and "
                       "`put`");
        key_blame(em, key);
        return CLI_ERROR;
    }
    if (e->old.mod_revision == 0) CLI_SAY(&e->ctl->err, "key %s is new\n", ctl_quoted(key).text);
    return CLI_OK;
}

/* The connection and the token may have ended during the edit. A read renews them first, since it
 * may be repeated, and the write may not. */
static int store(struct edit *e, struct bytes value, struct errmsg *em)
{
    struct pb_kv now;
    if (key_read(e->ctl, e->old.key, 0, &now, em) < 0) return CLI_ERROR;
    const int status = key_replace(e->ctl, &e->old, value, em);
    if (status != CLI_CONDITION_FALSE) return status;
    errmsg_set(em, "it was %s during the edit, so nothing was written",
               now.mod_revision == 0 && e->old.mod_revision != 0 ? "deleted" : "changed");
    key_blame(em, e->old.key);
    return status;
}

static int take_result(struct edit *e, struct errmsg *em)
{
    struct bytes value = BYTES_EMPTY;
    if (file_read_all(os_disk(), e->path, &e->file, em) < 0) return CLI_ERROR;
    const enum keytext_edit edit = keytext_judge_edit(e->old.value, buf_bytes(&e->file), &value);
    if (edit == KEYTEXT_CHANGED) return store(e, value, em);
    if (edit == KEYTEXT_EMPTIED)
        return cli_fail(em, CLI_ERROR, "the file is empty, so nothing was written");
    CLI_SAY(&e->ctl->err, "nothing has changed\n");
    return CLI_OK;
}

static int edit_file(struct edit *e, struct errmsg *em)
{
    buf_init(&e->file, &os_heap, INPUT_REQUEST_BYTES_MAX);
    catch_signals(e);
    int status = run_editor(e, em);
    if (status == CLI_OK) status = take_result(e, em);
    signals_release_stop(on_stop);
    buf_deinit(&e->file);
    if (status == CLI_OK) {
        remove_directory(e);
    } else {
        errmsg_set(em, "%.512s; " FILE_STAYS "%s", em->text, e->path);
    }
    return status;
}

static int ctl_edit(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct edit e = {.ctl = arg};
    if (call->args.count != 1) return cli_fail(em, CLI_BAD_ARGS, "edit takes one key");
    int status = ctl_connect(e.ctl, call, em);
    if (status == CLI_OK) status = read_key(&e, call->args.items[0], em);
    if (status == CLI_OK) status = create_file(&e, em);
    return status == CLI_OK ? edit_file(&e, em) : status;
}

const struct cli_command ctl_edit_command = {
    .name = "edit",
    .usage = "<key>",
    .brief = "Change a value in an editor",
    .details =
        "Open a key's value in $VISUAL, $EDITOR or vi, and store the file if you have changed "
        "it.\n\n"
        "The key keeps its lease, and an absent key is created. If another client has changed the "
        "key meanwhile, nothing is written, and the exit code is 9. An emptied file and an editor "
        "that fails write nothing either. After any failure the file stays, and the error names "
        "it.\n\n"
        "A final newline that the editor adds to a value without one is not stored. A binary value "
        "is refused.\n\n"
        "Examples:\n"
        "  etcd-ctl edit /app/config.yaml\n"
        "  VISUAL=nano etcd-ctl edit /app/port",
    .group = CTL_GROUP_KV,
    .exact = true,
    .complete = key_complete,
    .run = ctl_edit,
};
