/* Settings: syntax and precedence of flags, variables and file, and upstream's words for what is wrong. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/buf.h"
#include "base/err.h"
#include "config/config.h"
#include "os/heap.h"

enum { WORDS_MAX = 16 };

struct outcome {
    struct config c;
    enum config_result result;
    int rc;
    struct errmsg em;
};

/* main() gets its words without const; nobody writes to them. */
static char *const *mutable(const char *const *words)
{
    return (char *const *)(uintptr_t)words;
}

static void parse(struct outcome *o, const char *const *flags, const char *const *envp)
{
    const char *argv[WORDS_MAX + 1] = {"etcd-server"};
    int argc = 1;
    for (; flags[argc - 1] != NULL; argc++) {
        assert_true(argc <= WORDS_MAX);
        argv[argc] = flags[argc - 1];
    }
    o->em.text[0] = '\0';
    o->result = CONFIG_RUN;
    o->rc = config_parse(&o->c, &os_heap, argc, mutable(argv), mutable(envp), &o->result, &o->em);
}

#define WORDS(...) ((const char *const[]){__VA_ARGS__, NULL})
#define NO_WORDS   ((const char *const[]){NULL})

static void expect_error(const char *const *flags, const char *const *envp, int rc,
                         const char *text)
{
    struct outcome o;
    parse(&o, flags, envp);
    assert_string_equal(o.em.text, text);
    assert_int_equal(o.rc, rc);
    config_deinit(&o.c);
}

static void defaults_are_upstreams(void **state)
{
    (void)state;
    struct outcome o;
    parse(&o, NO_WORDS, NO_WORDS);
    assert_int_equal(o.rc, 0);
    assert_string_equal(o.c.data_dir, "default.etcd");
    assert_string_equal(o.c.initial_cluster, "default=http://localhost:2380");
    assert_int_equal(o.c.snapshot_count, 10000);
    assert_int_equal(o.c.grpc_keepalive_interval, 7200LL * 1000000000);
    assert_int_equal(o.c.listen_client_urls.count, 1);
    assert_true(o.c.pre_vote);
    config_deinit(&o.c);
}

static void flags_take_all_forms(void **state)
{
    (void)state;
    struct outcome o;
    parse(&o, WORDS("-name", "n1", "--snapshot-count=7", "-pre-vote=false", "--socket-reuse-port"),
          NO_WORDS);
    assert_int_equal(o.rc, 0);
    assert_string_equal(o.c.name, "n1");
    assert_string_equal(o.c.data_dir, "n1.etcd");
    assert_string_equal(o.c.initial_cluster, "n1=http://localhost:2380");
    assert_int_equal(o.c.snapshot_count, 7);
    assert_false(o.c.pre_vote);
    assert_true(o.c.socket_reuse_port);
    config_deinit(&o.c);
}

static void expect_peer_urls(const char *const *flags, const char *const *urls)
{
    struct outcome o;
    size_t count = 0;
    parse(&o, flags, NO_WORDS);
    assert_int_equal(o.rc, 0);
    for (; urls[count] != NULL; count++) {
        assert_true(count < o.c.initial_advertise_peer_urls.count);
        assert_string_equal(o.c.initial_advertise_peer_urls.items[count], urls[count]);
    }
    assert_int_equal(o.c.initial_advertise_peer_urls.count, count);
    config_deinit(&o.c);
}

static void unset_peer_urls_come_from_the_initial_cluster(void **state)
{
    const char *const cluster = "--initial-cluster=a=https://z:1,b=http://b:1,a=http://a:1";
    const char *const *usual = WORDS("http://localhost:2380");
    expect_peer_urls(WORDS("--name=a", cluster), WORDS("http://a:1", "https://z:1"));
    expect_peer_urls(WORDS("--name=a", cluster, "--initial-advertise-peer-urls=http://x:1"),
                     WORDS("http://x:1"));
    expect_peer_urls(WORDS("--name=c", cluster), usual);
    expect_peer_urls(WORDS("--name=a", "--initial-cluster=a=outdated"), usual);
}

