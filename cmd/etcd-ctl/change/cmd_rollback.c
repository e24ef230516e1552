/* rollback: gives a key, or the keys of a prefix, the values that they had at an earlier revision.
 * Each change requires the key to be as it was read, so that no concurrent write is overwritten. */
#include <inttypes.h>

#include "../keys/call.h"
#include "../keys/pager.h"
#include "change.h"
#include "keytext/name.h"

enum { BATCH_KEYS_MAX = 100 /* servers accept 128 operations by default */ };

struct ctl_rollback_values {
    struct bytes prefix;
    int64_t revision, batch;
    bool dry_run, no_leases, patch;
};

static struct plan_rules rules_of(const struct cli_call *call)
{
    const struct ctl_rollback_values *v = call->values;
    const bool has_argument = call->args.count > 0;
    const struct bytes name = has_argument ? call->args.items[0] : v->prefix;
    return (struct plan_rules){.command = PLAN_ROLLBACK,
                               .prefix = name,
                               .is_one_key = has_argument && !keytext_is_directory(name),
                               .compares = true,
                               .deletes = true,
                               .dry_run = v->dry_run,
                               .condition = PLAN_IF_AS_COMPARED,
                               .leases = v->no_leases ? PLAN_LEASES_REMOVED : PLAN_LEASES_IF_ALIVE};
}

static int roll_back(struct ctl *ctl, const struct cli_call *call, struct errmsg *em)
{
    const struct ctl_rollback_values *v = call->values;
    const struct plan_rules rules = rules_of(call);
    struct key_pager past = {.ctl = ctl,
                             .prefix = rules.prefix,
                             .is_one_key = rules.is_one_key,
                             .revision = v->revision};
    struct change c = {.out = {.ctl = ctl,
                               .client = ctl->client,
                               .em = em,
                               .mode = WRITER_ORDERED,
                               .keys_max = (size_t)v->batch,
                               .bar = cli_bar_for(&ctl->err)},
                       .lists = true,
                       .shows_values = v->patch,
                       .catches_signals = true};
    int rc = change_init(&c, &rules);
    if (rc == 0) rc = key_pager_open(&past, em);
    if (rc == 0)
        rc = change_compare(&c, (struct offline_key_stream){key_pager_next, &past},
                            (uint64_t)past.total);
    rc = change_finish(&c, rc);
    if (c.out.doubt_until > 0) key_note_doubt(ctl, em);
    if (rc < 0 && c.out.done + c.out.doubt_until > 0)
        cli_printf(&ctl->err,
                   "%s%" PRIu64 " key(s) were rolled back; --rev %" PRId64 " undoes that\n",
                   c.out.doubt_until > 0 ? "at least " : "", c.out.done, c.plan.stored_revision);
    if (rc == 0 && rules.is_one_key && past.total == 0 && c.plan.stored_count == 0)
        cli_warn(&ctl->err,
                 "the key %s exists neither now nor at that revision; a prefix ends with a slash",
                 ctl_quoted(rules.prefix).text);
    key_pager_close(&past);
    change_deinit(&c);
    if (rc < 0 || c.plan.notes[PLAN_NOTE_SKIPPED].count == 0) return c.out.status;
    return ctl_fail_if_strict(ctl, CLI_NOT_FOUND, "the rollback is incomplete", em);
}

static int check_arguments(struct cli_call *call, struct errmsg *em)
{
    const struct ctl_rollback_values *v = call->values;
    const struct plan_rules rules = rules_of(call);
    const char *problem = change_check_prefix(&rules);
    if (call->args.count + ctl_flag_given(call, "prefix") > 1)
        return cli_fail(em, CLI_BAD_ARGS,
                        "rollback takes one key, or one prefix that ends with a slash; its "
                        "`--prefix` is not a switch, but takes a prefix in place of that argument");
    if (problem != NULL) return cli_fail(em, CLI_BAD_ARGS, "%s", problem);
    if (v->revision <= 0) return cli_fail(em, CLI_BAD_ARGS, "rollback needs a positive `--rev`");
    if (v->batch < 1 || v->batch > BATCH_KEYS_MAX)
        return cli_fail(em, CLI_BAD_ARGS, "`--batch` must be from 1 to %d", BATCH_KEYS_MAX);
    return CLI_OK;
}

static int ctl_rollback(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    int status = check_arguments(call, em);
    if (status == CLI_OK) status = ctl_connect(ctl, call, em);
    if (status != CLI_OK) return status;
    if (ctl->printer.format != CLI_SIMPLE && ctl->printer.format != CLI_JSONL)
        return cli_fail(em, CLI_BAD_FEATURE, "rollback supports the formats simple and jsonl");
    const struct ctl_rollback_values *v = call->values;
    const struct plan_rules rules = rules_of(call);
    if (v->patch) status = change_check_patch(ctl, &rules, em);
    return status == CLI_OK ? roll_back(ctl, call, em) : status;
}

/* --- command table ---------------------------------------------------------------------------- */

#define AT(field) offsetof(struct ctl_rollback_values, field)
static const struct cli_flag ROLLBACK_ROWS[] = {
    {"batch", CLI_INT, 0, AT(batch), "100", "keys per transaction", NULL},
    {"dry-run", CLI_BOOL, 0, AT(dry_run), NULL, "only print the changes", NULL},
    {"no-leases", CLI_BOOL, 0, AT(no_leases), NULL, "restore keys without their leases", NULL},
    OFFLINE_PATCH_ROW(AT(patch)),
    {"prefix", CLI_STRING, 0, AT(prefix), NULL,
     "in place of the argument: a prefix, which need not end with a slash", NULL},
    {"rev", CLI_INT, 0, AT(revision), NULL, "revision to return to; it must not be compacted",
     NULL}};

const struct cli_command ctl_rollback_command = {
    .name = "rollback",
    .usage = "<key|prefix/> --rev <revision>",
    .brief = "Return a key or a prefix to an earlier revision",
    .details =
        "Give keys the values that they had at an earlier revision, and delete "
        "those that did not exist then. The argument is one key, or a prefix if it ends with a "
        "slash. Each change is printed: + created, - deleted, ! "
        "updated.\n\n"
        "The changes are new writes, so watchers see them and another rollback can undo them. They "
        "are made in batches. If another client writes a key that is about to be changed, the "
        "rollback stops with exit code 9 and can be run again. A key whose lease has ended is "
        "skipped; with --strict-exit, the exit code is then 6.\n\n"
        "Examples:\n"
        "  etcd-ctl rollback /app/ --rev 1200 --dry-run -p\n"
        "  etcd-ctl rollback /app/port --rev 1200",
    .group = CTL_GROUP_KV,
    .rows = ROLLBACK_ROWS,
    .row_count = sizeof ROLLBACK_ROWS / sizeof *ROLLBACK_ROWS,
    .values_bytes = sizeof(struct ctl_rollback_values),
    .exact = true,
    .complete = key_complete,
    .run = ctl_rollback,
};
