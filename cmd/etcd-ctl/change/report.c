/* The messages for a plan's refusals and notes; see change.h. */
#include <inttypes.h>

#include "../keys/call.h"
#include "base/assert.h"
#include "base/limits.h"
#include "change_int.h"

/* --- flags ------------------------------------------------------------------------------------ */

const char *change_check_prefix(const struct plan_rules *rules)
{
    const enum plan_refusal refusal = plan_check_prefix(rules);
    if (refusal == PLAN_ACCEPTED) return NULL;
    if (refusal == PLAN_PREFIX_IS_ROOT)
        return "the prefix is just /, as \"$UNSET/\" would be; for all keys below /, add "
               "`--allow-root`";
    if (rules->command == PLAN_ROLLBACK)
        return "rollback needs a key or a prefix that is not empty";
    if (rules->command == PLAN_MIRROR)
        return "`--delete-extra` refuses an empty `--prefix` or `--dest-prefix`; omit the flag if "
               "you mean that";
    return "`--sync` needs a prefix that is not empty";
}

const char *change_check_limit(struct bytes text)
{
    uint64_t limit = 0;
    if (plan_delete_limit(text, 0, &limit) == 0) return NULL;
    return "`--max-deletes` takes a number of keys, or a whole percentage such as 10%";
}

int change_check_patch(const struct ctl *ctl, const struct plan_rules *rules, struct errmsg *em)
{
    const struct offline_diff_out out = {.format = ctl->printer.format, .patch = true};
    if (!rules->dry_run) return cli_fail(em, CLI_BAD_ARGS, "`-p` needs `--dry-run`");
    return offline_check_patch(&out, em);
}

/* --- refusals --------------------------------------------------------------------------------- */

int change__refuse_key(struct change *c, enum plan_refusal refusal, struct bytes old_key)
{
    if (refusal == PLAN_KEY_IS_EMPTY) return CLI_INVALID(c->out.em, "the key is empty");
    ASSERT(refusal == PLAN_LEASE_WOULD_END);
    errmsg_set(c->out.em,
               "it has a lease, which user \"%s\" could not renew any more without the permission "
               "to write the new name; " CHANGE_LEASE_ADVICE,
               c->plan.victim);
    key_blame(c->out.em, old_key);
    return E_INVAL;
}

static const char *why_unproven(const struct plan *p)
{
    if (p->rules.command == PLAN_MIRROR)
        return "the source may have lost its data; check it with --dry-run, and allow the "
               "deletions with --max-deletes";
    return "a pipe cannot prove that it is complete; import a file whose producer has succeeded, "
           "or "
           "allow the deletions with --max-deletes";
}

static int describe_empty_source(const struct plan *p, struct errmsg *em)
{
    if (p->rules.command == PLAN_MIRROR)
        return cli_fail(em, CLI_CONDITION_FALSE,
                        "nothing was changed: the source has no keys, as if it had lost its data; "
                        "restore it first, or allow the deletion of %" PRIu64
                        " key(s) with --allow-empty and --max-deletes",
                        p->deletions);
    return cli_fail(em, CLI_BAD_INPUT,
                    "the input has no keys; to delete all keys of the prefix, add --allow-empty");
}

static int describe_sibling(const struct plan *p, struct errmsg *em)
{
    const bool mirrors = p->rules.command == PLAN_MIRROR;
    errmsg_set(em,
               "it would be deleted too, because %s does not end with a slash; add the slash, or "
               "delete the key first",
               mirrors ? "the destination's prefix" : "--prefix");
    key_blame(em, plan_note_key(&p->notes[PLAN_NOTE_SIBLING]));
    return mirrors ? CLI_CONDITION_FALSE : CLI_ERROR; /* a supervisor restarts a mirror after 1 */
}

/* Sets the text of the run's error, and returns its exit code. */
static int describe(const struct change *c, enum plan_refusal refusal)
{
    const struct plan *p = &c->plan;
    struct errmsg *em = c->out.em;
    switch (refusal) {
    case PLAN_SOURCE_IS_EMPTY: return describe_empty_source(p, em);
    case PLAN_DELETES_SIBLING: return describe_sibling(p, em);
    case PLAN_MAY_LACK_START:
        return cli_fail(em, CLI_BAD_ARGS,
                        "nothing was changed, since the key of the first line might be deleted; "
                        "give the password with --password-file");
    case PLAN_NEEDS_LIMIT:
        return cli_fail(em, CLI_CONDITION_FALSE,
                        "nothing was changed: %" PRIu64 " of %" PRIu64
                        " key(s) would be deleted, but %s",
                        p->deletions, p->stored_count, why_unproven(p));
    case PLAN_EXCEEDS_LIMIT:
        return cli_fail(em, CLI_CONDITION_FALSE,
                        "%" PRIu64 " of %" PRIu64 " key(s) would be deleted, which is more than "
                        "--max-deletes %s; nothing was changed; check the source and --prefix, or "
                        "raise the limit",
                        p->deletions, p->stored_count, cli_text(p->rules.max_deletes));
    case PLAN_HAS_CONFLICTS:
        return cli_fail(em, CLI_CONDITION_FALSE,
                        "%" PRIu64 " key(s) had a conflict; nothing was changed", c->out.conflicts);
    case PLAN_ACCEPTED:
    case PLAN_PREFIX_IS_EMPTY:
    case PLAN_PREFIX_IS_ROOT:
    case PLAN_KEY_IS_EMPTY:
    case PLAN_LEASE_WOULD_END: break; /* the functions above describe these */
    }
    return CLI_ERROR;
}

