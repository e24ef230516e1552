/* Resume files: what their identity remembers, and when it does not apply. */
#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cmocka.h>

#include "follow/resume.h"
#include "os/disk.h"
#include "os/file_util.h"
#include "tempdir.h"

static const struct resume_cluster CLUSTER = {.id = 11, .lineage = 22, .reached = 9};

struct world {
    struct tempdir dir;
    char path[TEMPDIR_PATH_BYTES_MAX], identity[TEMPDIR_PATH_BYTES_MAX];
    struct resume r;
    struct client_watcher watcher;
    int warnings, free_fd;
    struct errmsg warning, em;
};

static const char *anothers; /* a file that is another user's, in a sticky directory; or NULL */

int unlink(const char *name)
{
    if (anothers == NULL || strcmp(name, anothers) != 0) return unlinkat(AT_FDCWD, name, 0);
    errno = EPERM;
    return -1;
}

static void count_warning(void *arg, const char *text)
{
    struct world *w = arg;
    w->warnings++;
    errmsg_set(&w->warning, "%s", text);
}

static int lowest_free_fd(void)
{
    const int fd = dup(STDERR_FILENO);
    assert_int_equal(close(fd), 0);
    return fd;
}

/* Without its capabilities, root is bound by the modes of files too. */
static void use_capabilities(bool uses)
{
    struct __user_cap_header_struct self = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct sets[_LINUX_CAPABILITY_U32S_3] = {0};
    assert_int_equal(syscall(SYS_capget, &self, sets), 0);
    sets[0].effective = uses ? sets[0].permitted : 0;
    assert_int_equal(syscall(SYS_capset, &self, sets), 0);
}

/* Compares a message that has the file's path in it. */
static void expect_text(const struct world *w, struct errmsg seen, const char *before,
                        const char *after)
{
    struct errmsg expected;
    errmsg_set(&expected, "%s%s%s", before, w->path, after);
    assert_string_equal(seen.text, expected.text);
}

static int load(struct world *w, const char *key)
{
    w->r = (struct resume){.path = w->path, .warn = count_warning, .warn_arg = w};
    w->watcher = (struct client_watcher){.key = bytes_str(key)};
    return resume_load(&w->r, &w->watcher, &w->em);
}

static void write_file(const char *path, const char *text)
{
    assert_int_equal(file_write_atomic(os_disk(), path, bytes_str(text), 0644, NULL), 0);
}

/* The file is at revision 9, after an event of revision 8. Its identity was readable for all. */
static int set_up(void **state)
{
    static struct world w;
    w = (struct world){.free_fd = lowest_free_fd()};
    tempdir_init(&w.dir);
    (void)tempdir_path(&w.dir, "rev", w.path);
    write_file(tempdir_path(&w.dir, "rev.identity", w.identity), "");
    assert_int_equal(load(&w, "key"), 0);
    follow_mark_set(&w.r.mark, &(struct pb_kv){.key = bytes_str("key"), .mod_revision = 8}, false);
    assert_int_equal(resume_save(&w.r, CLUSTER, 9, &(struct errmsg){""}), 0);
    *state = &w;
    return 0;
}

static int tear_down(void **state)
{
    use_capabilities(true);
    anothers = NULL;
    assert_int_equal(lowest_free_fd(), ((struct world *)*state)->free_fd);
    tempdir_deinit(&((struct world *)*state)->dir);
    return 0;
}

static void the_next_run_knows_the_cluster_and_the_last_event(void **state)
{
    struct world *w = *state;
    struct stat st;
    assert_int_equal(load(w, "key"), 0);
    assert_int_equal(w->watcher.next, 10);
    assert_int_equal(w->r.cluster_id, CLUSTER.id);
    assert_int_equal(w->r.lineage, CLUSTER.lineage);
    assert_int_equal(w->r.mark.revision, 8);
    assert_int_equal(w->warnings, 0);
    assert_int_equal(stat(w->identity, &st), 0);
    assert_int_equal(st.st_mode & 0777, 0600);
}