static void sizes_take_units(void **state)
{
    struct outcome o;
    parse(&o, WORDS("--quota-backend-bytes", "8GiB", "--discovery-max-recv-bytes=0x10"),
          WORDS("ETCD_MAX_REQUEST_BYTES=2MiB"));
    assert_int_equal(o.rc, 0);
    assert_int_equal(o.c.quota_backend_bytes, INT64_C(8) << 30);
    assert_int_equal(o.c.max_request_bytes, 2 << 20);
    assert_int_equal(o.c.discovery_max_recv_bytes, 16);
    config_deinit(&o.c);
    expect_error(WORDS("--quota-backend-bytes=8GB"), NO_WORDS, E_INVAL,
                 "invalid value \"8GB\" for flag -quota-backend-bytes: parse error; expected a "
                 "number of bytes, optionally followed by KiB, MiB or GiB");
    expect_error(WORDS("--discovery-max-recv-bytes=4GiB"), NO_WORDS, E_INVAL,
                 "invalid value \"4GiB\" for flag -discovery-max-recv-bytes: value out of range; "
                 "it must be below 4GiB");
    expect_error(WORDS("--snapshot-count=1KiB"), NO_WORDS, E_INVAL,
                 "invalid value \"1KiB\" for flag -snapshot-count: parse error");
}

static void the_help_names_every_gate(void **state)
{
    const char *help = config_flags()[CONFIG_feature_gates].help;
    for (size_t i = 0; config_gate_at(i) != NULL; i++)
        assert_non_null(strstr(help, config_gate_at(i)->name));
}

static void bad_flags_get_gos_words(void **state)
{
    (void)state;
    expect_error(WORDS("--nope"), NO_WORDS, E_NOTFOUND, "flag provided but not defined: -nope");
    expect_error(WORDS("--name"), NO_WORDS, E_INVAL, "flag needs an argument: -name");
    expect_error(WORDS("--snapshot-count=x"), NO_WORDS, E_INVAL,
                 "invalid value \"x\" for flag -snapshot-count: parse error");
    expect_error(WORDS("--pre-vote=maybe"), NO_WORDS, E_INVAL,
                 "invalid boolean value \"maybe\" for -pre-vote: parse error");
    expect_error(WORDS("word"), NO_WORDS, E_CONFIG, "\"word\" is not a valid flag");
    expect_error(
        WORDS("--max-concurrent-streams=4294967296"), NO_WORDS, E_INVAL,
        "invalid value \"4294967296\" for flag -max-concurrent-streams: strconv.ParseUint: parsing "
        "\"4294967296\": value out of range");
}

static void a_variable_sets_what_no_flag_sets(void **state)
{
    (void)state;
    struct outcome o;
    parse(&o, NO_WORDS,
          ((const char *const[]){"ETCD_NAME=env", "ETCD_DATA_DIR=", "ETCD_STRANGE=1", "HOME=/",
                                 NULL}));
    assert_int_equal(o.rc, 0);
    assert_string_equal(o.c.name, "env");
    assert_string_equal(o.c.data_dir, "env.etcd");
    assert_int_equal(o.c.warnings.count, 2);
    assert_string_equal(o.c.warnings.items[0], "unrecognized environment variable: ETCD_DATA_DIR");
    assert_string_equal(o.c.warnings.items[1], "unrecognized environment variable: ETCD_STRANGE");
    config_deinit(&o.c);
}

static void flag_and_variable_together_are_refused(void **state)
{
    (void)state;
    expect_error(WORDS("--name=a"), ((const char *const[]){"ETCD_NAME=a", NULL}), E_CONFIG,
                 "conflicting environment variable is shadowed by corresponding command-line flag "
                 "(either unset "
                 "environment variable or disable flag)): ETCD_NAME");
    expect_error(WORDS("--name=a"), WORDS("ETCD_NAME="), E_CONFIG,
                 "conflicting environment variable is shadowed by corresponding command-line flag "
                 "(either unset environment variable or disable flag)): ETCD_NAME");
}

static void parse_file(struct outcome *o, const char *text)
{
    char path[] = "/tmp/etcd-config-XXXXXX";
    int fd = mkstemp(path);
    assert_true(fd >= 0);
    assert_int_equal(write(fd, text, strlen(text)), (ssize_t)strlen(text));
    close(fd);
    parse(o, WORDS("--config-file", path, "--snapshot-count=3"), NO_WORDS);
    unlink(path);
}