int change__refuse(struct change *c, enum plan_refusal refusal)
{
    if (refusal == PLAN_ACCEPTED) return 0;
    c->refusal = refusal;
    return writer_fail(&c->out, describe(c, refusal), E_INVAL);
}

int change__fail_for_leases(struct change *c)
{
    const struct plan_note *n = &c->plan.notes[PLAN_NOTE_UNKNOWN_LEASE];
    if (n->count == 0) return 0;
    struct errmsg first;
    errmsg_set(&first, "%s", err_text(E_LEASE_NOT_FOUND));
    key_blame(&first, plan_note_key(n));
    (void)ctl_fail_as(c->out.ctl, CLI_ERROR, E_LEASE_NOT_FOUND, c->out.em);
    errmsg_set(c->out.em, "%" PRIu64 " key(s) would fail, such as %s", n->count, first.text);
    return E_LEASE_NOT_FOUND;
}

/* --- warnings --------------------------------------------------------------------------------- */

static void warn_of(const struct change *c, enum plan_note_kind kind, const char *text)
{
    const struct plan_note *n = &c->plan.notes[kind];
    struct errmsg first;
    if (!plan_warns_of(&c->plan, kind)) return;
    errmsg_set(&first, "%s", text);
    key_blame(&first, plan_note_key(n));
    cli_warn(&c->out.ctl->err, "%s; there are %" PRIu64 " such key(s)", first.text, n->count);
}

static void warn_of_leases(const struct change *c)
{
    const struct plan *p = &c->plan;
    const bool may_keep = plan_has_guard(p->rules.command, PLAN_GUARD_KEEP_LEASED);
    warn_of(c, PLAN_NOTE_LEASED,
            may_keep
                ? "it has a lease, as a lock does, and is deleted unless --keep-leased is given"
                : "it has a lease, as a lock does, and is deleted");
    warn_of(c, PLAN_NOTE_UNLEASED,
            p->notes[PLAN_NOTE_UNLEASED].lease_is_stored && p->rules.holds
                ? "it loses its lease and never expires, unless --keep-leased is given"
                : "once written without its lease, it never expires");
    warn_of(c, PLAN_NOTE_REVIVED, "it is created with a lease, and may be a released lock");
    warn_of(c, PLAN_NOTE_MOVED, "once written, it expires with another lease than before");
    warn_of(c, PLAN_NOTE_UNMOVED, "--keep-leased ignores its lease in the input");
    if (plan_warns_of(p, PLAN_NOTE_SKIPPED))
        cli_warn(&c->out.ctl->err,
                 "skipped %" PRIu64 " key(s) whose lease has ended; --no-leases "
                 "restores them as permanent keys",
                 p->notes[PLAN_NOTE_SKIPPED].count);
}

static void warn_of_limits(const struct change *c)
{
    const struct plan *p = &c->plan;
    warn_of(c, PLAN_NOTE_TOO_LARGE,
            "a server with the default --max-request-bytes of 1.5 MiB rejects it as too large");
    if (plan_has_too_many_ops(p))
        cli_warn(&c->out.ctl->err,
                 "a server with the default --max-txn-ops of %d rejects one transaction of %" PRIu64
                 " change(s) and %" PRIu64 " comparison(s); omit --atomic, or raise that limit",
                 MAX_TXN_OPS_DEFAULT, p->txn.changes, p->txn.comparisons);
    if (plan_has_too_many_bytes(p))
        cli_warn(&c->out.ctl->err,
                 "a server with the default --max-request-bytes of 1.5 MiB rejects one transaction "
                 "of these changes as too large; omit --atomic, or raise that limit");
}

void change__warn(struct change *c)
{
    struct cli_out *err = &c->out.ctl->err;
    if (c->plan.kept_revision > 0 && c->plan.rules.revision == 0)
        cli_warn(err,
                 "some keys that the input lacks are not deleted: they are newer than all of its "
                 "lines, so another client may have created them; if you removed all of them, add "
                 "--rev %" PRId64
                 "; if you removed only some, set --rev to the highest mod_revision of the removed "
                 "lines; see \"import --if-unchanged\" in reference/import-and-export.md",
                 c->plan.kept_revision);
    if (c->out.key_was_repeated && c->out.conflicts > 0)
        cli_warn(err, "the input repeats a key, so one of its lines may have been applied although "
                      "another is a conflict; give each key once");
    warn_of_leases(c);
    warn_of_limits(c);
}

void change__warn_of_rename(struct change *c, const struct pb_kv *line)
{
    cli_warn(&c->out.ctl->err,
             "the input gives %s mod_revision %" PRId64
             ", but that key was not written at that revision, so its line may be renamed or "
             "copied; the keys that were written then are skipped too; to create a key, remove "
             "mod_revision from its line",
             ctl_quoted(line->key).text, line->mod_revision);
}

bool change__spares_all(struct change *c)
{
    if (!plan_spares_deletions(&c->plan, c->out.name_was_taken)) return false;
    cli_warn(&c->out.ctl->err,
             "nothing is deleted, since a key in conflict may be the new name of one of "
             "%" PRIu64
             " key(s) that the input lacks; delete those once the conflicts are resolved",
             c->plan.deletions);
    return true;
}

void change_print_forecast(struct ctl *ctl, const uint64_t *written, const uint64_t *deleted)
{
    if (cli_out_flush(&ctl->out) < 0) return;
    cli_printf(&ctl->err, "%" PRIu64 " key(s) would be %s", written != NULL ? *written : *deleted,
               written != NULL ? "written" : "deleted");
    if (written != NULL && deleted != NULL)
        cli_printf(&ctl->err, " and %" PRIu64 " deleted", *deleted);
    cli_put(&ctl->err, "\n");
}
