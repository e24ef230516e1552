/* Resume files: what their identity remembers, and when it does not apply. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/stat.h>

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
    int warnings;
};

static void count_warning(void *arg, const char *text)
{
    ((struct world *)arg)->warnings++;
}

static int load(struct world *w, const char *key)
{
    w->r = (struct resume){.path = w->path, .warn = count_warning, .warn_arg = w};
    w->watcher = (struct client_watcher){.key = bytes_str(key)};
    return resume_load(&w->r, &w->watcher, &(struct errmsg){""});
}

static void write_file(const char *path, const char *text)
{
    assert_int_equal(file_write_atomic(os_disk(), path, bytes_str(text), 0644, NULL), 0);
}

/* The file is at revision 9, after an event of revision 8. Its identity was readable for all. */
static int set_up(void **state)
{
    static struct world w;
    w = (struct world){0};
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
    static const char *const TEXTS[] = {"", "0", "-1", "x", "1 2", "9223372036854775807"};
    struct world *w = *state;
    for (size_t i = 0; i < sizeof TEXTS / sizeof *TEXTS; i++) {
        write_file(w->path, TEXTS[i]);
        assert_int_equal(load(w, "key"), E_INVAL);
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

#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(the_next_run_knows_the_cluster_and_the_last_event),
        CASE(the_event_of_other_keys_is_not_checked),
        CASE(a_number_from_a_script_has_no_identity),
        CASE(other_text_is_refused),
        CASE(an_identity_may_have_more_lines_but_no_higher_format),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