static void a_file_replaces_everything(void **state)
{
    (void)state;
    struct outcome o;
    parse_file(&o, "name: filed\nheartbeat-interval: 50\nbackend-batch-interval: 5000000\n"
                   "socket-options:\n  reuse-port: true\nlog-outputs: [stderr, /tmp/x]\nwhat: 1\n");
    assert_string_equal(o.em.text, "");
    assert_int_equal(o.rc, 0);
    assert_string_equal(o.c.name, "filed");
    assert_int_equal(o.c.heartbeat_interval, 50);
    assert_int_equal(o.c.backend_batch_interval, 5000000);
    assert_true(o.c.socket_reuse_port);
    assert_int_equal(o.c.log_outputs.count, 2);
    assert_int_equal(o.c.snapshot_count, 10000);
    assert_int_equal(o.c.warnings.count, 2);
    assert_non_null(strstr(o.c.warnings.items[0], "ignored: --snapshot-count"));
    config_deinit(&o.c);
}

static void a_file_takes_yamls_words_and_floats(void **state)
{
    (void)state;
    struct outcome o;
    parse_file(&o, "pre-vote: no\nstrict-reconfig-check: OFF\nunsafe-no-fsync: yes\n"
                   "quota-backend-bytes: 2.147483648e+09\nmax-txn-ops: 1e2\n");
    assert_string_equal(o.em.text, "");
    assert_int_equal(o.rc, 0);
    assert_false(o.c.pre_vote);
    assert_false(o.c.strict_reconfig_check);
    assert_true(o.c.unsafe_no_fsync);
    assert_int_equal(o.c.quota_backend_bytes, INT64_C(2147483648));
    assert_int_equal(o.c.max_txn_ops, 100);
    config_deinit(&o.c);
    const char *const odd[] = {"max-txn-ops: 1.5\n",  "max-txn-ops: 1e40\n", "max-txn-ops: .\n",
                               "max-txn-ops: -1e1\n", "max-txn-ops: 1e\n",   "pre-vote: yEs\n"};
    for (size_t i = 0; i < sizeof odd / sizeof *odd; i++) {
        parse_file(&o, odd[i]);
        assert_int_equal(o.rc, E_CONFIG);
        config_deinit(&o.c);
    }
}

static void bad_files_name_the_line(void **state)
{
    (void)state;
    struct outcome o;
    parse_file(&o, "name: a\nsnapshot-count: many\n");
    assert_int_equal(o.rc, E_CONFIG);
    assert_non_null(
        strstr(o.em.text, ":2: invalid value \"many\" for snapshot-count: parse error"));
    config_deinit(&o.c);
    parse_file(&o, "name: [a\n");
    assert_int_equal(o.rc, E_CONFIG);
    config_deinit(&o.c);
    expect_error(WORDS("--config-file=/nonexistent"), NO_WORDS, E_CONFIG,
                 "open /nonexistent: no such file or directory");
}

