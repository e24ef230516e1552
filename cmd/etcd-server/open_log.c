/* Turns the logging flags into the options of the log. */
#include "open_log.h"

#include <string.h>

#include "base/err.h"
#include "os/log_output.h"

/* The options, and what they point to. */
struct settings {
    struct os_log_opts opts;
    const char *outputs[OS_LOG_OUTPUTS_MAX];
    struct log_rotation rotation;
};

static int read_settings(const struct config *c, struct settings *s, struct errmsg *em)
{
    struct os_log_opts *o = &s->opts;
    *o = (struct os_log_opts){.level = LOG_INFO,
                              .console = strcmp(c->log_format, "console") == 0,
                              .outputs = s->outputs,
                              .never_blocks = true};
    if (c->log_outputs.count > OS_LOG_OUTPUTS_MAX) {
        errmsg_set(em, "--log-outputs has more than %d items, the limit", OS_LOG_OUTPUTS_MAX);
        return E_CONFIG;
    }
    for (size_t i = 0; i < c->log_outputs.count; i++) {
        bool is_default = strcmp(c->log_outputs.items[i], "default") == 0;
        s->outputs[o->output_count++] = is_default ? "stderr" : c->log_outputs.items[i];
    }
    int rc = os_log_level_parse(c->log_level, &o->level);
    if (rc < 0 || !c->enable_log_rotation) return rc;
    o->rotation = &s->rotation;
    return config_log_rotation(c, &s->rotation, em);
}

int open_log(const struct config *c, struct os_log **out, struct errmsg *em)
{
    struct settings s;
    const int rc = read_settings(c, &s, em);
    return rc < 0 ? rc : os_log_open(&s.opts, out, em);
}

int check_log(const struct config *c, struct errmsg *em)
{
    struct settings s;
    int rc = read_settings(c, &s, em);
    const struct log_output_opts how = {.rotation = s.opts.rotation};
    for (size_t i = 0; rc == 0 && i < s.opts.output_count; i++)
        rc = log_output_check(s.outputs[i], &how, c->data_dir, em);
    return rc;
}
