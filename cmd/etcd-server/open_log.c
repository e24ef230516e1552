/* Turns the logging flags into the options of the log. */
#include "open_log.h"

#include <string.h>

#include "base/err.h"

int open_log(const struct config *c, struct os_log **out, struct errmsg *em)
{
    const char *outputs[OS_LOG_OUTPUTS_MAX];
    struct os_log_opts o = {.level = LOG_INFO,
                            .console = strcmp(c->log_format, "console") == 0,
                            .outputs = outputs,
                            .never_blocks = true};
    if (c->log_outputs.count > OS_LOG_OUTPUTS_MAX) {
        errmsg_set(em, "--log-outputs has more than %d items, the limit", OS_LOG_OUTPUTS_MAX);
        return E_CONFIG;
    }
    for (size_t i = 0; i < c->log_outputs.count; i++) {
        bool is_default = strcmp(c->log_outputs.items[i], "default") == 0;
        outputs[o.output_count++] = is_default ? "stderr" : c->log_outputs.items[i];
    }
    struct log_rotation rotation;
    int rc = os_log_level_parse(c->log_level, &o.level);
    if (rc == 0 && c->enable_log_rotation) {
        rc = config_log_rotation(c, &rotation, em);
        o.rotation = &rotation;
    }
    return rc < 0 ? rc : os_log_open(&o, out, em);
}
