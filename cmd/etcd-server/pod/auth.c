/* Enables authentication with etcd-ctl, on a member that no client can reach yet. All members of a
 * new cluster do this at once, so any step may fail because another member was faster. */
#include <string.h>

#include "os/heap.h"
#include "os/thread.h"
#include "pod_int.h"

enum { WORDS_MAX = 12, ROUNDS_PER_REMINDER = 10 };

struct setup {
    const struct config *c;
    const char *endpoint;
    struct buf output;
    struct errmsg why;
};

/* `words` ends with NULL. */
static bool succeeds(struct setup *s, const char *const *words)
{
    const char *all[WORDS_MAX] = {"etcd-ctl", "--endpoints", s->endpoint, "--command-timeout=10s"};
    for (size_t count = 4; *words != NULL; words++)
        all[count++] = *words;
    buf_reset(&s->output);
    return pod__run(all, s->c->root_password_file, &s->output, &s->why) == 0;
}

#define SUCCEEDS(s, ...) succeeds(s, (const char *const[]){__VA_ARGS__, NULL})

/* A restored backup may have a user root with another password, although nobody has needed it. */
static bool is_enabled(struct setup *s)
{
    static const char ON[] = "Authentication Status: true";
    if (!SUCCEEDS(s, "auth", "status", "--write-out=simple")) return false;
    if (memmem(s->output.data, s->output.len, ON, strlen(ON)) != NULL) return true;
    const bool has_root = SUCCEEDS(s, "user", "get", "root");
    return SUCCEEDS(s, "user", has_root ? "passwd" : "add", "root", "--interactive=false") &&
           SUCCEEDS(s, "auth", "enable");
}

void pod__enable_auth(const struct config *c, const char *endpoint, const struct log *log)
{
    struct setup s = {.c = c, .endpoint = endpoint};
    buf_init(&s.output, &os_heap, POD_TEXT_BYTES_MAX);
    for (unsigned round = 1; !is_enabled(&s); round++) {
        if (round % ROUNDS_PER_REMINDER == 0)
            LOG(log, LOG_WARN, "cannot enable authentication yet, so no client is served",
                LOGF_STR("error", s.why.text));
        thread_pause(POD_PAUSE_NS);
    }
    LOG(log, LOG_INFO, "authentication is enabled; restarting the member for clients");
    buf_deinit(&s.output);
}