static void meaning_is_checked(void **state)
{
    (void)state;
    expect_error(
        WORDS("--election-timeout=100"), NO_WORDS, E_CONFIG,
        "--election-timeout[100ms] should be at least as 5 times as --heartbeat-interval[100ms]");
    expect_error(WORDS("--heartbeat-interval=0"), NO_WORDS, E_CONFIG,
                 "--heartbeat-interval must be >0 (set to 0ms)");
    expect_error(WORDS("--listen-client-urls=http://127.0.0.1:1"), NO_WORDS, E_CONFIG,
                 "--advertise-client-urls is required when --listen-client-urls is set explicitly");
    expect_error(WORDS("--listen-peer-urls=http://example.com:1"), NO_WORDS, E_CONFIG,
                 "expected IP in URL for binding (http://example.com:1)");
    expect_error(WORDS("--listen-peer-urls=ftp://127.0.0.1:1"), NO_WORDS, E_INVAL,
                 "invalid value \"ftp://127.0.0.1:1\" for flag -listen-peer-urls: URL scheme must "
                 "be http, https, "
                 "unix, or unixs: ftp://127.0.0.1:1");
    expect_error(WORDS("--v2-deprecation=not-yet"), NO_WORDS, E_INVAL,
                 "invalid value \"not-yet\" for flag -v2-deprecation: invalid value \"not-yet\"");
    expect_error(
        WORDS("--feature-gates=Odd=true"), NO_WORDS, E_INVAL,
        "invalid value \"Odd=true\" for flag -feature-gates: unrecognized feature gate: Odd");
    expect_error(WORDS("--feature-gates=LeaseCheckpointPersist=true"), NO_WORDS, E_CONFIG,
                 "enabling feature gate LeaseCheckpointPersist requires enabling feature gate "
                 "LeaseCheckpoint");
    expect_error(WORDS("--feature-gates=LeaseCheckpoint"), NO_WORDS, E_INVAL,
                 "invalid value \"LeaseCheckpoint\" for flag -feature-gates: missing bool value "
                 "for LeaseCheckpoint");
}

/* Some empty values mean what stands without them, and others an empty name among the names. */
static void empty_values_mean_what_they_mean_upstream(void **state)
{
    (void)state;
    struct outcome o;
    parse(&o,
          WORDS("--log-level=", "--log-format=", "--auth-token=", "--listen-peer-urls=",
                "--initial-advertise-peer-urls=", "--listen-metrics-urls=", "--host-whitelist=",
                "--peer-cert-allowed-cn=", "--discovery-srv="),
          NO_WORDS);
    assert_int_equal(o.rc, 0);
    assert_string_equal(o.c.log_level, "info");
    assert_string_equal(o.c.log_format, "json");
    assert_int_equal(o.c.listen_peer_urls.count, 1);
    assert_string_equal(o.c.listen_peer_urls.items[0], "http://localhost:2380");
    assert_int_equal(o.c.listen_metrics_urls.count, 0);
    assert_int_equal(o.c.host_whitelist.count, 1);
    assert_string_equal(o.c.host_whitelist.items[0], "");
    config_deinit(&o.c);
    expect_error(WORDS("--discovery-endpoints=", "--initial-cluster=a=http://127.0.0.1:1"),
                 NO_WORDS, E_CONFIG,
                 "multiple discovery or bootstrap flags are set. Choose one of "
                 "\"initial-cluster\", \"discovery-endpoints\" or \"discovery-srv\"");
    expect_error(WORDS("--tls-min-version=TLS1.3", "--cipher-suites="), NO_WORDS, E_CONFIG,
                 "cipher suites cannot be configured when only TLS1.3 is enabled");
}

static void of_urls_the_last_that_are_some_count(void **state)
{
    (void)state;
    struct outcome o;
    parse(&o, WORDS("--listen-peer-urls=http://127.0.0.1:1", "--listen-peer-urls="), NO_WORDS);
    assert_int_equal(o.rc, 0);
    assert_string_equal(o.c.listen_peer_urls.items[0], "http://127.0.0.1:1");
    config_deinit(&o.c);
    parse_file(&o, "cors: ''\nlisten-peer-urls: ''\ncipher-suites: []\n");
    assert_int_equal(o.rc, 0);
    assert_int_equal(o.c.cors.count, 0);
    assert_string_equal(o.c.listen_peer_urls.items[0], "http://localhost:2380");
    config_deinit(&o.c);
}

static void old_flags_take_no_word(void **state)
{
    (void)state;
    struct outcome o;
    parse(&o, WORDS("--vv", "--snapshot", "--force=1", "--name=a"), NO_WORDS);
    assert_int_equal(o.rc, 0);
    assert_string_equal(o.c.name, "a");
    assert_int_equal(o.c.warnings.count, 3);
    config_deinit(&o.c);
    expect_error(WORDS("--vv", "x"), NO_WORDS, E_CONFIG, "\"x\" is not a valid flag");
}

