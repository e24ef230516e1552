/* Runs `diff -u` on two values, and prints its hunks under a header that names the key. */
#include "print/value_diff.h"

#include <errno.h>
#include <spawn.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/err.h"
#include "base/utf8.h"
#include "os/file_util.h"

#define BOLD  "\033[1m"
#define RED   "\033[31m"
#define GREEN "\033[32m"
#define CYAN  "\033[36m"
#define RESET "\033[m"

enum { BEFORE, AFTER, OUTPUT, FILE_COUNT };

bool cli_value_is_binary(struct bytes value)
{
    for (size_t at = 0, len = 0; at < value.len; at += len) {
        uint32_t rune = 0;
        len = utf8_decode(bytes_of(value.data + at, value.len - at), &rune);
        if (len == 0 || rune == 0) return true;
    }
    return false;
}

/* Removes the first line from `text`, and returns it without its newline. */
static struct bytes take_line(struct bytes *text)
{
    if (text->len == 0) return BYTES_EMPTY;
    const uint8_t *end = memchr(text->data, '\n', text->len);
    const struct bytes line = bytes_of(text->data, end ? (size_t)(end - text->data) : text->len);
    const size_t used = line.len + (end != NULL ? 1 : 0);
    *text = bytes_of(text->data + used, text->len - used);
    return line;
}

/* --- running diff ----------------------------------------------------------------------------- */

static int open_in_memory(struct bytes content, int *fd)
{
    *fd = memfd_create("value", MFD_CLOEXEC);
    return *fd < 0 ? err_from_errno(errno) : file_write_at(*fd, 0, content);
}

/* Returns 0 or an errno. The environment is fixed, so that the output is not translated. */
static int start_diff(const int fds[FILE_COUNT], pid_t *pid)
{
    char words[][sizeof "LC_ALL=C" + 1] = {"diff", "-u", "-", "/dev/fd/3", "LC_ALL=C"};
    char *const argv[] = {words[0], words[1], words[2], words[3], NULL};
    char *const variables[] = {words[4], NULL};
    const int sources[] = {fds[BEFORE], fds[OUTPUT], fds[OUTPUT], fds[AFTER]};
    posix_spawn_file_actions_t actions;
    int rc = posix_spawn_file_actions_init(&actions);
    if (rc != 0) return rc;
    for (int i = 0; i < (int)(sizeof sources / sizeof *sources) && rc == 0; i++)
        rc = posix_spawn_file_actions_adddup2(&actions, sources[i], i);
    if (rc == 0) rc = posix_spawnp(pid, argv[0], &actions, NULL, argv, variables);
    (void)posix_spawn_file_actions_destroy(&actions);
    return rc;
}

static int run_diff(const int fds[FILE_COUNT], struct buf *output, struct errmsg *em)
{
    pid_t pid = 0;
    int status = 0;
    const int error = start_diff(fds, &pid);
    if (error != 0) {
        errmsg_set(em, "-p needs the program \"diff\": %s",
                   error == ENOENT ? "not found in $PATH; install diffutils" : strerror(error));
        return E_IO;
    }
    while (waitpid(pid, &status, 0) < 0 && errno == EINTR)
        continue;
    (void)lseek(fds[OUTPUT], 0, SEEK_SET);
    const int rc = file_read_fd(fds[OUTPUT], output, em);
    if (rc < 0) return rc;
    struct bytes said = buf_bytes(output);
    const bool has_diff = said.len > 4 && memcmp(said.data, "--- ", 4) == 0;
    if (has_diff && WIFEXITED(status) && WEXITSTATUS(status) == 1) return 0;
    const struct bytes line = has_diff ? BYTES_EMPTY : take_line(&said);
    errmsg_set(em, "the program \"diff\" has failed%s%.*s", line.len > 0 ? ": " : "", (int)line.len,
               line.len > 0 ? (const char *)line.data : "");
    return E_IO;
}

