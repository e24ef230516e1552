/* etcd-server: one member. Parses its settings, runs, and turns the end into an exit status. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "../start.h"
#include "about.h"
#include "base/err.h"
#include "base/secret.h"
#include "check_config.h"
#include "config/size.h"
#include "confine.h"
#include "early_signals.h"
#include "leaks.h"
#include "member.h"
#include "open_log.h"
#include "os/failpoint.h"
#include "os/file_util.h"
#include "os/hangup.h"
#include "os/heap.h"
#include "os/log.h"
#include "os/proc.h"
#include "os/signal.h"
#include "pod/pod.h"
#include "print_line.h"
#include "server/failpoint_http.h"
#include "subcommands.h"

enum { EXIT_SYNTAX = 2 };

extern char **environ;

/* Ends as the signal would have ended it; process 1 cannot, and exits with 0. */
static int end_by_signal(int signum)
{
    if (signum == 0 || getpid() == 1) return 0;
    signal(signum, SIG_DFL);
    signals_deliver(signum);
    return SIGNALS_EXIT_BASE + signum;
}

static void log_fatal(const struct log *log, const char *error, const char *code)
{
    const struct log_field f[] = {LOGF_STR("error", error), LOGF_STR("advice-code", code)};
    const size_t count = code != NULL ? 2 : 1;
    log_emit(log, &(struct log_event){LOG_FATAL, __FILE__, __LINE__, "fatal error", f, count});
}

static int run(struct config *c)
{
    struct os_log *log = NULL;
    struct sandbox sandbox;
    struct errmsg em = {""};
    struct server_end end = {.rejoins = false};
    os_heap_keep_little();
    c->auto_memory_limit = config_auto_memory_limit(0);
    int rc = confine_member(c, &sandbox, &em);
    if (rc == 0) rc = open_log(c, &log, &em);
    if (rc < 0) {
        sandbox_deinit(&sandbox);
        print_error("etcd-server: failed to verify flags: ", &em, rc);
        return 1;
    }
    const struct log *face = os_log_face(log);
    for (size_t i = 0; i < c->warnings.count; i++)
        LOG(face, LOG_WARN, c->warnings.items[i]);
    sandbox_log(&sandbox, face);
#ifdef FAILPOINTS
    if (getenv("GOFAIL_FAILPOINTS") != NULL)
        rc = failpoint_set_all(getenv("GOFAIL_FAILPOINTS"), &em);
    if (rc < 0) LOG(face, LOG_WARN, "invalid failpoints", LOGF_STR("error", em.text));
    struct failpoint_http *failpoints = NULL;
    const char *address = getenv("GOFAIL_HTTP");
    if (address != NULL && failpoint_http_start(address, &failpoints, &em) < 0)
        LOG(face, LOG_WARN, "cannot serve failpoints", LOGF_STR("error", em.text));
#endif
    hangup_watch(face);
    rc = run_member(c, face, &end, &em);
    hangup_unwatch();
    if (rc < 0) log_fatal(face, em.text[0] != '\0' ? em.text : err_text(rc), end.advice_code);
#ifdef FAILPOINTS
    failpoint_http_stop(failpoints);
#endif
    sandbox_deinit(&sandbox);
    os_log_flush(log);
    if (end.threads_left) _exit(rc < 0 ? 1 : end_by_signal(end.stop_signal));
    os_log_close(log);
    leaks_check();
    return rc < 0 ? 1 : end_by_signal(end.stop_signal);
}

/* `shown` is `argv` without its secrets. */
static int run_arguments(int argc, char **argv, char **shown)
{
    struct config c;
    struct errmsg em = {""};
    enum config_result result = CONFIG_RUN;
    int status = 0;
    if (argc > 1 && subcommand_exists(argv[1])) {
        int stop_signal = 0;
        status = subcommand_run(argc, argv, shown, &stop_signal);
        leaks_check();
        return status != 0 ? status : end_by_signal(stop_signal);
    }
    int rc = config_parse(&c, &os_heap, argc, argv, environ, &result, &em);
    if (rc == E_INVAL || rc == E_NOTFOUND) {
        print_error("", &em, rc);
        (void)file_write_fd(STDERR_FILENO, bytes_str(config_usage_brief()));
        status = result == CONFIG_CHECK ? 1 : EXIT_SYNTAX;
    } else if (rc < 0) {
        print_error("etcd-server: failed to verify flags: ", &em, rc);
        status = 1;
    } else if (result == CONFIG_SHOW_HELP) {
        status = show_help();
    } else if (result == CONFIG_SHOW_VERSION) {
        status = show_version();
    } else if (result == CONFIG_CHECK) {
        status = check_config(&c, environ);
    } else if (pod_prepare(&c, &em) < 0) {
        print_error("etcd-server: ", &em, E_IO);
        status = 1;
    } else {
        status = run(&c);
    }
    config_deinit(&c);
    return status;
}

int main(int argc, char **argv)
{
    struct arena arena;
    handle_early_signals();
    start_program("etcd-server");
    if (proc_hold_std_fds() < 0) return 1;
    arena_init(&arena, &os_heap, SIZE_MAX / 2);
    char **words = secret_hide_arguments(&arena, argv);
    int status = words == NULL ? 1 : run_arguments(argc, words, argv);
    arena_deinit(&arena);
    return status;
}
