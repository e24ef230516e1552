/* The usage text, section by section in the order of the table. */
#include <string.h>

#include "base/buf.h"
#include "config/config.h"
#include "config/config_summary.h"

static int put_section(struct buf *out, const char *section)
{
    int rc = buf_put_u8(out, '\n');
    if (rc == 0)
        rc = buf_put_u8(out,
                        (uint8_t)(section[0] - ('a' <= section[0] && section[0] <= 'z' ? 32 : 0)));
    if (rc == 0) rc = buf_put_str(out, section + 1);
    return rc == 0 ? buf_put_str(out, ":\n") : rc;
}

/* What surrounds the help of a flag. The manual has scripts that search for these texts. */
static const struct {
    const char *before, *after;
} NOTES[] = {
    [CONFIG_SUPPORT_SHARED] = {"", ""},
    [CONFIG_SUPPORT_SHARED_IN_FILE] = {"", " Not in upstream, except in its configuration file."},
    [CONFIG_SUPPORT_OURS] = {"", " Not in upstream."},
    [CONFIG_SUPPORT_IGNORED] = {"Ignored: ", ""}};

static int put_flag(struct buf *out, const struct config_flag *f)
{
    bool quoted = f->kind == CONFIG_STRING || f->kind == CONFIG_LIST || f->kind == CONFIG_URLS;
    int rc = quoted ? buf_printf(out, "  --%s '%s'\n", f->name, f->default_text)
                    : buf_printf(out, "  --%s %s\n", f->name, f->default_text);
    if (rc < 0) return rc;
    return buf_printf(out, "    %s%s%s\n", NOTES[f->support].before, f->help,
                      NOTES[f->support].after);
}

const char *config_usage_brief(void)
{
    return "Usage:\n\n"
           "  etcd-server [flags]\n"
           "    Start a member. With --check-config, only check its settings.\n\n"
           "  etcd-server -h | --help | --version\n"
           "    List the flags, or show the version.\n\n"
           "  etcd-server --config-file FILE\n"
           "    Start with only the settings in FILE.\n\n"
           "  etcd-server gateway start | grpc-proxy start\n"
           "    Run a TCP gateway or a gRPC proxy; each has its own --help.\n\n"
           "A member's settings are also variables: --log-level is ETCD_LOG_LEVEL.\n";
}

static const char EXAMPLES[] =
    "\nExamples:\n"
    "  etcd-server --data-dir /var/lib/etcd --auto-compaction-retention 1h\n"
    "  etcd-server --listen-client-urls http://0.0.0.0:2379 \\\n"
    "      --advertise-client-urls http://10.0.0.1:2379\n";

int config_usage(struct buf *out)
{
    int rc = buf_put_str(out, config_usage_brief());
    if (rc == 0) rc = buf_put_str(out, EXAMPLES);
    const char *section = "";
    for (int i = 0; i < CONFIG_COUNT && rc == 0; i++) {
        const struct config_flag *f = &config_flags()[i];
        if (strcmp(f->section, section) != 0) rc = put_section(out, f->section);
        section = f->section;
        if (rc == 0) rc = put_flag(out, f);
    }
    return rc;
}

static bool is_common(const struct config_flag *f)
{
    static const char *const NAMES[] = {"name",
                                        "data-dir",
                                        "listen-peer-urls",
                                        "listen-client-urls",
                                        "initial-advertise-peer-urls",
                                        "advertise-client-urls",
                                        "initial-cluster"};
    for (size_t i = 0; i < sizeof NAMES / sizeof NAMES[0]; i++)
        if (strcmp(f->name, NAMES[i]) == 0) return true;
    return false;
}

int config_summary(struct buf *out)
{
    int rc = buf_put_str(out, config_usage_brief());
    if (rc == 0) rc = buf_put_str(out, EXAMPLES);
    if (rc == 0) rc = put_section(out, "common flags");
    for (int i = 0; i < CONFIG_COUNT && rc == 0; i++)
        if (is_common(&config_flags()[i])) rc = put_flag(out, &config_flags()[i]);
    if (rc < 0) return rc;
    return buf_put_str(out,
                       "\nFor all flags, run `etcd-server --help | less` or `man etcd-server`.\n");
}