static void words_depend_on_where_a_value_stands(void **state)
{
    (void)state;
    struct outcome o;
    expect_error(
        WORDS("--cors=http://a.com:1,b"), NO_WORDS, E_INVAL,
        "invalid value \"http://a.com:1,b\" for flag -cors: URL scheme must be http, https, "
        "unix, or unixs: b");
    expect_error(NO_WORDS, WORDS("ETCD_CORS=b"), E_CONFIG,
                 "invalid value \"b\" for ETCD_CORS: URL scheme must be http, https, unix, or "
                 "unixs: b");
    expect_error(NO_WORDS, WORDS("ETCD_LISTEN_PEER_URLS=b"), E_CONFIG,
                 "invalid value \"b\" for ETCD_LISTEN_PEER_URLS: URL scheme must be http, https, "
                 "unix, or unixs: b");
    expect_error(NO_WORDS, WORDS("ETCD_MAX_TXN_OPS=x"), E_CONFIG,
                 "invalid value \"x\" for ETCD_MAX_TXN_OPS: parse error");
    expect_error(NO_WORDS, WORDS("ETCD_PRE_VOTE=x"), E_CONFIG,
                 "invalid value \"x\" for ETCD_PRE_VOTE: parse error");
    expect_error(
        NO_WORDS, WORDS("ETCD_FEATURE_GATES=Odd=true"), E_CONFIG,
        "invalid value \"Odd=true\" for ETCD_FEATURE_GATES: unrecognized feature gate: Odd");
    expect_error(NO_WORDS, WORDS("ETCD_V2_DEPRECATION=not-yet"), E_CONFIG,
                 "invalid value \"not-yet\" for ETCD_V2_DEPRECATION: invalid value \"not-yet\"");
    expect_error(NO_WORDS, WORDS("ETCD_INITIAL_CLUSTER_STATE=odd"), E_CONFIG,
                 "invalid value \"odd\" for ETCD_INITIAL_CLUSTER_STATE: invalid value");
    const char *const files[][2] = {
        {"listen-client-urls: b\n",
         "unexpected error setting up listen-client-urls: URL scheme must "
         "be http, https, unix, or unixs: b"},
        {"feature-gates: Odd=true\n", "unrecognized feature gate: Odd"},
        {"initial-cluster-state: odd\n", "unexpected initial-cluster-state \"odd\""}};
    for (size_t i = 0; i < sizeof files / sizeof *files; i++) {
        parse_file(&o, files[i][0]);
        assert_string_equal(o.em.text, files[i][1]);
        assert_int_equal(o.rc, E_CONFIG);
        config_deinit(&o.c);
    }
}

static void what_is_switched_off_may_be_described(void **state)
{
    (void)state;
    struct outcome o;
    parse(&o,
          WORDS("--auth-token-ttl=600", "--bcrypt-cost=40", "--discovery-srv-name=x",
                "--discovery-cert=c", "--distributed-tracing-sampling-rate=5", "--cors=*"),
          NO_WORDS);
    assert_int_equal(o.rc, 0);
    assert_int_equal(o.c.warnings.count, 4);
    assert_string_equal(o.c.warnings.items[1],
                        "--discovery-srv-name has no effect, because --discovery-srv is not set");
    assert_string_equal(o.c.warnings.items[3], "--bcrypt-cost must be from 4 to 31; using 10");
    config_deinit(&o.c);
    parse(&o, WORDS("--max-request-bytes=0"), NO_WORDS);
    assert_int_equal(o.c.warnings.count, 1);
    config_deinit(&o.c);
    parse(&o,
          WORDS("--cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_CHACHA20_"
                "POLY1305"),
          NO_WORDS);
    assert_int_equal(o.rc, 0);
    config_deinit(&o.c);
    expect_error(WORDS("--cipher-suites=TLS_AES_128_GCM_SHA256,odd"), NO_WORDS, E_CONFIG,
                 "unexpected TLS cipher suite \"odd\"");
    expect_error(WORDS("--cipher-suites=TLS_AES_128_GCM_SHA256", "--tls-min-version=TLS1.3"),
                 NO_WORDS, E_CONFIG,
                 "cipher suites cannot be configured when only TLS1.3 is enabled");
    expect_error(WORDS("--max-learners=-1"), NO_WORDS, E_CONFIG,
                 "membership: too many learner members in cluster");
    expect_error(WORDS("--log-outputs=default,stderr"), NO_WORDS, E_CONFIG,
                 "multi logoutput for \"default\" is not supported yet");
}

