/* `snapshot status` and `snapshot restore`, which were etcdctl's until 3.6: both run etcd-utl. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/auxv.h>
#include <unistd.h>

#include "base/err.h"
#include "child.h"

static const char UTL[] = "etcd-utl";

/* Returns how many words, starting with `word`, are a global flag of etcd-ctl that etcd-utl lacks.
 * Scripts pass --endpoints and certificates to every command. */
static size_t client_flag_words(const char *word)
{
    size_t len = strcspn(word, "=");
    if (strncmp(word, "--", 2) != 0) return 0;
    for (size_t i = 0; i < CTL_GLOBAL_ROWS; i++) {
        const struct cli_flag *f = &ctl_global_rows[i];
        if (f->letter == 'w' || !bytes_eq(bytes_of(word + 2, len - 2), bytes_str(f->name)))
            continue;
        return f->kind == CLI_BOOL || word[len] == '=' ? 1 : 2;
    }
    return 0;
}

/* Returns the path of this program, also where /proc is not mounted. */
static const char *own_path(char out[CTL_UTL_PATH_BYTES])
{
    ssize_t len = readlink("/proc/self/exe", out, CTL_UTL_PATH_BYTES - 1);
    out[len > 0 ? len : 0] = '\0';
    /* NOLINTNEXTLINE(performance-no-int-to-ptr): the kernel passes the pointer as a number */
    const char *executed = (const char *)getauxval(AT_EXECFN);
    return len > 0 || executed == NULL ? out : executed;
}

static bool is_in(struct bytes directory, const char *name, char path[CTL_UTL_PATH_BYTES])
{
    return directory.len > 0 &&
           snprintf(path, CTL_UTL_PATH_BYTES, "%.*s%s%s", (int)directory.len,
                    (const char *)directory.data,
                    directory.data[directory.len - 1] == '/' ? "" : "/",
                    name) < CTL_UTL_PATH_BYTES &&
           access(path, X_OK) == 0;
}

static bool is_in_path(const char *name, char path[CTL_UTL_PATH_BYTES])
{
    for (const char *at = getenv("PATH"); at != NULL && *at != '\0'; at += strspn(at, ":")) {
        struct bytes directory = bytes_of(at, strcspn(at, ":"));
        if (is_in(directory, name, path)) return true;
        at += directory.len;
    }
    return false;
}

/* Where this program's file has our name, an etcdutl without an etcd-utl is upstream's. Where it
 * has upstream's name, the etcdutl beside it came with it, and an etcd-utl may be left over. */
const char *ctl_utl_path(char path[CTL_UTL_PATH_BYTES])
{
    char link[CTL_UTL_PATH_BYTES];
    const char *own = own_path(link);
    const char *name = basename(own);
    const char *alias = strcmp(name, "etcd-ctl") == 0 ? UTL : "etcdutl";
    struct bytes beside = bytes_of(own, (size_t)(name - own));
    bool found = is_in(beside, alias, path) || is_in(beside, UTL, path) || is_in_path(UTL, path) ||
                 is_in_path(alias, path);
    return found ? path : UTL;
}

int ctl_run_utl(void *arg, struct cli_call *call, struct errmsg *em)
{
    enum { WORDS_ADDED_MAX = 6 };
    struct ctl *ctl = arg;
    const char *format = getenv("ETCDCTL_WRITE_OUT");
    const char **words =
        arena_zero(&ctl->arena, (call->args.count + WORDS_ADDED_MAX) * sizeof *words);
    size_t count = 0;
    if (words == NULL) return cli_fail_rc(em, E_NOMEM);
    words[count++] = UTL;
    words[count++] = call->group->name;
    words[count++] = call->command->name;
    if (format != NULL && format[0] != '\0') {
        words[count++] = "--write-out";
        words[count++] = format;
    }
    for (size_t i = 0; i < call->args.count;) {
        size_t skip = client_flag_words(cli_text(call->args.items[i]));
        if (skip == 0) words[count++] = cli_text(call->args.items[i++]);
        i += skip;
    }
    char path[CTL_UTL_PATH_BYTES];
    (void)execvp(ctl_utl_path(path), (char *const *)(void *)words);
    return cli_fail(em, CLI_ERROR, "snapshot %s needs %s, beside this program or in PATH: %s",
                    call->command->name, UTL, err_text(err_from_errno(errno)));
}