static int compute(struct bytes before, struct bytes after, struct buf *output, struct errmsg *em)
{
    const struct bytes contents[FILE_COUNT] = {[BEFORE] = before, [AFTER] = after};
    int fds[FILE_COUNT] = {-1, -1, -1};
    int rc = 0;
    for (unsigned i = 0; i < FILE_COUNT && rc == 0; i++)
        rc = open_in_memory(contents[i], &fds[i]);
    if (rc < 0) errmsg_set(em, "cannot pass a value to the program \"diff\": %s", err_text(rc));
    if (rc == 0) rc = run_diff(fds, output, em);
    for (unsigned i = 0; i < FILE_COUNT; i++) {
        if (fds[i] >= 0) (void)close(fds[i]);
    }
    return rc;
}

/* --- printing --------------------------------------------------------------------------------- */

static void put_colour(struct cli_out *o, const char *code)
{
    const char *refusal = getenv("NO_COLOR");
    if (o->is_terminal && (refusal == NULL || refusal[0] == '\0')) cli_put(o, code);
}

static void put_name(struct cli_out *o, const char *mark, struct bytes key, bool exists)
{
    put_colour(o, BOLD);
    cli_put(o, mark);
    cli_put_plain(o, exists ? key : bytes_str("/dev/null"));
    put_colour(o, RESET);
    cli_put(o, "\n");
}

/* Tabs stay, since they indent. */
static void put_text(struct cli_out *o, struct bytes text)
{
    for (const uint8_t *tab; text.len > 0 && (tab = memchr(text.data, '\t', text.len)) != NULL;) {
        const size_t len = (size_t)(tab - text.data);
        cli_put_shown(o, bytes_of(text.data, len));
        cli_put(o, "\t");
        text = bytes_of(tab + 1, text.len - len - 1);
    }
    cli_put_shown(o, text);
}

static void put_hunk_line(struct cli_out *o, struct bytes line)
{
    static const char *const COLOURS[UINT8_MAX + 1] = {['-'] = RED, ['+'] = GREEN, ['@'] = CYAN};
    const char *colour = line.len > 0 ? COLOURS[line.data[0]] : NULL;
    if (colour != NULL) put_colour(o, colour);
    put_text(o, line);
    if (colour != NULL) put_colour(o, RESET);
    cli_put(o, "\n");
}

static void put_size(struct cli_out *o, const struct bytes *value)
{
    if (value == NULL) {
        cli_put(o, "none");
    } else {
        cli_printf(o, "%zu byte%s", value->len, value->len == 1 ? "" : "s");
    }
}

static void put_sizes(struct cli_out *o, const struct cli_value_change *change)
{
    cli_put(o, "Binary value ");
    cli_put_plain(o, change->key);
    cli_put(o, " differs: ");
    put_size(o, change->before);
    cli_put(o, " -> ");
    put_size(o, change->after);
    cli_put(o, "\n");
}

static void put_unified(struct cli_out *o, const struct cli_value_change *change, struct bytes diff)
{
    (void)take_line(&diff);
    (void)take_line(&diff);
    put_name(o, "--- ", change->key, change->before != NULL);
    put_name(o, "+++ ", change->key, change->after != NULL);
    while (diff.len > 0)
        put_hunk_line(o, take_line(&diff));
}

int cli_put_value_diff(struct cli_out *o, const struct cli_value_change *change, struct errmsg *em)
{
    const struct bytes before = change->before != NULL ? *change->before : BYTES_EMPTY;
    const struct bytes after = change->after != NULL ? *change->after : BYTES_EMPTY;
    const bool same_bytes = bytes_eq(before, after);
    if (same_bytes && (change->before == NULL) == (change->after == NULL)) return 0;
    if (cli_value_is_binary(before) || cli_value_is_binary(after)) {
        put_sizes(o, change);
        return 0;
    }
    struct buf diff;
    buf_init(&diff, o->buf.alloc, o->buf.bytes_max);
    const int rc = same_bytes ? 0 : compute(before, after, &diff, em);
    if (rc == 0) put_unified(o, change, buf_bytes(&diff));
    buf_deinit(&diff);
    return rc;
}