static void the_event_of_other_keys_is_not_checked(void **state)
{
    struct world *w = *state;
    assert_int_equal(load(w, "other"), 0);
    assert_int_equal(w->r.cluster_id, CLUSTER.id);
    assert_int_equal(w->r.mark.revision, 0);
    assert_int_equal(w->warnings, 1);
    expect_text(w, w->warning, "", " was last used for other keys; continuing after it");
}

static void a_number_from_a_script_has_no_identity(void **state)
{
    struct world *w = *state;
    write_file(w->path, " 20\r\n");
    assert_int_equal(load(w, "key"), 0);
    assert_int_equal(w->watcher.next, 21);
    assert_int_equal(w->r.cluster_id, 0);
    assert_int_equal(w->r.mark.revision, 0);
}

static void other_text_is_refused(void **state)
{
    static const char *const TEXTS[] = {
        "",
        "0",
        "-1",
        "x",
        "1 2",
        "9223372036854775807",
        "00000000000000000000000000000000000000000000000000000000000000001"};
    struct world *w = *state;
    for (size_t i = 0; i < sizeof TEXTS / sizeof *TEXTS; i++) {
        write_file(w->path, TEXTS[i]);
        assert_int_equal(load(w, "key"), E_INVAL);
        expect_text(w, w->em, "", " does not hold a revision; remove it or name another file");
    }
}

static void an_identity_may_have_more_lines_but_no_higher_format(void **state)
{
    struct world *w = *state;
    FILE *file = fopen(w->identity, "a");
    assert_true(fputs("a later field\n", file) >= 0 && fclose(file) == 0);
    assert_int_equal(load(w, "key"), 0);
    assert_true(w->r.lineage == CLUSTER.lineage && w->r.mark.revision == 8);
    write_file(w->identity, "format 2\n");
    assert_int_equal(load(w, "key"), E_UNSUPPORTED);
}

static int save(struct world *w, struct resume_cluster cluster, int64_t revision)
{
    w->em.text[0] = '\0';
    const int rc = resume_save(&w->r, cluster, revision, &w->em);
    assert_int_equal(w->em.text[0] != '\0', rc < 0);
    return rc;
}

static void the_identity_fits_the_file_before_and_after_a_save(void **state)
{
    struct world *w = *state;
    assert_int_equal(save(w, CLUSTER, 1), 0);
    for (int crashed = 0; crashed < 2; crashed++) {
        assert_int_equal(load(w, "key"), 0);
        assert_int_equal(w->watcher.next, crashed ? 10 : 2);
        assert_true(w->r.cluster_id == CLUSTER.id && !w->r.is_awaited);
        write_file(w->path, "9");
    }
}

static void a_save_writes_only_what_has_changed(void **state)
{
    static const struct resume_cluster CHANGED[] = {{12, 22, 9}, {12, 23, 9}, {12, 23, 8}};
    struct world *w = *state;
    assert_int_equal(unlink(w->path) + unlink(w->identity), 0);
    assert_int_equal(save(w, CLUSTER, 9), 0);
    assert_int_equal(save(w, CLUSTER, 0), 0);
    assert_int_equal(resume_save(&(struct resume){0}, CLUSTER, 10, &w->em), 0);
    assert_int_equal(access(w->identity, F_OK), -1);
    for (size_t i = 0; i < sizeof CHANGED / sizeof *CHANGED; i++) {
        assert_int_equal(save(w, CHANGED[i], 9), 0);
        assert_int_equal(unlink(w->identity), 0);
    }
    assert_int_equal(access(w->path, F_OK), -1);
    assert_int_equal(w->warnings, 1);
    expect_text(w, w->warning, "", " was last used for another cluster; continuing after it");
}

static void a_revision_beyond_the_cluster_stays_awaited(void **state)
{
    struct world *w = *state;
    assert_int_equal(save(w, CLUSTER, 10), 0);
    assert_int_equal(load(w, "key"), 0);
    assert_true(w->r.is_awaited);
}

