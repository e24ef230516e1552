/* Each row of the table of upstream's flags: that the server knows it, with its default, variable and key, and never
 * passes over a value in silence. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/buf.h"
#include "base/err.h"
#include "base/text.h"
#include "config/config.h"
#include "os/heap.h"
#include "shared.h"

enum { COLUMNS = 5, LINE_BYTES_MAX = 4096, ROWS_LEAST = 110 };

/* name, type, default, variable, key */
struct row {
    char text[LINE_BYTES_MAX];
    const char *column[COLUMNS];
};

static bool row_split(struct row *r, const char *line, size_t len)
{
    if (len == 0 || len >= LINE_BYTES_MAX || line[0] == '#' || strncmp(line, "gate:", 5) == 0)
        return false;
    memcpy(r->text, line, len);
    r->text[len] = '\0';
    char *at = r->text;
    for (int i = 0; i < COLUMNS; i++) {
        r->column[i] = at;
        at = strchr(at, '\t');
        if (at == NULL) return false;
        *at++ = '\0';
    }
    if (strcmp(r->column[2], "''") == 0) r->column[2] = "";
    if (strcmp(r->column[4], "-") == 0) r->column[4] = "";
    return strcmp(r->column[0], "name") != 0 && strncmp(r->column[0], "help", 4) != 0;
}

static void each_row(void (*check)(const struct row *r))
{
    char path[SHARED_PATH_BYTES_MAX];
    SHARED_OR_SKIP("spec/server-flags.tsv", path);
    size_t len = 0;
    size_t rows = 0;
    char *text = shared_read(path, &len);
    assert_non_null(text);
    for (const char *at = text; *at != '\0';) {
        static struct row r;
        size_t line = strcspn(at, "\n");
        if (row_split(&r, at, line)) {
            check(&r);
            rows++;
        }
        at += line + (at[line] == '\n');
    }
    free(text);
    assert_true(rows >= ROWS_LEAST);
}

static const struct config_flag *flag_of(const struct row *r)
{
    enum config_id id = config__find(r->column[0], strlen(r->column[0]));
    if (id == CONFIG_COUNT) fail_msg("no flag --%s", r->column[0]);
    return &config_flags()[id];
}

static bool starts_with(const char *text, const char *start)
{
    return strncmp(text, start, strlen(start)) == 0;
}

/* --- defaults, variables, keys ------------------------------------------------------------------ */

static void check_default(const struct row *r)
{
    const struct config_flag *f = flag_of(r);
    /* Upstream's "*" admits every web page. */
    const bool is_closed = strcmp(f->name, "cors") == 0 || strcmp(f->name, "host-whitelist") == 0;
    const char *expected = is_closed ? "" : r->column[2];
    if (strcmp(f->default_text, expected) != 0)
        fail_msg("--%s: default '%s', not '%s'", f->name, f->default_text, expected);
    if (strcmp(f->yaml, r->column[4]) != 0)
        fail_msg("--%s: key '%s', not '%s'", f->name, f->yaml, r->column[4]);
}

static void each_flag_has_upstreams_default_and_key(void **state)
{
    (void)state;
    each_row(check_default);
}

static int parse(struct config *c, const char *flag, const char *variable, struct errmsg *em)
{
    const char *argv[] = {"etcd-server", flag, NULL};
    const char *envp[] = {variable, NULL};
    enum config_result result = CONFIG_RUN;
    em->text[0] = '\0';
    return config_parse(c, &os_heap, flag == NULL ? 1 : 2, (char *const *)(uintptr_t)argv,
                        (char *const *)(uintptr_t)envp, &result, em);
}

static void expect_origin(const struct row *r, const char *flag, const char *variable,
                          enum config_origin origin)
{
    struct config c;
    struct errmsg em;
    int rc = parse(&c, flag, variable, &em);
    /* Set by itself it wants the other flag, which shows that it was read. */
    bool wants_other = rc == E_CONFIG &&
                       starts_with(em.text, "--advertise-client-urls is required");
    if (rc < 0 && !wants_other) fail_msg("--%s: %s", r->column[0], em.text);
    assert_int_equal(c.origin[config__find(r->column[0], strlen(r->column[0]))], origin);
    config_deinit(&c);
}

static bool is_about_the_program(const struct row *r)
{
    return strcmp(r->column[0], "version") == 0 || strcmp(r->column[0], "config-file") == 0;
}

/* Of these, none is the default, and a value without a name is refused. */
static bool needs_names(const struct row *r)
{
    return strcmp(r->column[0], "cipher-suites") == 0 ||
           strcmp(r->column[0], "discovery-endpoints") == 0;
}

static void check_forms(const struct row *r)
{
    char flag[LINE_BYTES_MAX];
    char variable[LINE_BYTES_MAX];
    if (is_about_the_program(r) || needs_names(r)) return;
    snprintf(flag, sizeof flag, "--%s=%s", r->column[0], r->column[2]);
    expect_origin(r, flag, NULL, CONFIG_FROM_FLAG);
    if (r->column[2][0] == '\0') return; /* an empty variable is none */
    snprintf(variable, sizeof variable, "%s=%s", r->column[3], r->column[2]);
    expect_origin(r, NULL, variable, CONFIG_FROM_VARIABLE);
}

static void each_default_may_be_given_as_flag_and_variable(void **state)
{
    (void)state;
    each_row(check_forms);
}

/* --- the file ----------------------------------------------------------------------------------- */

/* "a: b" becomes two lines, the second one indented. */
static void write_key(FILE *file, const char *path, const char *value)
{
    int depth = 0;
    for (const char *at = path;; depth++) {
        const char *next = strstr(at, ": ");
        size_t len = next == NULL ? strlen(at) : (size_t)(next - at);
        fprintf(file, "%*s%.*s:", 2 * depth, "", (int)len, at);
        if (next == NULL) break;
        fprintf(file, "\n");
        at = next + 2;
    }
    fprintf(file, " '%s'\n", value);
}

