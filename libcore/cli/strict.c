/* What a command line may not drop; see strict.h. */
#include "cli/strict.h"

#include <string.h>

/* --- flags ------------------------------------------------------------------------------------ */

/* Matches --rev, --rev2 and names such as --min-mod-rev. */
static bool is_revision(const struct cli_flag *flag)
{
    const char *dash = strrchr(flag->name, '-');
    const char *last = dash != NULL ? dash + 1 : flag->name;
    return flag->kind == CLI_INT && (strcmp(last, "rev") == 0 || strcmp(last, "rev2") == 0);
}

int cli_check_flags(const struct cli_flags *f, struct errmsg *em)
{
    const struct cli_table *t = &f->tables[CLI_OF_COMMAND];
    if (f->overridden != NULL)
        return cli_fail(em, CLI_BAD_ARGS, "`--%s` is given twice, but takes only one value",
                        f->overridden->name);
    for (const struct cli_flag *row = t->rows; row != NULL && row < t->rows + t->count; row++) {
        int64_t revision = 0;
        if (is_revision(row)) memcpy(&revision, (char *)t->values + row->at, sizeof revision);
        if (revision < 0)
            return cli_fail(em, CLI_BAD_ARGS, "`--%s` must not be negative", row->name);
    }
    return CLI_OK;
}

/* --- arguments -------------------------------------------------------------------------------- */

/* What a usage line admits. */
struct shape {
    size_t count;
    bool has_command; /* any words may follow "--" */
};

static bool is(struct bytes word, const char *text)
{
    return bytes_eq(word, bytes_str(text));
}

/* Counts the words of `usage`, except [options], flags with their values, and a remark in
 * parentheses. "[--]" and "..." lift the limit. */
static struct shape shape_of(const char *usage)
{
    struct shape s = {0, false};
    bool is_value = false;
    for (const char *at = usage; at != NULL && *at != '\0' && *at != '('; at += strspn(at, " ")) {
        const struct bytes word = bytes_of(at, strcspn(at, " "));
        const bool is_flag = at[strspn(at, "[")] == '-';
        if (is(word, "--") || is(word, "[--")) return (struct shape){s.count, true};
        if (is(word, "[--]") || memmem(at, word.len, "...", 3) != NULL)
            return (struct shape){SIZE_MAX, false};
        s.count += !is_flag && !is_value && !is(word, "[options]");
        is_value = is_flag && at[word.len - 1] != ']' && memchr(at, '=', word.len) == NULL;
        at += word.len;
    }
    return s;
}

int cli_check_arguments(const struct cli_call *call, struct errmsg *em)
{
    const struct shape s = shape_of(call->command->usage);
    const char *group = call->group != NULL ? call->group->name : "";
    const char *space = call->group != NULL ? " " : "";
    size_t count = s.has_command && call->flags.dashed ? call->flags.before_dash : call->args.count;
    while (count > s.count && call->args.items[count - 1].len == 0)
        count--;
    if (count <= s.count) return CLI_OK;
    if (s.count == 0)
        return cli_fail(em, CLI_BAD_ARGS,
                        "%s%s%s takes no arguments, but has %zu; --help lists its flags", group,
                        space, call->command->name, count);
    return cli_fail(em, CLI_BAD_ARGS,
                    "%s%s%s takes at most %zu arguments, but has %zu; quote an argument that "
                    "contains spaces",
                    group, space, call->command->name, s.count, count);
}
