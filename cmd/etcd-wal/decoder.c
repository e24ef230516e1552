/* The program that is asked what the data of an entry means: a line of hexadecimal digits to its standard input, a line
 * back. What it says on its standard error is kept in a file without a name and shown at the end. */
#include <errno.h>
#include <fcntl.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/err.h"
#include "base/text.h"
#include "os/file_util.h"
#include "os/heap.h"
#include "wal.h"

extern char **environ;

enum { WORDS_MAX = 64, PIECE_BYTES = 4096 };

struct wal_decoder {
    struct wal_tool *tool;
    pid_t pid;
    FILE *said;
    int to;
    int from;
    struct buf in; /* read, but not yet asked for */
};

/* Splits at single blanks, as Go's strings.Split does. The words live in the tool's arena. */
static char **split(struct wal_tool *tool, const char *command)
{
    char **argv = arena_zero(&tool->arena, (WORDS_MAX + 1) * sizeof *argv);
    struct bytes copy = arena_copy(&tool->arena, bytes_str(command));
    if (argv == NULL || copy.data == NULL) return NULL;
    char *at = (char *)(uintptr_t)copy.data;
    for (size_t n = 0; n < WORDS_MAX; n++) {
        argv[n] = at;
        char *blank = strchr(at, ' ');
        if (blank == NULL) return argv;
        *blank = '\0';
        at = blank + 1;
    }
    return NULL;
}

static int start(struct wal_decoder *d, char **argv, int in, int out)
{
    posix_spawn_file_actions_t a;
    int rc = posix_spawn_file_actions_init(&a);
    if (rc != 0) return rc;
    rc = posix_spawn_file_actions_adddup2(&a, in, STDIN_FILENO);
    if (rc == 0) rc = posix_spawn_file_actions_adddup2(&a, out, STDOUT_FILENO);
    if (rc == 0) rc = posix_spawn_file_actions_adddup2(&a, fileno(d->said), STDERR_FILENO);
    if (rc == 0) rc = posix_spawnp(&d->pid, argv[0], &a, NULL, argv, environ);
    (void)posix_spawn_file_actions_destroy(&a);
    return rc;
}

/* Pipes and process; what is open stays in `d`. An errno. */
static int start_piped(struct wal_decoder *d, char **argv)
{
    int in[2];
    int out[2];
    d->said = tmpfile();
    if (d->said == NULL) return errno;
    if (pipe2(in, O_CLOEXEC) < 0) return errno;
    d->to = in[1];
    if (pipe2(out, O_CLOEXEC) < 0) {
        int error = errno;
        (void)close(in[0]);
        return error;
    }
    d->from = out[0];
    int error = start(d, argv, in[0], out[1]);
    (void)close(in[0]);
    (void)close(out[1]);
    return error;
}

int wal_decoder_open(struct wal_tool *tool, const char *command, struct wal_decoder **out,
                     struct errmsg *em)
{
    struct wal_decoder *d = arena_zero(&tool->arena, sizeof *d);
    char **argv = split(tool, command);
    if (d == NULL || argv == NULL) return cli_fail(em, CLI_ERROR, "%s", err_text(E_NOMEM));
    *d = (struct wal_decoder){.tool = tool, .to = -1, .from = -1};
    buf_init(&d->in, &os_heap, SIZE_MAX / 2);
    int error = start_piped(d, argv);
    if (error != 0) {
        (void)wal_decoder_close(d, NULL);
        return cli_fail(em, CLI_ERROR, "cannot start \"%s\": %s", argv[0], strerror(error));
    }
    *out = d;
    return CLI_OK;
}

/* One line with its end from the decoder. */
static int read_line(struct wal_decoder *d, struct buf *answer)
{
    size_t looked = 0;
    for (;;) {
        const uint8_t *end =
            d->in.len == looked ? NULL : memchr(d->in.data + looked, '\n', d->in.len - looked);
        if (end != NULL) {
            size_t n = (size_t)(end - d->in.data) + 1;
            int rc = buf_put(answer, d->in.data, n);
            if (rc == 0) buf_consume(&d->in, n);
            return rc;
        }
        looked = d->in.len;
        int rc = buf_reserve(&d->in, PIECE_BYTES);
        if (rc < 0) return rc;
        ssize_t got = read(d->from, d->in.data + d->in.len, PIECE_BYTES);
        if (got < 0 && errno == EINTR) continue;
        if (got < 0) return E_IO;
        if (got == 0) return E_EOF;
        d->in.len += (size_t)got;
    }
}

int wal_decoder_ask(void *arg, struct bytes data, struct buf *answer, struct errmsg *em)
{
    struct wal_decoder *d = arg;
    struct buf line;
    buf_init(&line, &os_heap, SIZE_MAX / 2);
    int rc = text_put_hex(&line, data);
    if (rc == 0) rc = buf_put_u8(&line, '\n');
    if (rc == 0) rc = file_write_fd(d->to, buf_bytes(&line));
    buf_deinit(&line);
    if (rc == E_CLOSED) rc = E_EOF; /* E_CLOSED is for our own readers */
    if (rc == 0) rc = read_line(d, answer);
    if (rc < 0) errmsg_set(em, "the decoder did not respond: %s", err_text(rc));
    return rc;
}

static void show_said(struct wal_decoder *d)
{
    char piece[PIECE_BYTES];
    size_t n;
    bool first = true;
    rewind(d->said);
    while ((n = fread(piece, 1, sizeof piece, d->said)) > 0) {
        if (first) cli_put(&d->tool->err, "decoder stderr: ");
        first = false;
        cli_put_bytes(&d->tool->err, bytes_of(piece, n));
    }
}

int wal_decoder_close(struct wal_decoder *d, struct errmsg *em)
{
    int status = 0;
    if (d == NULL) return CLI_OK;
    if (d->to >= 0) (void)close(d->to);
    if (d->from >= 0) (void)close(d->from);
    while (d->pid > 0 && waitpid(d->pid, &status, 0) < 0 && errno == EINTR)
        continue;
    if (d->said != NULL) {
        show_said(d);
        (void)fclose(d->said);
    }
    buf_deinit(&d->in);
    if (status == 0) return CLI_OK;
    if (WIFSIGNALED(status))
        return cli_fail(em, CLI_ERROR, "the decoder was killed by signal %d", WTERMSIG(status));
    return cli_fail(em, CLI_ERROR, "the decoder exited with status %d", WEXITSTATUS(status));
}
