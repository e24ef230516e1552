/* The table of subcommands, and what they share. */
#include "subcommands.h"

#include <unistd.h>

#include "base/json_write.h"
#include "confine.h"
#include "os/hangup.h"
#include "os/heap.h"
#include "os/log.h"
#include "os/rand.h"
#include "os/signal.h"
#include "pod/pod.h"

enum { ARENA_BYTES_MAX = 64 * 1024 * 1024 }; /* far above any command line */

/* For the completion scripts and the man page. */
static const struct cli_command COMPLETE = CLI_COMPLETE_BARE_COMMAND;
static const struct cli_command MANUAL = CLI_MANUAL_COMMAND;

/* A row here gives a subcommand its help, its part of the man page and its completion. */
static const struct cli_command *const COMMANDS[] = {&gateway_command, &grpc_proxy_command,
                                                     &pod_command, &COMPLETE, &MANUAL};
enum { COMMAND_COUNT = sizeof COMMANDS / sizeof COMMANDS[0] };

bool subcommand_exists(const char *word)
{
    for (size_t i = 0; i < COMMAND_COUNT; i++) {
        if (strcmp(COMMANDS[i]->name, word) == 0) return true;
    }
    return false;
}

const char *subcommand_json_list(struct arena *arena, struct cli_words words)
{
    const struct alloc alloc = arena_alloc(arena);
    struct buf text;
    buf_init(&text, &alloc, ARENA_BYTES_MAX);
    struct json_writer w = json_writer_of(&text, JSON_ESCAPE_PLAIN);
    json_begin_array(&w, NULL);
    for (size_t i = 0; i < words.count; i++)
        json_put_str(&w, NULL, cli_text(words.items[i]));
    json_end_array(&w);
    return w.rc == 0 && buf_put_u8(&text, 0) == 0 ? (const char *)text.data : "[]";
}

int subcommand_confine(struct subcommand *s, const struct subcommand_flags *f, const char *data_dir,
                       const char *url, struct errmsg *em)
{
    enum sandbox_mode mode = SANDBOX_AUTO;
    int rc = sandbox_mode_parse(cli_text(f->sandbox), &mode, em);
    if (rc < 0) return rc;
    sandbox_init(&s->sandbox, mode, f->core_dumps);
    if (data_dir[0] != '\0') confine_allow_data(&s->sandbox, data_dir);
    confine_allow_listener(&s->sandbox, url);
    return sandbox_enter(&s->sandbox, em);
}

const struct log *subcommand_open_log(struct subcommand *s, enum log_level level)
{
    const struct os_log_opts opts = {.level = level, .never_blocks = true};
    struct arena arena;
    if (os_log_open(&opts, &s->log, NULL) < 0) return NULL;
    arena_init(&arena, &os_heap, ARENA_BYTES_MAX);
    LOG(os_log_face(s->log), LOG_INFO,
        "Running: ", LOGF_JSON("args", subcommand_json_list(&arena, s->argv)));
    arena_deinit(&arena);
    sandbox_log(&s->sandbox, os_log_face(s->log));
    hangup_watch(os_log_face(s->log));
    return os_log_face(s->log);
}

static const char *program_name(const char *path)
{
    const char *slash = strrchr(path, '/');
    return strcmp(slash == NULL ? path : slash + 1, "etcd") == 0 ? "etcd" : "etcd-server";
}

int subcommand_run(int argc, char **argv, char **shown, int *stop_signal)
{
    struct cli_command subs[COMMAND_COUNT];
    const struct cli_command root = {
        .name = "", .brief = "run a member of etcd", .subs = subs, .sub_count = COMMAND_COUNT};
    struct arena arena;
    struct cli_out out;
    struct cli_out err;
    for (size_t i = 0; i < COMMAND_COUNT; i++)
        subs[i] = *COMMANDS[i];
    signals_ignore_pipe();
    if (os_rand_init() < 0) return CLI_ERROR;
    arena_init(&arena, &os_heap, ARENA_BYTES_MAX);
    cli_out_init(&out, &os_heap, STDOUT_FILENO);
    out.hides_secrets = true; /* some errors are printed there */
    cli_out_init(&err, &os_heap, STDERR_FILENO);
    struct subcommand s = {.argv.items = arena_new(&arena, (size_t)argc * sizeof(struct bytes))};
    for (int i = 0; i < argc && s.argv.items != NULL; i++)
        s.argv.items[s.argv.count++] = bytes_str(shown[i]);
    const struct cli_program program = {.name = program_name(argv[0]),
                                        .root = &root,
                                        .arg = &s,
                                        .arena = &arena,
                                        .out = &out,
                                        .err = &err};
    int status = cli_run(&program, (size_t)argc - 1, argv + 1);
    hangup_unwatch();
    sandbox_deinit(&s.sandbox);
    if (s.log != NULL) os_log_close(s.log);
    (void)cli_out_flush(&err);
    cli_out_deinit(&out);
    cli_out_deinit(&err);
    arena_deinit(&arena);
    *stop_signal = s.stop_signal;
    return status;
}
