/* Where log lines go: a file that is rotated, its copies, systemd's journal. */
#include <dirent.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

#include <cmocka.h>
#include <zlib.h>

#include "base/endian.h"
#include "base/err.h"
#include "os/log.h"
#include "os/log_output.h"
#include "os/thread.h"
#include "tempdir.h"

enum { LINE_BYTES = 10, NAMES_MAX = 64, PATIENCE_MS = 20000, WRITERS = 4, LINES_EACH = 500 };

static const int64_t DAY_NS = 86400LL * 1000000000;

static struct tempdir dir;
static char path[TEMPDIR_PATH_BYTES_MAX];
static atomic_llong now_ns;

static int64_t wall(void *arg)
{
    (void)arg;
    return atomic_load(&now_ns);
}

static const struct clock fake = {.wall_ns = wall};

static int setup(void **state)
{
    (void)state;
    (void)setenv("TZ", "IST-5:30", 1);
    tzset();
    atomic_store(&now_ns, 1136214245123450000); /* 2006-01-02T15:04:05.12345 in UTC */
    tempdir_init(&dir);
    tempdir_path(&dir, "member.log", path);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    tempdir_deinit(&dir);
    return 0;
}

static struct log_rotate *open_ok(const struct log_rotation *how)
{
    struct log_rotate *r = NULL;
    assert_int_equal(log_rotate_open(path, how, &fake, &r, NULL), 0);
    return r;
}

/* Ten bytes. */
static void say(struct log_rotate *r, unsigned n)
{
    char line[LINE_BYTES + 1];
    snprintf(line, sizeof line, "line %04u\n", n % 10000);
    log_rotate_write(r, bytes_of(line, LINE_BYTES));
}

static int by_name(const void *a, const void *b)
{
    return strcmp(a, b);
}

/* The names in the folder, in order, a blank between them. */
static void names(char *out, size_t size)
{
    static char all[NAMES_MAX][256];
    size_t count = 0;
    DIR *d = opendir(dir.path);
    assert_non_null(d);
    for (const struct dirent *e = readdir(d); e != NULL && count < NAMES_MAX; e = readdir(d)) {
        if (e->d_name[0] != '.') snprintf(all[count++], sizeof all[0], "%s", e->d_name);
    }
    closedir(d);
    qsort(all, count, sizeof all[0], by_name);
    out[0] = '\0';
    for (size_t i = 0; i < count; i++) {
        size_t len = strlen(out);
        snprintf(out + len, size - len, "%s%.255s", i > 0 ? " " : "", all[i]);
    }
}

static void until_names(const char *wanted)
{
    char seen[4096] = "";
    for (int i = 0; i < PATIENCE_MS; i++) {
        names(seen, sizeof seen);
        if (strcmp(seen, wanted) == 0) return;
        (void)nanosleep(&(struct timespec){.tv_nsec = 1000000}, NULL);
    }
    assert_string_equal(seen, wanted);
}

static void expect_content(const char *name, const char *wanted)
{
    char full[TEMPDIR_PATH_BYTES_MAX];
    char text[256] = "";
    gzFile f = gzopen(tempdir_path(&dir, name, full), "rb"); /* reads what is not compressed, too */
    assert_non_null(f);
    int n = gzread(f, text, sizeof text - 1);
    gzclose(f);
    assert_true(n >= 0);
    assert_string_equal(text, wanted);
}

static void a_full_file_becomes_a_copy(void **state)
{
    (void)state;
    struct log_rotate *r = open_ok(&(struct log_rotation){.max_bytes = 25});
    for (unsigned i = 0; i < 5; i++)
        say(r, i);
    log_rotate_close(r);
    until_names("member-2006-01-02T15-04-05.123.log member-2006-01-02T15-04-05.124.log member.log");
    expect_content("member-2006-01-02T15-04-05.123.log", "line 0000\nline 0001\n");
    expect_content("member-2006-01-02T15-04-05.124.log", "line 0002\nline 0003\n");
    expect_content("member.log", "line 0004\n");
    struct stat st;
    assert_int_equal(stat(path, &st), 0);
    assert_int_equal(st.st_mode & 0777, 0600);
}