static void a_refusal_lasts_until_a_script_writes_the_file(void **state)
{
    struct world *w = *state;
    const struct timespec first[] = {{5, 1}, {5, 1}};
    const struct timespec second[] = {{5, 2}, {5, 2}};
    assert_int_equal(utimensat(AT_FDCWD, w->path, first, 0), 0);
    w->em = (struct errmsg){"gap"};
    resume_refuse(&w->r, &(struct follower){.gap = FOLLOW_RESTORED}, &w->em);
    expect_text(w, w->em, "gap; read the keys again and remove ", "");
    assert_int_equal(load(w, "key"), 0);
    assert_int_equal(w->r.cluster_id, CLUSTER.id);
    assert_int_equal(utimensat(AT_FDCWD, w->path, second, 0), 0);
    assert_int_equal(load(w, "key"), 0);
    assert_int_equal(w->r.cluster_id, 0);
    assert_int_equal(save(w, (struct resume_cluster){12, 23, 10}, 10), 0);
    assert_int_equal(load(w, "key"), 0);
    assert_true(w->r.cluster_id == 12 && w->warnings == 0);
    resume_refuse(&w->r, &(struct follower){.gap = FOLLOW_COMPACTED}, &w->em);
    expect_text(w, w->em,
                "the revision to resume at has been compacted; read the keys again and remove ",
                "");
}

#define NUMBER(digit) "000000000000000" digit
#define FOUR_NUMBERS  NUMBER("b") " " NUMBER("0") " " NUMBER("9") " " NUMBER("9")

static void an_identity_needs_its_first_five_numbers(void **state)
{
    static const struct {
        const char *text;
        bool is_valid;
    } ROWS[] = {{FOUR_NUMBERS " " NUMBER("0") "\n", true},
                {FOUR_NUMBERS " " NUMBER("0") "\n" NUMBER("0") " " NUMBER("5") "\n", true},
                {FOUR_NUMBERS " " NUMBER("0") " " NUMBER("9"), true},
                {FOUR_NUMBERS " " NUMBER("0"), false},
                {FOUR_NUMBERS " " NUMBER("x") "\n", false},
                {FOUR_NUMBERS "\n", false}};
    struct world *w = *state;
    for (size_t i = 0; i < sizeof ROWS / sizeof *ROWS; i++) {
        write_file(w->identity, ROWS[i].text);
        assert_int_equal(load(w, "key"), 0);
        assert_int_equal(w->r.cluster_id, ROWS[i].is_valid ? CLUSTER.id : 0);
        assert_false(w->r.is_awaited);
        assert_int_equal(w->r.lineage, 0); /* 0.7.0 leaves the rest of a longer line */
    }
    assert_int_equal(unlink(w->identity), 0);
    assert_int_equal(load(w, "key"), 0);
    assert_true(w->r.cluster_id == 0 && w->watcher.next == 10);
}

static void a_file_that_cannot_be_used_is_named(void **state)
{
    struct world *w = *state;
    assert_int_equal(unlink(w->identity) + mkdir(w->identity, 0700), 0);
    const int rc = save(w, CLUSTER, 10);
    struct errmsg cause;
    errmsg_set(&cause, ".identity: %s", err_text(rc));
    expect_text(w, w->em, "cannot write the resume file: ", cause.text);
    assert_true(rc < 0 && w->r.revision == 9);
    assert_int_equal(load(w, "key"), 0);
    assert_int_equal(w->watcher.next, 10);
    assert_int_equal(unlink(w->path) + mkdir(w->path, 0700), 0);
    w->em.text[0] = '\0';
    assert_true(load(w, "key") < 0);
    assert_non_null(strstr(w->em.text, w->path));
}

static void a_response_without_a_cluster_id_is_no_move(void **state)
{
    struct world *w = *state;
    assert_int_equal(save(w, (struct resume_cluster){.reached = 10}, 10), 0);
    assert_int_equal(w->warnings, 0);
}

