/* ls, and the completion of keys: the names one level below a prefix. After the first key of a
 * directory, the listing continues after its last possible key. */
#include <ctype.h>

#include "base/text.h"
#include "call.h"
#include "keytext/name.h"
#include "pager.h"
#include "pb/wire.h"

enum { CANDIDATES_MAX = 1000, COMPLETION_TIMEOUT_NS = 1000 * 1000 * 1000 };

struct ls_values {
    int64_t revision;
    bool null;
};

/* Takes the next name; otherwise as key_pager_next(). A directory is not listed in itself. */
static int next_name(struct key_pager *p, struct bytes *name, struct errmsg *em)
{
    const size_t skip = p->prefix.len;
    struct pb_kv kv;
    int rc = key_pager_next(p, &kv, em);
    if (rc == 0 && kv.key.len == skip && keytext_is_directory(kv.key))
        rc = key_pager_next(p, &kv, em);
    if (rc < 0) return rc;
    *name = kv.key;
    const uint8_t *slash = name->len > skip ? memchr(name->data + skip, '/', name->len - skip)
                                            : NULL;
    if (slash == NULL) return 0;
    name->len = (size_t)(slash - name->data) + 1;
    key_pager_skip(p, *name);
    return 0;
}

static int print_name(struct ctl *ctl, struct bytes name, bool null, struct errmsg *em)
{
    struct cli_out *out = &ctl->out;
    if (ctl->printer.format != CLI_SIMPLE) {
        struct json_writer w = cli_json_begin(out);
        if (pb_utf8_valid(name)) {
            json_put_text(&w, "key", name);
        } else {
            json_put_base64(&w, "key_b64", name);
        }
        json_put_bool(&w, "dir", keytext_is_directory(name));
        cli_json_end(out, &w);
        return 0;
    }
    if (null && !ctl->printer.hex && cli_check_nulls(name, BYTES_EMPTY, true, false, em) != CLI_OK)
        return E_INVAL;
    (ctl->printer.hex ? cli_put_escaped : null ? cli_put_shown : cli_put_plain)(out, name);
    cli_put_bytes(out, bytes_of(null ? "" : "\n", 1));
    return 0;
}

static int list(struct key_pager *p, bool null, struct errmsg *em)
{
    struct bytes name = BYTES_EMPTY;
    int rc = key_pager_open(p, em);
    while (rc == 0 && p->ctl->out.rc == 0 && (rc = next_name(p, &name, em)) == 0)
        rc = print_name(p->ctl, name, null, em);
    key_pager_close(p);
    if (rc < 0 && rc != E_NOTFOUND) return CLI_ERROR;
    return p->total > 0 ? CLI_OK : ctl_fail_if_strict(p->ctl, CLI_NOT_FOUND, "key not found", em);
}

static int ctl_ls(void *arg, struct cli_call *call, struct errmsg *em)
{
    struct ctl *ctl = arg;
    const struct ls_values *v = call->values;
    if (call->args.count > 1)
        return cli_fail(em, CLI_BAD_ARGS, "ls takes one prefix, or no argument for the top level");
    int status = ctl_connect(ctl, call, em);
    if (status != CLI_OK) return status;
    const enum cli_format format = ctl->printer.format;
    if (format != CLI_SIMPLE && format != CLI_JSON && format != CLI_JSONL)
        return cli_fail(em, CLI_BAD_FEATURE, "ls prints only simple, json or jsonl");
    if (format != CLI_SIMPLE && v->null)
        return cli_fail(em, CLI_BAD_ARGS, "`--null` is only for `--write-out=simple`");
    struct key_pager p = {.ctl = ctl,
                          .prefix = call->args.count > 0 ? call->args.items[0] : BYTES_EMPTY,
                          .revision = v->revision > 0 ? v->revision : 0,
                          .keys_only = true};
    cli_out_spool(&ctl->out);
    return list(&p, v->null, em);
}

/* --- completion ------------------------------------------------------------------------------- */

/* Returns whether `name` is one literal word in every shell, and neither a flag nor a directive of
 * the completion protocol. Some shells insert a candidate into the command line unquoted. */
static bool is_plain_word(struct bytes name)
{
    for (size_t at = 0, size = 0; at < name.len; at += size) {
        const uint32_t rune = text_rune(bytes_of(name.data + at, name.len - at), &size);
        const char *marks = at == 0 ? "/_." : "/_.-+:=%";
        const bool plain = rune > INT8_MAX
                               ? rune != TEXT_RUNE_BAD && text_rune_printable(rune)
                               : isalnum((int)rune) || (rune != 0 && strchr(marks, (int)rune));
        if (!plain) return false;
    }
    return true;
}

static void offer(struct cli_out *out, const char *typed, struct bytes name)
{
    if (!is_plain_word(name)) return;
    cli_put(out, typed);
    cli_put_bytes(out, name);
    cli_put(out, "\n");
}

void key_complete(void *arg, struct cli_call *call, struct bytes word)
{
    struct ctl *ctl = arg;
    struct errmsg ignored = {""};
    struct bytes name = BYTES_EMPTY;
    /* The variables of the environment replace these defaults. */
    if (!ctl_flag_given(call, "command-timeout"))
        ctl->globals.command_timeout_ns = COMPLETION_TIMEOUT_NS;
    ctl->quiet_connects = ctl->never_prompts = true;
    if (!is_plain_word(word) || ctl_connect(ctl, call, &ignored) != CLI_OK) return;
    struct key_pager p = {.ctl = ctl, .prefix = word, .keys_only = true};
    int rc = key_pager_open(&p, &ignored);
    for (size_t i = 0; rc == 0 && i <= CANDIDATES_MAX; i++) {
        rc = next_name(&p, &name, &ignored);
        /* The word itself keeps a shell from inserting what only the first names have in common. */
        if (rc == 0) offer(&ctl->out, call->typed, i < CANDIDATES_MAX ? name : word);
    }
    key_pager_close(&p);
}

/* --- command table ---------------------------------------------------------------------------- */

static const struct cli_flag ROWS[] = {{"null", CLI_BOOL, '0', offsetof(struct ls_values, null),
                                        NULL, "end each name with NUL, and do not escape it", NULL},
                                       {"rev", CLI_INT, 0, offsetof(struct ls_values, revision),
                                        NULL, "revision to read at; 0 means the latest", NULL}};

const struct cli_command ctl_ls_command = {
    .name = "ls",
    .usage = "[options] [prefix]",
    .brief = "List the keys and directories one level down",
    .details = "List the keys with a prefix, each up to the first slash after the prefix.\n\n"
               "A name that ends with a slash is a directory; give it to ls, with the slash, to "
               "see what it contains. Names are escaped as by get --escape.\n\n"
               "Examples:\n"
               "  etcd-ctl ls /app/",
    .group = CTL_GROUP_KV,
    .rows = ROWS,
    .row_count = sizeof ROWS / sizeof *ROWS,
    .values_bytes = sizeof(struct ls_values),
    .exact = true,
    .complete = key_complete,
    .run = ctl_ls,
};