static void a_pipe_is_not_rotated(void **state)
{
    (void)state;
    assert_int_equal(mkfifo(path, 0600), 0);
    int reader = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    assert_true(reader >= 0);
    struct log_rotate *r = open_ok(&(struct log_rotation){.max_bytes = 25});
    for (unsigned i = 0; i < 5; i++)
        say(r, i);
    log_rotate_close(r);
    char text[8 * LINE_BYTES];
    assert_int_equal(read(reader, text, sizeof text), 5 * LINE_BYTES);
    close(reader);
    until_names("member.log");
}

static void write_five_lines(const char *name)
{
    const struct log_output_opts opts = {.rotation = &(struct log_rotation){.max_bytes = 25},
                                         .clock = &fake};
    struct log_output out;
    assert_int_equal(log_output_open(name, &opts, &out, NULL), 0);
    for (unsigned i = 0; i < 5; i++)
        (void)log_output_write(&out, LOG_INFO, bytes_str("a line\n"));
    log_output_close(&out);
}

static void the_name_of_a_descriptor_is_not_rotated(void **state)
{
    char name[TEMPDIR_PATH_BYTES_MAX];
    char link[TEMPDIR_PATH_BYTES_MAX];
    tempdir_path(&dir, "redirected", name);
    int fd = open(name, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    assert_true(log_output_rotates(name));
    (void)snprintf(name, sizeof name, "/dev/fd/%d", fd);
    tempdir_path(&dir, "link", link);
    assert_int_equal(symlink(name, link), 0);
    assert_int_equal(symlink("link", path), 0);
    assert_false(log_output_rotates(name));
    write_five_lines(path);
    close(fd);
    until_names("link member.log redirected");
    expect_content("redirected", "a line\na line\na line\na line\na line\n");
}

static void the_name_of_standard_error_shares_its_offset(void **state)
{
    struct log_output out;
    int saved = dup(STDERR_FILENO);
    int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    assert_int_equal(dup2(fd, STDERR_FILENO), STDERR_FILENO);
    int rc = log_output_open("/dev/stderr", &(struct log_output_opts){0}, &out, NULL);
    (void)log_output_write(&out, LOG_INFO, bytes_str("first\n"));
    ssize_t written = write(STDERR_FILENO, "second\n", 7);
    log_output_close(&out);
    assert_int_equal(dup2(saved, STDERR_FILENO), STDERR_FILENO);
    close(saved);
    close(fd);
    assert_int_equal(rc, 0);
    assert_int_equal(written, 7);
    expect_content("member.log", "first\nsecond\n");
}

static void what_is_there_counts_and_keeps_its_mode(void **state)
{
    (void)state;
    FILE *f = fopen(path, "w");
    assert_non_null(f);
    fputs("twenty bytes of text", f);
    fclose(f);
    assert_int_equal(chmod(path, 0640), 0);
    struct log_rotate *r = open_ok(&(struct log_rotation){.max_bytes = 25, .local_time = true});
    say(r, 1);
    log_rotate_close(r);
    until_names("member-2006-01-02T20-34-05.123.log member.log");
    expect_content("member.log", "line 0001\n");
    struct stat st;
    assert_int_equal(stat(path, &st), 0);
    assert_int_equal(st.st_mode & 0777, 0640);
}

static void a_line_longer_than_the_file_is_written(void **state)
{
    (void)state;
    struct log_rotate *r = open_ok(&(struct log_rotation){.max_bytes = 5});
    say(r, 1);
    log_rotate_close(r);
    until_names("member.log");
    expect_content("member.log", "line 0001\n");
}

static void the_newest_copies_are_kept(void **state)
{
    (void)state;
    char full[TEMPDIR_PATH_BYTES_MAX];
    /* No copies: another log's, another form, another ending. */
    const char *const others[] = {"member-2006-01-02T15-04-05.123.txt", "member-old.log",
                                  "other-2006-01-02T15-04-05.123.log"};
    for (size_t i = 0; i < 3; i++)
        fclose(fopen(tempdir_path(&dir, others[i], full), "w"));
    struct log_rotate *r = open_ok(&(struct log_rotation){.max_bytes = 10, .max_backups = 2});
    for (unsigned i = 0; i < 5; i++) {
        say(r, i);
        atomic_fetch_add(&now_ns, 1000000000);
    }
    until_names("member-2006-01-02T15-04-05.123.txt member-2006-01-02T15-04-08.123.log "
                "member-2006-01-02T15-04-09.123.log member-old.log member.log "
                "other-2006-01-02T15-04-05.123.log");
    log_rotate_close(r);
    expect_content("member-2006-01-02T15-04-09.123.log", "line 0003\n");
}

static void old_copies_go(void **state)
{
    (void)state;
    const struct log_rotation how = {.max_bytes = 10, .max_age_days = 2};
    struct log_rotate *r = open_ok(&how);
    for (unsigned i = 0; i < 3; i++) {
        say(r, i);
        atomic_fetch_add(&now_ns, DAY_NS);
    }
    until_names("member-2006-01-03T15-04-05.123.log member-2006-01-04T15-04-05.123.log member.log");
    log_rotate_close(r);
    atomic_fetch_add(&now_ns, 2 * DAY_NS);
    r = open_ok(&how); /* a start looks, too */
    until_names("member.log");
    log_rotate_close(r);
}

static void copies_are_compressed(void **state)
{
    (void)state;
    const struct log_rotation how = {.max_bytes = 10, .max_backups = 2, .compress = true};
    struct log_rotate *r = open_ok(&how);
    for (unsigned i = 0; i < 4; i++) {
        say(r, i);
        atomic_fetch_add(&now_ns, 1000000000);
    }
    until_names("member-2006-01-02T15-04-07.123.log.gz member-2006-01-02T15-04-08.123.log.gz "
                "member.log");
    log_rotate_close(r);
    expect_content("member-2006-01-02T15-04-08.123.log.gz", "line 0002\n");
    char full[TEMPDIR_PATH_BYTES_MAX];
    unsigned char magic[2];
    FILE *f = fopen(tempdir_path(&dir, "member-2006-01-02T15-04-08.123.log.gz", full), "r");
    assert_non_null(f);
    assert_int_equal(fread(magic, 1, 2, f), 2);
    fclose(f);
    assert_int_equal(magic[0] << 8 | magic[1], 0x1f8b);
}

static void without_a_new_file_the_old_one_goes_on(void **state)
{
    (void)state;
    char sub[TEMPDIR_PATH_BYTES_MAX];
    char moved[TEMPDIR_PATH_BYTES_MAX];
    struct log_rotate *r = NULL;
    assert_int_equal(mkdir(tempdir_path(&dir, "sub", sub), 0700), 0);
    tempdir_path(&dir, "sub/member.log", path);
    r = open_ok(&(struct log_rotation){.max_bytes = 15});
    say(r, 1);
    assert_int_equal(rename(sub, tempdir_path(&dir, "moved", moved)), 0);
    say(r, 2);
    assert_int_equal(rename(moved, sub), 0);
    say(r, 3);
    log_rotate_close(r);
    expect_content("sub/member-2006-01-02T15-04-05.123.log", "line 0001\nline 0002\n");
    expect_content("sub/member.log", "line 0003\n");
}

static void writer(void *arg)
{
    for (unsigned i = 0; i < LINES_EACH; i++)
        say(arg, i);
}

static void no_line_is_lost_among_many_writers(void **state)
{
    (void)state;
    struct thread threads[WRITERS];
    struct log_rotate *r = open_ok(&(struct log_rotation){.max_bytes = 1000, .max_backups = 0});
    for (size_t i = 0; i < WRITERS; i++)
        assert_int_equal(thread_start(&threads[i], "writer", writer, r, NULL), 0);
    for (size_t i = 0; i < WRITERS; i++)
        thread_join(&threads[i]);
    log_rotate_close(r);
    off_t bytes = 0;
    DIR *d = opendir(dir.path);
    assert_non_null(d);
    for (const struct dirent *e = readdir(d); e != NULL; e = readdir(d)) {
        char full[TEMPDIR_PATH_BYTES_MAX];
        struct stat st;
        if (e->d_name[0] == '.') continue;
        assert_int_equal(stat(tempdir_path(&dir, e->d_name, full), &st), 0);
        assert_in_range(st.st_size, 1, 1000);
        bytes += st.st_size;
    }
    closedir(d);
    assert_int_equal(bytes, WRITERS * LINES_EACH * LINE_BYTES);
}

static void the_journal_gets_fields(void **state)
{
    (void)state;
    struct sockaddr_un addr = {.sun_family = AF_UNIX};
    snprintf(addr.sun_path, sizeof addr.sun_path, "%s", tempdir_path(&dir, "journal", path));
    int journal = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(journal, (const struct sockaddr *)&addr, sizeof addr), 0);
    struct os_log *l = NULL;
    const char *outputs[] = {"systemd/journal"};
    const struct os_log_opts opts = {.outputs = outputs,
                                     .output_count = 1,
                                     .console = true,
                                     .clock = &fake,
                                     .journal_socket = path};
    assert_int_equal(os_log_open(&opts, &l, NULL), 0);
    const struct log_event e = {.level = LOG_WARN, .file = "a/b.c", .line = 1, .msg = "two\nlines"};
    log_emit(os_log_face(l), &e);
    os_log_close(l);
    static char got[1024];
    ssize_t n = recv(journal, got, sizeof got, MSG_DONTWAIT);
    close(journal);
    const char *line = "2006-01-02T20:34:05.12345+0530\twarn\ta/b.c:1\ttwo\\nlines";
    const char *head = strstr(got, "MESSAGE\n");
    assert_memory_equal(got, "PRIORITY=4\nSYSLOG_IDENTIFIER=", 29);
    assert_non_null(head);
    assert_int_equal(endian_load_le64(head + 8), strlen(line));
    assert_memory_equal(head + 16, line, strlen(line));
    assert_int_equal(got[n - 1], '\n');
    assert_ptr_equal(head + 16 + strlen(line) + 1, got + n);
}

