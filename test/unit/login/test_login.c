/* Password hashes, and the fairness and bound of the pool. */
#include <sched.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "base/err.h"
#include "login/password.h"
#include "login/pool.h"
#include "os/heap.h"
#include "os/rand.h"
#include "os/thread.h"

#define S bytes_str

static void test_hashes_are_salted_and_verify(void **state)
{
    for (int argon2id = 0; argon2id < 2; argon2id++) {
        const struct login_hash_opts opts = {argon2id, LOGIN_BCRYPT_COST_MIN, false};
        char first[LOGIN_HASH_BYTES_MAX];
        char second[LOGIN_HASH_BYTES_MAX];
        assert_int_equal(login_hash(&opts, S("pw"), first), 0);
        assert_int_equal(login_hash(&opts, S("pw"), second), 0);
        assert_string_not_equal(first, second);
        assert_memory_equal(first, argon2id ? "$argon2" : "$2a$04$", 7);
        assert_int_equal(login_verify(S(first), S("pw")), 0);
        assert_int_equal(login_verify(S(first), S("pW")), E_AUTH_FAILED);
    }
}

static void test_a_truncated_password_verifies_whole(void **state)
{
    const struct login_hash_opts opts = {.bcrypt_cost = LOGIN_BCRYPT_COST_MIN, .truncates = true};
    char password[LOGIN_BCRYPT_PASSWORD_MAX + 8];
    char hash[LOGIN_HASH_BYTES_MAX];
    memset(password, 'p', sizeof password);
    assert_int_equal(login_hash(&opts, bytes_of(password, LOGIN_BCRYPT_PASSWORD_MAX), hash), 0);
    assert_int_equal(login_verify(S(hash), bytes_of(password, sizeof password)), 0);
}

static void test_only_bcrypt_and_affordable_argon2id_verify(void **state)
{
    /* From the test vectors of crypt_blowfish. */
    char bcrypt[] = "$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW";
    for (const char *variant = "aby"; *variant != '\0'; variant++) {
        bcrypt[2] = *variant;
        assert_int_equal(login_verify(S(bcrypt), S("U*U")), 0);
    }
    const char *const refused[] = {
        "", "*", "$2a$05$CCCCCCCCCCCCCCCCCCCCC.", "aaGUC/JkO9/Sc", /* the password's DES hash */
        "$argon2id$v=19$m=4000000,t=1,p=1$c29tZXNhbHQ$GpZ3sK/oH9p7VIiV56G/64Zo/8GaUw434IimaPqxwCo"};
    for (size_t i = 0; i < sizeof refused / sizeof *refused; i++) {
        assert_int_equal(login_verify(S(refused[i]), S("mypassword")), E_AUTH_FAILED);
    }
}

static void test_bcrypt_hashes_are_read_as_go_reads_them(void **state)
{
    const char *const hashes[] = {
        "$2y$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW\n",
        "$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW \r\n\n",
        "$2$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW",
        "$2a$05$CCCCCCCCCCCCCCCCCCCCC/E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW" /* the salt's spare bits */};
    for (size_t i = 0; i < sizeof hashes / sizeof *hashes; i++) {
        assert_int_equal(login_verify(S(hashes[i]), S("U*U")), 0);
        assert_int_equal(login_verify(S(hashes[i]), S("U*V")), E_AUTH_FAILED);
    }
    const char *cut = "$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOe\n";
    assert_int_equal(login_verify(S(cut), S("U*U")), E_AUTH_FAILED);
}

/* A pool of one thread, which the first job keeps busy until `hold` is unlocked. */
struct bench {
    struct login_pool *pool;
    struct mutex hold;
    struct thread_queue started;
    struct list signal;
    _Atomic size_t turns;
};

struct job {
    struct login_job job;
    struct bench *bench;
    size_t turn; /* from 1; 0: it did not run */
    int rc;
    int policy;
    struct latch *ran; /* may be NULL */
};

static void run(struct login_job *job, int rc)
{
    struct job *j = (struct job *)job;
    struct bench *b = j->bench;
    j->rc = rc;
    if (rc < 0) return;
    j->turn = ++b->turns;
    j->policy = sched_getscheduler(0);
    if (j->ran != NULL) latch_open(j->ran);
    if (j->turn > 1) return;
    (void)thread_queue_put(&b->started, &b->signal);
    mutex_lock(&b->hold);
    mutex_unlock(&b->hold);
}

static void put(struct bench *b, struct job *j, const char *host, size_t port)
{
    char address[64];
    (void)snprintf(address, sizeof address, "%s:%zu", host, port);
    *j = (struct job){.job.run = run, .bench = b};
    login_pool_put(b->pool, S(address), &j->job);
}

static void test_a_flood_neither_delays_nor_displaces_another_source(void **state)
{
    enum { FLOOD = LOGIN_QUEUE_MAX + 10 };
    static struct job flood[FLOOD];
    struct job other;
    struct bench b = {.turns = 0};
    struct list taken;
    list_init(&taken);
    mutex_init(&b.hold);
    thread_queue_init(&b.started);
    assert_int_equal(login_pool_new(&os_heap, 1, &b.pool), 0);
    mutex_lock(&b.hold);
    put(&b, &flood[0], "[::1]", 0);
    assert_int_equal(thread_queue_take(&b.started, &taken), 1);
    for (size_t i = 1; i < FLOOD; i++) {
        put(&b, &flood[i], "[::1]", i);
    }
    put(&b, &other, "127.0.0.2", 1);
    struct latch flood_ran;
    latch_init(&flood_ran);
    flood[1].ran = &flood_ran;
    mutex_unlock(&b.hold);
    latch_wait(&flood_ran);
    login_pool_free(b.pool);
    latch_deinit(&flood_ran);
    assert_int_equal(other.turn, 2);
    assert_int_equal(other.policy, flood[0].policy);
    assert_int_equal(flood[1].policy, SCHED_IDLE);
    for (size_t i = 0; i < FLOOD; i++) {
        assert_int_equal(flood[i].rc, i < LOGIN_QUEUE_MAX ? 0 : E_TOO_MANY_REQUESTS);
    }
    assert_int_equal(b.turns, LOGIN_QUEUE_MAX + 1);
    thread_queue_deinit(&b.started);
    mutex_deinit(&b.hold);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_hashes_are_salted_and_verify),
        cmocka_unit_test(test_a_truncated_password_verifies_whole),
        cmocka_unit_test(test_only_bcrypt_and_affordable_argon2id_verify),
        cmocka_unit_test(test_bcrypt_hashes_are_read_as_go_reads_them),
        cmocka_unit_test(test_a_flood_neither_delays_nor_displaces_another_source),
    };
    return os_rand_init() < 0 ? 1 : cmocka_run_group_tests_name("login", tests, NULL, NULL);
}
