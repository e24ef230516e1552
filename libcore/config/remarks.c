/* Finds the remarks on settings. Those on ignored settings and on our own come from the rows of
 * config.def, so that a new row needs nothing here. */
#include "config/remarks.h"

#include <string.h>

#include "config/former.h"

/* Upstream's settings that have another effect here. */
static const char *const DIFFERENCES[CONFIG_COUNT] = {
    [CONFIG_snapshot_count] = "a snapshot is also taken after 64 MiB of entries",
    [CONFIG_memory_mlock] = "locks all of the process's memory, unless ulimit -l sets a limit",
    [CONFIG_quota_backend_bytes] = "counts the compressed store, which usually holds more data",
    [CONFIG_backend_batch_interval] = "0 means up to 9s instead of 100ms",
    [CONFIG_backend_batch_limit] = "0 means no limit instead of 10000 changes",
    [CONFIG_compaction_batch_limit] = "at most 4096 is used, and 0 does not mean 1000",
    [CONFIG_compaction_sleep_interval] = "0 pauses only while CPU time is short"};

static const char *const GO_VARIABLES[] = {"GOGC", "GOMAXPROCS", "GOMEMLIMIT", "GOTRACEBACK"};

struct listener {
    config_remark_fn fn;
    void *arg;
};

static void remark(const struct listener *l, enum config_remark_kind kind, const char *prefix,
                   const char *name, struct bytes why)
{
    struct errmsg line;
    errmsg_set(&line, "%s%s: %.*s", prefix, name, (int)why.len, (const char *)why.data);
    l->fn(l->arg, kind, line.text);
}

/* Upstream has a variable for each of its flags, but a key only for some. */
static bool upstream_reads(const struct config *c, enum config_id id)
{
    const struct config_flag *f = &config_flags()[id];
    if (f->support == CONFIG_SUPPORT_OURS) return false;
    if (c->origin[id] != CONFIG_FROM_FILE) return f->support != CONFIG_SUPPORT_SHARED_IN_FILE;
    return f->yaml[0] != '\0' || config__former_is_given(c, id);
}

static void remark_on_flag(const struct config *c, enum config_id id, const struct listener *l)
{
    const struct config_flag *f = &config_flags()[id];
    if (c->origin[id] == CONFIG_FROM_DEFAULT || config_is_command(id)) return;
    if (f->support == CONFIG_SUPPORT_IGNORED) {
        remark(l, CONFIG_IGNORED, "--", f->name, bytes_of(f->help, strlen(f->help) - strlen(".")));
    } else if (!upstream_reads(c, id)) {
        remark(l, CONFIG_DIFFERS, "--", f->name,
               bytes_str("takes effect here, but not in upstream"));
    } else if (DIFFERENCES[id] != NULL) {
        remark(l, CONFIG_DIFFERS, "--", f->name, bytes_str(DIFFERENCES[id]));
    }
}

static void remark_on_variable(const char *entry, const struct listener *l)
{
    for (size_t i = 0; i < sizeof GO_VARIABLES / sizeof *GO_VARIABLES; i++) {
        const size_t len = strlen(GO_VARIABLES[i]);
        if (strncmp(entry, GO_VARIABLES[i], len) == 0 && entry[len] == '=')
            remark(l, CONFIG_IGNORED, "", GO_VARIABLES[i], bytes_str("there is no Go runtime"));
    }
}

void config_remarks(const struct config *c, char *const *envp, config_remark_fn fn, void *arg)
{
    const struct listener l = {fn, arg};
    const struct config_gate_row *gate = NULL;
    for (int i = 0; i < CONFIG_COUNT; i++)
        remark_on_flag(c, (enum config_id)i, &l);
    for (size_t i = 0; (gate = config_gate_at(i)) != NULL; i++) {
        if (gate->ignored != NULL && config__gate_is_named(c, gate->name))
            remark(&l, CONFIG_IGNORED, "feature gate ", gate->name, bytes_str(gate->ignored));
    }
    for (; *envp != NULL; envp++)
        remark_on_variable(*envp, &l);
}