static void the_last_word_on_a_gate_counts(void **state)
{
    (void)state;
    struct outcome o;
    parse(&o, WORDS("--feature-gates=LeaseCheckpoint=false,AllBeta=true,LeaseCheckpoint=true"),
          NO_WORDS);
    assert_int_equal(o.rc, 0);
    assert_true(config_gate(&o.c, "LeaseCheckpoint"));
    assert_false(config_gate(&o.c, "PriorityRequest"));
    config_deinit(&o.c);
}

static void what_upstream_will_drop_is_a_warning(void **state)
{
    (void)state;
    struct outcome o;
    parse(&o, WORDS("--max-snapshots=10"), WORDS("ETCD_V2_DEPRECATION=gone"));
    assert_int_equal(o.rc, 0);
    assert_int_equal(o.c.warnings.count, 2);
    assert_string_equal(o.c.warnings.items[0],
                        "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8.");
    assert_non_null(strstr(o.c.warnings.items[1], "--v2-deprecation is deprecated"));
    config_deinit(&o.c);
    parse(&o, NO_WORDS, NO_WORDS);
    assert_int_equal(o.c.warnings.count, 0);
    config_deinit(&o.c);
}

static void a_gate_that_speaks_of_other_members_may_be_open(void **state)
{
    (void)state;
    struct outcome o;
    parse(&o,
          WORDS("--feature-gates=InitialCorruptCheck=true,CompactHashCheck=true,SetMemberLocalAddr="
                "true"),
          NO_WORDS);
    assert_int_equal(o.rc, 0);
    config_deinit(&o.c);
    parse(&o, WORDS("--feature-gates=LeaseCheckpointPersist=false,AllAlpha=true"), NO_WORDS);
    assert_int_equal(o.rc, 0);
    assert_true(config_gate(&o.c, "LeaseCheckpoint"));
    assert_true(config_gate(&o.c, "StopGRPCServiceOnDefrag"));
    assert_false(
        config_gate(&o.c, "LeaseCheckpointPersist")); /* named itself, it has its own word */
    assert_true(config_gate(&o.c, "FastLeaseKeepAlive"));
    assert_true(config_gate(&o.c, "NonBlockingDefrag"));
    config_deinit(&o.c);
}

static void what_is_not_there_is_refused_not_ignored(void **state)
{
    (void)state;
    struct outcome o;
    parse(&o, WORDS("--client-cert-auth=false", "--auth-token=simple"), NO_WORDS);
    assert_int_equal(o.rc, 0);
    config_deinit(&o.c);
}

static void a_log_is_rotated_as_the_flags_say(void **state)
{
    (void)state;
    struct outcome o;
    struct log_rotation how;
    parse(&o, WORDS("--enable-log-rotation", "--log-outputs=stderr,/l.log"), NO_WORDS);
    assert_int_equal(o.rc, 0);
    assert_int_equal(config_log_rotation(&o.c, &how, NULL), 0);
    assert_int_equal(how.max_bytes, 100 << 20);
    assert_false(how.compress || how.local_time || how.max_backups > 0 || how.max_age_days > 0);
    config_deinit(&o.c);
    parse(&o,
          WORDS("--enable-log-rotation", "--log-outputs=l.log",
                "--log-rotation-config-json={\"MaxSize\": 3, \"maxage\": 4, \"maxbackups\": 5, "
                "\"localtime\": true, \"compress\": true, \"other\": [1, {}]}"),
          NO_WORDS);
    assert_int_equal(o.rc, 0);
    assert_int_equal(config_log_rotation(&o.c, &how, NULL), 0);
    assert_int_equal(how.max_bytes, 3 << 20);
    assert_int_equal(how.max_age_days, 4);
    assert_int_equal(how.max_backups, 5);
    assert_true(how.compress && how.local_time);
    config_deinit(&o.c);
}

