/* What is too small for a file of its own: failing with words, and a word of the command line as C knows it. */
#include "cli/cli.h"

#include <stdarg.h>
#include <stdio.h>

int cli_fail(struct errmsg *em, enum cli_exit status, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    vsnprintf(em->text, sizeof em->text, format, args);
    va_end(args);
    return (int)status;
}

int cli_fail_rc(struct errmsg *em, int rc)
{
    return cli_fail(em, CLI_ERROR, "%s", err_text(rc));
}

int cli_explain(int rc, struct errmsg *em)
{
    return rc >= 0 ? CLI_OK : em->text[0] == '\0' ? cli_fail_rc(em, rc) : CLI_ERROR;
}

bool cli_words_have(const struct cli_words *words, struct bytes word)
{
    for (size_t i = 0; i < words->count; i++) {
        if (bytes_eq(words->items[i], word)) return true;
    }
    return false;
}

const char *cli_text(struct bytes word)
{
    return word.len == 0 ? "" : (const char *)word.data;
}
