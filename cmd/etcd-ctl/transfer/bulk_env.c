/* The assignments of a .env file as records of a bulk command. */
#include <sys/stat.h>

#include "bulk.h"

/* Editors save files without a final newline, so a long last line tells nothing about a file. Its
 * size still shows a full disk. */
static int check_end(const struct bulk_in *in, size_t record_bytes, struct errmsg *em)
{
    struct stat st;
    if (!in->input.unterminated) return 0;
    const bool is_file = fstat(in->input.fd, &st) == 0 && S_ISREG(st.st_mode);
    return bulk_check_end(in, is_file ? 0 : record_bytes, em);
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
    if (!a.shows_end && check_end(in, a.text_bytes, em) < 0) return E_INVAL;
    *out = (struct cli_pair){.key = a.key, .value = a.value, .has_value = true};
    return 1;
}
