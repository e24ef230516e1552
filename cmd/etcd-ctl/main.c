/* etcd-ctl: the command line client. Everything it can do stands in commands.def. */
#include <string.h>
#include <unistd.h>

#include "../start.h"
#include "../version.h"
#include "base/secret.h"
#include "ctl.h"
#include "keys/call.h"
#include "os/heap.h"
#include "settings/context.h"

static const struct cli_synonym SYNONYMS[] = {{"rm", "del"},          {"delete", "del"},
                                              {"list", "ls"},         {"list", "member list"},
                                              {"list", "lease list"}, {"status", "endpoint status"},
                                              {"status", "doctor"}};

/* The name the user knows: the link's, when called by it. */
static const char *name_of(const char *path)
{
    const char *slash = path == NULL ? NULL : strrchr(path, '/');
    const char *name = slash == NULL ? path : slash + 1;
    return name != NULL && strcmp(name, "etcdctl") == 0 ? "etcdctl" : "etcd-ctl";
}

int main(int argc, char **argv)
{
    static struct ctl ctl;
    start_program("etcd-ctl");
    if (version_requested(argc, argv)) return version_print(name_of(argv[0]), "version");
    struct errmsg failure = {""};
    ctl.error = &(struct ctl_error){0};
    arena_init(&ctl.arena, &os_heap, SIZE_MAX / 2);
    arena_init(&ctl.transient, &os_heap, SIZE_MAX / 2);
    cli_out_init(&ctl.out, &os_heap, STDOUT_FILENO);
    cli_out_init(&ctl.err, &os_heap, STDERR_FILENO);
    struct cli_program program = {.name = name_of(argc > 0 ? argv[0] : NULL),
                                  .root = ctl_root(),
                                  .synonyms = SYNONYMS,
                                  .synonym_count = sizeof SYNONYMS / sizeof *SYNONYMS,
                                  .groups = ctl_groups,
                                  .group_count = CTL_GROUPS,
                                  .rows = ctl_global_rows,
                                  .row_count = CTL_GLOBAL_ROWS,
                                  .values = &ctl.globals,
                                  .strict = true,
                                  .groups_in_margin = true,
                                  .choices = context_choices,
                                  .complete_prefix = key_complete,
                                  .failure = &failure,
                                  .arg = &ctl,
                                  .arena = &ctl.arena,
                                  .out = &ctl.out,
                                  .err = &ctl.err};
    size_t count = argc > 0 ? (size_t)argc - 1 : 0;
    program.quiet = ctl.err.json_messages = ctl_wants_json_errors(count, argv + 1);
    ctl.shown_words = argv;
    char **words = secret_hide_arguments(&ctl.arena, argv);
    int status = words == NULL ? CLI_ERROR : cli_run(&program, count, words + 1);
    status = ctl_finish(&ctl, status, failure.text);
    (void)cli_out_flush(&ctl.err);
    client_free(ctl.client);
    cli_out_deinit(&ctl.out);
    cli_out_deinit(&ctl.err);
    arena_deinit(&ctl.transient);
    arena_deinit(&ctl.arena);
    return status;
}