static void the_identity_is_written_in_place_even_as_descriptor_0(void **state)
{
    static const int STALE_ERRORS[] = {EACCES, EPERM};
    struct world *w = *state;
    char other_name[TEMPDIR_PATH_BYTES_MAX];
    struct stat st;
    const int input = dup(STDIN_FILENO);
    assert_int_equal(link(w->identity, tempdir_path(&w->dir, "link", other_name)), 0);
    assert_int_equal(close(STDIN_FILENO), 0);
    for (size_t i = 0; i < sizeof STALE_ERRORS / sizeof *STALE_ERRORS; i++) {
        errno = STALE_ERRORS[i];
        assert_int_equal(save(w, (struct resume_cluster){CLUSTER.id, i + 1, 9}, 9), 0);
        assert_int_equal(load(w, "key"), 0);
        assert_int_equal(w->r.lineage, i + 1);
    }
    assert_int_equal(dup(input), STDIN_FILENO);
    assert_true(close(input) == 0 && stat(w->identity, &st) == 0);
    assert_int_equal(st.st_nlink, 2);
}

static void an_identity_without_access_is_replaced_only_by_a_save(void **state)
{
    struct world *w = *state;
    use_capabilities(false);
    assert_int_equal(chmod(w->identity, 0), 0);
    assert_int_equal(load(w, "key"), 0);
    assert_true(w->r.cluster_id == 0 && access(w->identity, F_OK) == 0);
    assert_int_equal(chmod(w->dir.path, 0500), 0);
    const int rc = save(w, CLUSTER, 9);
    assert_int_equal(chmod(w->dir.path, 0700), 0);
    assert_int_equal(rc, err_from_errno(EACCES));
    assert_int_equal(save(w, CLUSTER, 10), 0);
    assert_int_equal(load(w, "key"), 0);
    assert_int_equal(w->r.cluster_id, CLUSTER.id);
}

static void a_link_in_place_of_the_identity_is_neither_followed_nor_replaced(void **state)
{
    struct world *w = *state;
    assert_int_equal(unlink(w->identity), 0);
    assert_int_equal(symlink(w->path, w->identity), 0);
    assert_int_equal(save(w, CLUSTER, 10), err_from_errno(ELOOP));
    assert_int_equal(load(w, "key"), 0);
    assert_int_equal(w->r.revision, 9);
}

static void an_identity_that_must_stay_does_not_hold_the_revision_back(void **state)
{
    struct world *w = *state;
    use_capabilities(false);
    assert_int_equal(chmod(w->identity, 0400), 0);
    anothers = w->identity;
    assert_int_equal(save(w, CLUSTER, 10), 0);
    assert_int_equal(load(w, "key"), 0);
    assert_true(w->r.revision == 10 && w->r.cluster_id == 0);
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(the_next_run_knows_the_cluster_and_the_last_event),
        CASE(the_event_of_other_keys_is_not_checked),
        CASE(a_number_from_a_script_has_no_identity),
        CASE(other_text_is_refused),
        CASE(the_identity_fits_the_file_before_and_after_a_save),
        CASE(a_save_writes_only_what_has_changed),
        CASE(a_revision_beyond_the_cluster_stays_awaited),
        CASE(a_refusal_lasts_until_a_script_writes_the_file),
        CASE(an_identity_needs_its_first_five_numbers),
        CASE(a_file_that_cannot_be_used_is_named),
        CASE(an_identity_may_have_more_lines_but_no_higher_format),
        CASE(a_response_without_a_cluster_id_is_no_move),
        CASE(the_identity_is_written_in_place_even_as_descriptor_0),
        CASE(an_identity_without_access_is_replaced_only_by_a_save),
        CASE(a_link_in_place_of_the_identity_is_neither_followed_nor_replaced),
        CASE(an_identity_that_must_stay_does_not_hold_the_revision_back),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
