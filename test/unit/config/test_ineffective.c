/* The warnings of settings that have no effect beside the other settings. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "config/config.h"
#include "os/heap.h"

enum { WORDS_MAX = 16, LINE_BYTES_MAX = 512 };

#define REGISTRY "--discovery-token=t --discovery-endpoints=h:1"
#define CLIENT_TLS                                                                                 \
    "--listen-client-urls=https://0.0.0.0:1 --advertise-client-urls=https://h:1 --cert-file=c "    \
    "--key-file=k"
#define METRICS_TLS CLIENT_TLS " --listen-metrics-urls=https://0.0.0.0:3"
#define PEER_TLS    "--listen-peer-urls=https://0.0.0.0:2 --peer-cert-file=c --peer-key-file=k"
#define SUITE       "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"

/* `setting` is warned of beside the flags `without`, and not beside `with`. */
static const struct row {
    const char *setting, *without, *with;
} ROWS[] = {
    {"--quota-compaction=70", "--quota-backend-bytes=-1", ""},
    {"--quota-reserve=10", "--quota-backend-bytes=-1", ""},
    {"--auto-compaction-mode=revision", "", "--auto-compaction-retention=5"},
    {"--auto-compaction-mode=revision", "--auto-compaction-retention=5m",
     "--auto-compaction-retention=5"},
    {"--auto-defrag-delay=1m", "--auto-defrag=false", "--auto-defrag=false --quota-compaction=70"},
    {"--compact-hash-check-time=5s", "", "--feature-gates=AllAlpha=true"},
    {"--allow-repeated-force", "", "--force-new-cluster"},
    {"--discovery-srv-name=a", "", "--discovery-srv=example"},
    {"--discovery-dial-timeout=9s", "--discovery-srv=example", REGISTRY},
    {"--discovery-insecure-transport=false", "", REGISTRY},
    {"--initial-cluster-token=a", REGISTRY, "--discovery-srv=example"},
    {"--discovery-user=a", REGISTRY " --discovery-auth-token=t", REGISTRY},
    {"--discovery-password=a", REGISTRY, REGISTRY " --discovery-user=a"},
    {"--discovery-cacert=a", REGISTRY " --discovery-insecure-skip-tls-verify", REGISTRY},
    {"--auto-tls", CLIENT_TLS, PEER_TLS},
    {"--peer-auto-tls", PEER_TLS, CLIENT_TLS},
    {"--peer-insecure-skip-tls-verify", "--peer-auto-tls", PEER_TLS},
    {"--self-signed-cert-validity=2", CLIENT_TLS " --auto-tls", "--auto-tls"},
    {"--self-signed-cert-validity=2", "", "--peer-auto-tls"},
    {"--tls-min-version=TLS1.3", "", CLIENT_TLS},
    {"--cipher-suites=" SUITE, "", "--initial-cluster=default=http://h:1,b=https://b:1"},
    {"--client-cipher-suites=" SUITE, PEER_TLS, CLIENT_TLS},
    {"--peer-server-name=a", CLIENT_TLS, PEER_TLS},
    {"--peer-cipher-suites=" SUITE, PEER_TLS " --tls-min-version=TLS1.3", PEER_TLS},
    {"--client-skip-client-san-verification", CLIENT_TLS " --trusted-ca-file=a",
     METRICS_TLS " --trusted-ca-file=a"},
    {"--peer-skip-client-san-verification", PEER_TLS, PEER_TLS " --peer-trusted-ca-file=a"},
    {"--host-whitelist=a", METRICS_TLS, CLIENT_TLS " --listen-metrics-urls=http://0.0.0.0:3"},
    {"--host-whitelist=a", CLIENT_TLS, CLIENT_TLS " --listen-client-http-urls=http://0.0.0.0:3"},
    {"--grpc-keepalive-timeout=1s", "--grpc-keepalive-interval=0", ""},
    {"--grpc-keepalive-interval=1s", "--grpc-keepalive-timeout=0", ""},
    {"--auth-token-ttl=9", "--auth-token=jwt,sign-method=ES256,priv-key=k", ""},
    {"--bcrypt-cost=5", "--auth-password-hash=argon2id", ""},
    {"--log-rotation-config-json={}", "--log-outputs=f", "--log-outputs=f --enable-log-rotation"},
    {"--enable-log-rotation", "--log-outputs=stderr,stdout",
     "--log-outputs=stderr,stdout --audit-log=f"},
    {"--distributed-tracing-sampling-rate=1", "", "--enable-distributed-tracing"},
};

/* Returns how many warnings begin with `start`, for flags that spaces separate. */
static size_t count_warnings(const char *start, const char *flags, const char *more)
{
    char line[LINE_BYTES_MAX];
    char *argv[WORDS_MAX + 1] = {NULL};
    char *rest = NULL;
    int argc = 0;
    struct config c;
    enum config_result result;
    struct errmsg em = {""};
    size_t count = 0;
    (void)snprintf(line, sizeof line, "etcd-server %s %s", flags, more);
    for (char *word = strtok_r(line, " ", &rest); word != NULL; word = strtok_r(NULL, " ", &rest)) {
        assert_true(argc < WORDS_MAX);
        argv[argc++] = word;
    }
    if (config_parse(&c, &os_heap, argc, argv, argv + argc, &result, &em) < 0)
        fail_msg("%s %s: %s", flags, more, em.text);
    for (size_t i = 0; i < c.warnings.count; i++)
        count += strncmp(c.warnings.items[i], start, strlen(start)) == 0;
    config_deinit(&c);
    return count;
}

static void a_setting_is_warned_of_once_and_only_without_effect(void **state)
{
    for (const struct row *r = ROWS; r < ROWS + sizeof ROWS / sizeof *ROWS; r++) {
        char start[LINE_BYTES_MAX];
        (void)snprintf(start, sizeof start, "%.*s has no effect", (int)strcspn(r->setting, "="),
                       r->setting);
        if (count_warnings(start, r->setting, r->without) != 1)
            fail_msg("expected one warning of %s beside \"%s\"", r->setting, r->without);
        if (count_warnings("", r->setting, r->with) != 0)
            fail_msg("expected no warning of %s beside \"%s\"", r->setting, r->with);
    }
}

static void defaults_and_empty_values_are_not_warned_of(void **state)
{
    assert_int_equal(count_warnings("", "", ""), 0);
    assert_int_equal(
        count_warnings("", "--auto-compaction-mode=periodic --discovery-dial-timeout=2000ms",
                       "--discovery-insecure-transport --distributed-tracing-address="),
        0);
    assert_int_equal(count_warnings("", CLIENT_TLS, "--host-whitelist="), 0);
    assert_int_equal(
        count_warnings("", "--grpc-keepalive-interval=0", "--grpc-keepalive-timeout=0"), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_setting_is_warned_of_once_and_only_without_effect),
        cmocka_unit_test(defaults_and_empty_values_are_not_warned_of),
    };
    return cmocka_run_group_tests_name("config: ineffective", tests, NULL, NULL);
}