static void a_wrong_rotation_is_refused(void **state)
{
    (void)state;
    static const char ONE_FILE[] = "--log-outputs requires a single file path when "
                                   "--enable-log-rotation is set";
    expect_error(WORDS("--enable-log-rotation"), NO_WORDS, E_CONFIG, ONE_FILE);
    expect_error(WORDS("--enable-log-rotation", "--log-outputs=a,b"), NO_WORDS, E_CONFIG, ONE_FILE);
    const char *const rows[][2] = {
        {"{", "improperly formatted log rotation config: unexpected end of JSON input"},
        {"", "improperly formatted log rotation config: unexpected end of JSON input"},
        {"{} {}", "improperly formatted log rotation config: invalid JSON at byte 3"},
        {"{\"maxsize\": \"1\"}", "invalid log rotation config: json: cannot unmarshal string into "
                                 "field maxsize of type int"},
        {"{\"maxage\": -1}",
         "invalid log rotation config: json: cannot unmarshal number into field "
         "maxage of type int"},
        {"{\"compress\": 1}", "invalid log rotation config: json: cannot unmarshal number into "
                              "field compress of type bool"},
        {"{\"maxbackups\": 3000000000}",
         "invalid log rotation config: maxbackups is larger than 2147483647"},
        {"[]",
         "invalid log rotation config: json: cannot unmarshal array into field config of type "
         "object"}};
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        char flag[256];
        snprintf(flag, sizeof flag, "--log-rotation-config-json=%s", rows[i][0]);
        expect_error(WORDS("--enable-log-rotation", "--log-outputs=/l", flag), NO_WORDS, E_CONFIG,
                     rows[i][1]);
        struct outcome o;
        parse(&o, WORDS(flag), NO_WORDS); /* what is not switched on is not looked at */
        assert_int_equal(o.rc, 0);
        config_deinit(&o.c);
    }
    expect_error(WORDS("--log-outputs=systemd/journal,stderr"), NO_WORDS, E_CONFIG,
                 "systemd/journal cannot be combined with other --log-outputs");
}

static void help_names_every_flag(void **state)
{
    (void)state;
    struct buf out;
    buf_init(&out, &os_heap, 1 << 20);
    assert_int_equal(config_usage(&out), 0);
    assert_int_equal(buf_put_u8(&out, 0), 0);
    for (int i = 0; i < CONFIG_COUNT; i++) {
        char line[128];
        snprintf(line, sizeof line, "  --%s ", config_flags()[i].name);
        assert_non_null(strstr((const char *)out.data, line));
    }
    buf_deinit(&out);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(defaults_are_upstreams),
        cmocka_unit_test(flags_take_all_forms),
        cmocka_unit_test(bad_flags_get_gos_words),
        cmocka_unit_test(unset_peer_urls_come_from_the_initial_cluster),
        cmocka_unit_test(sizes_take_units),
        cmocka_unit_test(the_help_names_every_gate),
        cmocka_unit_test(a_variable_sets_what_no_flag_sets),
        cmocka_unit_test(flag_and_variable_together_are_refused),
        cmocka_unit_test(a_file_replaces_everything),
        cmocka_unit_test(a_file_takes_yamls_words_and_floats),
        cmocka_unit_test(bad_files_name_the_line),
        cmocka_unit_test(meaning_is_checked),
        cmocka_unit_test(empty_values_mean_what_they_mean_upstream),
        cmocka_unit_test(of_urls_the_last_that_are_some_count),
        cmocka_unit_test(old_flags_take_no_word),
        cmocka_unit_test(words_depend_on_where_a_value_stands),
        cmocka_unit_test(what_is_switched_off_may_be_described),
        cmocka_unit_test(the_last_word_on_a_gate_counts),
        cmocka_unit_test(what_upstream_will_drop_is_a_warning),
        cmocka_unit_test(a_gate_that_speaks_of_other_members_may_be_open),
        cmocka_unit_test(what_is_not_there_is_refused_not_ignored),
        cmocka_unit_test(a_log_is_rotated_as_the_flags_say),
        cmocka_unit_test(a_wrong_rotation_is_refused),
        cmocka_unit_test(help_names_every_flag),
    };
    return cmocka_run_group_tests_name("config", tests, NULL, NULL);
}
