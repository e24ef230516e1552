/* Starting a program, and reporting its end in the words of Go's os/exec. */
#include "child.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <spawn.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "os/file_util.h"
#include "os/heap.h"
#include "os/signal.h"

char **child_argv(struct arena *arena, const struct cli_words *words)
{
    char **argv = arena_zero(arena, (words->count + 1) * sizeof *argv);
    for (size_t i = 0; argv != NULL && i < words->count; i++)
        argv[i] = (char *)(uintptr_t)cli_text(words->items[i]);
    return argv;
}

static size_t count_of(char *const *list)
{
    size_t count = 0;
    while (list[count] != NULL)
        count++;
    return count;
}

static bool is_replaced(char *const *variables, const char *inherited)
{
    for (; *variables != NULL; variables++) {
        size_t len = strcspn(*variables, "=");
        if (strncmp(*variables, inherited, len) == 0 && inherited[len] == '=') return true;
    }
    return false;
}

static char **environment(char *const *inherited, char *const *variables, struct arena *arena)
{
    size_t count = 0;
    char **out = arena_new(arena, (count_of(variables) + count_of(inherited) + 1) * sizeof *out);
    if (out == NULL) return NULL;
    for (char *const *own = variables; *own != NULL; own++) {
        if (strchr(*own, '=') != NULL) out[count++] = *own;
    }
    for (; *inherited != NULL; inherited++) {
        if (!is_replaced(variables, *inherited)) out[count++] = *inherited;
    }
    out[count] = NULL;
    return out;
}

/* Returns 0 or an errno. */
static int arrange(const struct child_streams *s, posix_spawn_file_actions_t *actions,
                   posix_spawnattr_t *attributes)
{
    const int fds[] = {s->in, s->out, s->err};
    const sigset_t ignored = SIGNALS(SIGPIPE, SIGXFSZ);
    int flags = POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF;
    if (s->own_group) flags |= POSIX_SPAWN_SETPGROUP;
    int rc = posix_spawnattr_setsigdefault(attributes, &ignored);
    if (rc == 0) rc = posix_spawnattr_setflags(attributes, (short)flags);
    for (int i = 0; i < (int)(sizeof fds / sizeof *fds) && rc == 0; i++) {
        if (fds[i] >= 0) rc = posix_spawn_file_actions_adddup2(actions, fds[i], i);
    }
    return rc;
}

struct child_launch {
    char **argv, **env;
    posix_spawn_file_actions_t actions;
    posix_spawnattr_t attributes;
};

int child_launch(const struct child_launch *l, pid_t *pid)
{
    return posix_spawnp(pid, l->argv[0], &l->actions, &l->attributes, l->argv, l->env);
}

/* Returns 0 or an errno. `launcher` and `streams` may be NULL. */
static int spawn(const struct child_launcher *launcher, struct child_launch *l,
                 const struct child_streams *streams, pid_t *pid)
{
    sigset_t none;
    int rc = posix_spawn_file_actions_init(&l->actions);
    if (rc != 0) return rc;
    (void)posix_spawnattr_init(&l->attributes); /* it only clears the struct */
    (void)sigemptyset(&none);
    rc = posix_spawnattr_setsigmask(&l->attributes, &none);
    if (rc == 0) rc = posix_spawnattr_setflags(&l->attributes, POSIX_SPAWN_SETSIGMASK);
    if (rc == 0 && (streams == NULL || streams->in < 0))
        rc = posix_spawn_file_actions_addopen(&l->actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
    if (rc == 0 && streams != NULL) rc = arrange(streams, &l->actions, &l->attributes);
    if (rc == 0)
        rc = launcher != NULL ? launcher->run(launcher->arg, l, pid) : child_launch(l, pid);
    (void)posix_spawnattr_destroy(&l->attributes);
    (void)posix_spawn_file_actions_destroy(&l->actions);
    return rc;
}

/* Go's texts for errors and signals are those of the C library with a lower-case initial. */
static void set_lower(struct errmsg *em, const char *text)
{
    errmsg_set(em, "%c%s", tolower((unsigned char)text[0]), text + 1);
}

static int refuse_start(const char *program, int error, struct errmsg *em)
{
    if (strchr(program, '/') != NULL || (error != ENOENT && error != EACCES)) {
        set_lower(em, strerror(error));
        errmsg_prefix(em, "fork/exec %s", program);
        return CLI_ERROR;
    }
    return cli_fail(em, CLI_ERROR, "exec: %s: executable file not found in $PATH",
                    ctl_quoted(bytes_str(program)).text);
}

int child_start_by(const struct child_launcher *launcher, const struct cli_words *command,
                   char *const *variables, const struct child_streams *streams, pid_t *pid,
                   struct errmsg *em)
{
    struct arena arena;
    arena_init(&arena, &os_heap, SIZE_MAX / 2);
    struct child_launch l = {.argv = child_argv(&arena, command)};
    l.env = environment(environ, variables, &arena);
    const int error = l.argv == NULL || l.env == NULL ? ENOMEM : spawn(launcher, &l, streams, pid);
    arena_deinit(&arena);
    return error == 0 ? CLI_OK : refuse_start(cli_text(command->items[0]), error, em);
}

int child_start(const struct cli_words *command, char *const *variables,
                const struct child_streams *streams, pid_t *pid, struct errmsg *em)
{
    return child_start_by(NULL, command, variables, streams, pid, em);
}

int child_open_data(struct bytes data)
{
    int fd = memfd_create("value", 0);
    if (fd < 0) return err_from_errno(errno);
    int rc = file_write_fd(fd, data);
    if (rc == 0 && lseek(fd, 0, SEEK_SET) < 0) rc = err_from_errno(errno);
    if (rc < 0) (void)close(fd);
    return rc < 0 ? rc : fd;
}

int child_wait(pid_t pid)
{
    int status = 0;
    while (waitpid(pid, &status, 0) < 0 && errno == EINTR)
        continue;
    return status;
}

void child_describe_end(int status, struct errmsg *em)
{
    if (WIFSIGNALED(status)) {
        set_lower(em, strsignal(WTERMSIG(status)));
        errmsg_prefix(em, "signal");
    } else {
        errmsg_set(em, "exit status %d", WEXITSTATUS(status));
    }
}