static void a_missing_journal_is_told(void **state)
{
    (void)state;
    struct log_output o;
    struct errmsg em = {""};
    const struct log_output_opts how = {.journal_socket = "/nonexistent/journal"};
    assert_int_equal(log_output_open("systemd/journal", &how, &o, &em), E_NOENT);
    assert_string_equal(em.text,
                        "can't find journal (dial unixgram /nonexistent/journal: connect: no "
                        "such file or directory)");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_full_file_becomes_a_copy, setup, teardown),
        cmocka_unit_test_setup_teardown(a_pipe_is_not_rotated, setup, teardown),
        cmocka_unit_test_setup_teardown(the_name_of_a_descriptor_is_not_rotated, setup, teardown),
        cmocka_unit_test_setup_teardown(the_name_of_standard_error_shares_its_offset, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(what_is_there_counts_and_keeps_its_mode, setup, teardown),
        cmocka_unit_test_setup_teardown(a_line_longer_than_the_file_is_written, setup, teardown),
        cmocka_unit_test_setup_teardown(the_newest_copies_are_kept, setup, teardown),
        cmocka_unit_test_setup_teardown(old_copies_go, setup, teardown),
        cmocka_unit_test_setup_teardown(copies_are_compressed, setup, teardown),
        cmocka_unit_test_setup_teardown(without_a_new_file_the_old_one_goes_on, setup, teardown),
        cmocka_unit_test_setup_teardown(no_line_is_lost_among_many_writers, setup, teardown),
        cmocka_unit_test_setup_teardown(the_journal_gets_fields, setup, teardown),
        cmocka_unit_test(a_missing_journal_is_told),
    };
    return cmocka_run_group_tests_name("os/log_output", tests, NULL, NULL);
}
