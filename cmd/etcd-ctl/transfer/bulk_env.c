/* The assignments of a .env file as records of a bulk command. */
#include <sys/stat.h>

#include "bulk.h"

/* Editors save files without a final newline, so a file is taken to be complete. */
static bool may_be_cut(const struct input *input)
{
    struct stat st;
    return input->unterminated && (fstat(input->fd, &st) < 0 || !S_ISREG(st.st_mode));
}

int bulk_env_take(struct bulk_in *in, struct bytes line, struct cli_pair *out, struct errmsg *em)
{
    const struct input_env env = {.dialect = in->o->dialect,
                                  .prefix = in->o->plan.prefix,
                                  .scratch = &in->json.scratch,
                                  .warnings = &in->warnings,
                                  .number = in->number};
    struct keytext_assignment a;
    const int rc = input_assignment(&in->input, &env, line, &a, em);
    if (rc <= 0) return rc;
    in->continued = a.further_lines;
    if (!a.shows_end && may_be_cut(&in->input) && bulk_check_end(in, a.text_bytes, em) < 0)
        return E_INVAL;
    *out = (struct cli_pair){.key = a.key, .value = a.value, .has_value = true};
    return 1;
}