static void check_key(const struct row *r)
{
    char path[] = "/tmp/etcd-flags-XXXXXX";
    char flag[64];
    if (r->column[4][0] == '\0' || r->column[2][0] == '\0') return;
    int fd = mkstemp(path);
    assert_true(fd >= 0);
    FILE *file = fdopen(fd, "w");
    assert_non_null(file);
    write_key(file, r->column[4], r->column[2]);
    fclose(file);
    snprintf(flag, sizeof flag, "--config-file=%s", path);
    expect_origin(r, flag, NULL, CONFIG_FROM_FILE);
    unlink(path);
}

static void each_default_may_stand_in_the_file(void **state)
{
    (void)state;
    each_row(check_key);
}

/* --- texts -------------------------------------------------------------------------------------- */

static void refusals_have_upstreams_words(void **state)
{
    (void)state;
    static const struct {
        const char *flag, *text;
    } rows[] = {
        {"--heartbeat-interval=0", "--heartbeat-interval must be >0 (set to 0ms)"},
        {"--election-timeout=0", "--election-timeout must be >0 (set to 0ms)"},
        {"--election-timeout=400",
         "--election-timeout[400ms] should be at least as 5 times as --heartbeat-interval[100ms]"},
        {"--election-timeout=50001",
         "--election-timeout[50001ms] is too long, and should be set less than 50000ms"},
        {"--initial-cluster-state=old",
         "invalid value \"old\" for flag -initial-cluster-state: invalid value"},
        {"--v2-deprecation=not-yet",
         "invalid value \"not-yet\" for flag -v2-deprecation: invalid value \"not-yet\""},
        {"--discovery-fallback=maybe",
         "invalid value \"maybe\" for flag -discovery-fallback: invalid value"},
        {"--discovery-fallback=proxy", "v2 proxy is deprecated, and --discovery-fallback can't be "
                                       "configured as \"proxy\""},
        {"--auto-compaction-mode=hourly", "unknown auto-compaction-mode \"hourly\""},
        {"--auto-compaction-mode=", "undefined auto-compaction-mode"},
        {"--auto-compaction-retention=x",
         "error parsing auto-compaction-retention: time: invalid duration \"x\""},
        {"--tls-min-version=TLS1.1",
         "unexpected TLS version \"TLS1.1\" (must be one of: TLS1.2, TLS1.3)"},
        {"--logger=glog", "unknown logger option \"glog\""},
        {"--logger=capnslog", "--logger=capnslog is removed in v3.5"},
        {"--log-format=xml", "unknown log format: xml, supported values json, console"},
        {"--log-level=loud", "unrecognized level: \"loud\""},
        {"--feature-gates=Nope=true",
         "invalid value \"Nope=true\" for flag -feature-gates: unrecognized feature gate: Nope"},
        {"--feature-gates=LeaseCheckpoint",
         "invalid value \"LeaseCheckpoint\" for flag "
         "-feature-gates: missing bool value for LeaseCheckpoint"},
        {"--compact-hash-check-time=0s", "--compact-hash-check-time must be >0 (set to 0s)"},
        {"--max-concurrent-streams=4294967296",
         "invalid value \"4294967296\" for flag -max-concurrent-streams: strconv.ParseUint: "
         "parsing \"4294967296\": value out of range"},
        {"--grpc-keepalive-min-time=5",
         "invalid value \"5\" for flag -grpc-keepalive-min-time: parse error"},
        {"--pre-vote=maybe", "invalid boolean value \"maybe\" for -pre-vote: parse error"},
        {"--experimental-enable-v2v3=/v2",
         "flag provided but not defined: -experimental-enable-v2v3"},
        {"word", "\"word\" is not a valid flag"},
        {"--corrupt-check-time=-1s", "--corrupt-check-time must be >=0 (set to -1s)"},
        {"--cipher-suites=", "unexpected TLS cipher suite \"\""},
        {"--cipher-suites=TLS_AES_128_GCM_SHA256,", "unexpected TLS cipher suite \"\""},
        {"--log-outputs=", "open sink \"\": open : no such file or directory"},
        {"--log-outputs=stderr,", "open sink \"\": open : no such file or directory"},
        {"--discovery-endpoints=", "both --discovery-token and --discovery-endpoints must be set"},
        {"--logger=", "unknown logger option \"\""},
        {"--cors=", "invalid value \"\" for flag -cors: URL scheme must be http, https, unix, or "
                    "unixs: "},
        {"--cors=*,", "invalid value \"*,\" for flag -cors: URL scheme must be http, https, unix, "
                      "or unixs: *"},
        {"--listen-metrics-urls=http://127.0.0.1:1,",
         "invalid value \"http://127.0.0.1:1,\" for flag -listen-metrics-urls: URL scheme must be "
         "http, https, unix, or unixs: "},
        {"--listen-client-urls=",
         "--advertise-client-urls is required when --listen-client-urls is set explicitly"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        struct config c;
        struct errmsg em;
        int rc = parse(&c, rows[i].flag, NULL, &em);
        assert_string_equal(em.text, rows[i].text);
        assert_true(rc < 0);
        config_deinit(&c);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_flag_has_upstreams_default_and_key),
        cmocka_unit_test(each_default_may_be_given_as_flag_and_variable),
        cmocka_unit_test(each_default_may_stand_in_the_file),
        cmocka_unit_test(refusals_have_upstreams_words),
    };
    return cmocka_run_group_tests_name("server: flag table", tests, NULL, NULL);
}
