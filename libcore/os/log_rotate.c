/* Writers hold a lock for one write() and now and then for a rename; looking through the folder, deleting and compressing
 * are the work of a thread of its own, so that no one who says something waits for them. */
#include "os/log_rotate.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>
#include <zlib.h>

#include "base/err.h"
#include "os/disk.h"
#include "os/file_util.h"
#include "os/heap.h"
#include "os/thread.h"

enum {
    PATH_BYTES_MAX = 4096,
    STAMP_BYTES = 24, /* "2006-01-02T15-04-05.000" and its end */
    STAMPS_MAX = 100000,
    COPY_BYTES = 64 * 1024,
    NAME_TRIES = 1000, /* copies within one second */
    NS_PER_MS = 1000000,
    NS_PER_S = 1000000000
};

static const int64_t NS_PER_DAY = 86400LL * NS_PER_S;

struct log_rotate {
    struct log_rotation how;
    const struct clock *clock;
    char folder[PATH_BYTES_MAX]; /* with its slash, or "" */
    char stem[PATH_BYTES_MAX];   /* the name without its ending */
    char ending[PATH_BYTES_MAX]; /* ".log", or "" */
    struct mutex mutex;          /* of all below */
    struct cond wanted;
    int fd;
    uint64_t size_bytes;
    bool look; /* there may be something to tend to */
    bool stop;
    struct thread thread;
};

struct stamps {
    char (*items)[STAMP_BYTES];
    size_t count;
    size_t room;
};

/* --- names ------------------------------------------------------------------------------------ */

/* The file itself (stamp ""), or a copy; `more` is put behind. E_TOOBIG. */
static int path_of(const struct log_rotate *r, const char *stamp, const char *more,
                   char out[PATH_BYTES_MAX])
{
    int n = snprintf(out, PATH_BYTES_MAX, "%s%s%s%s%s%s", r->folder, r->stem,
                     stamp[0] != '\0' ? "-" : "", stamp, r->ending, more);
    return n < 0 || n >= PATH_BYTES_MAX ? E_TOOBIG : 0;
}

static void stamp_of(const struct log_rotate *r, int64_t wall_ns, char out[STAMP_BYTES])
{
    time_t seconds = (time_t)(wall_ns / NS_PER_S);
    unsigned ms = (unsigned)(wall_ns % NS_PER_S / NS_PER_MS);
    struct tm tm = {0};
    if (r->how.local_time) {
        (void)localtime_r(&seconds, &tm);
    } else {
        (void)gmtime_r(&seconds, &tm);
    }
    char date[STAMP_BYTES];
    (void)strftime(date, sizeof date, "%Y-%m-%dT%H-%M-%S", &tm);
    (void)snprintf(out, STAMP_BYTES, "%.19s.%03u", date, ms % 1000);
}

/* Whether the text has the form of a stamp: then stamps in order are times in order. */
static bool is_stamp(const char *text)
{
    static const char FORM[] = "dddd-dd-ddTdd-dd-dd.ddd";
    for (size_t i = 0; FORM[i] != '\0'; i++) {
        bool digit = text[i] >= '0' && text[i] <= '9';
        if (FORM[i] == 'd' ? !digit : text[i] != FORM[i]) return false;
    }
    return true;
}

/* Whether a name of the folder is a copy of ours; then `out` is its stamp. */
static bool name_stamp(const struct log_rotate *r, const char *name, char out[STAMP_BYTES])
{
    size_t stem = strlen(r->stem);
    if (strncmp(name, r->stem, stem) != 0 || name[stem] != '-') return false;
    const char *at = name + stem + 1;
    if (strlen(at) < STAMP_BYTES - 1 || !is_stamp(at)) return false;
    const char *rest = at + STAMP_BYTES - 1;
    size_t ending = strlen(r->ending);
    if (strncmp(rest, r->ending, ending) != 0) return false;
    if (rest[ending] != '\0' && strcmp(rest + ending, ".gz") != 0) return false;
    (void)snprintf(out, STAMP_BYTES, "%.23s", at);
    return true;
}

/* --- the copies, in the thread ---------------------------------------------------------------- */

static int stamps_add(struct stamps *s, const char stamp[STAMP_BYTES])
{
    if (s->count == STAMPS_MAX) return E_TOOBIG;
    if (s->count == s->room) {
        size_t room = s->room == 0 ? 64 : s->room * 2;
        void *grown = alloc_new(&os_heap, room * STAMP_BYTES);
        if (grown == NULL) return E_NOMEM;
        if (s->count > 0) memcpy(grown, s->items, s->count * STAMP_BYTES);
        alloc_free(&os_heap, s->items, s->room * STAMP_BYTES);
        s->items = grown;
        s->room = room;
    }
    memcpy(s->items[s->count++], stamp, STAMP_BYTES);
    return 0;
}

static int newest_first(const void *a, const void *b)
{
    return strcmp(b, a);
}

/* The copies there are, each once; what does not fit waits for the next look. */
static void stamps_list(const struct log_rotate *r, struct stamps *s)
{
    DIR *dir = opendir(r->folder[0] != '\0' ? r->folder : ".");
    if (dir == NULL) return;
    int rc = 0;
    for (const struct dirent *e = readdir(dir); e != NULL && rc == 0; e = readdir(dir)) {
        char stamp[STAMP_BYTES];
        if (name_stamp(r, e->d_name, stamp)) rc = stamps_add(s, stamp);
    }
    (void)closedir(dir);
    if (s->count == 0) return;
    qsort(s->items, s->count, STAMP_BYTES, newest_first);
    size_t kept = 1;
    for (size_t i = 1; i < s->count; i++) { /* one is there twice while it is compressed */
        if (strcmp(s->items[i], s->items[kept - 1]) == 0) continue;
        memmove(s->items[kept++], s->items[i], STAMP_BYTES);
    }
    s->count = kept;
}

static void unlink_copy(const struct log_rotate *r, const char *stamp)
{
    static const char *const FORMS[] = {"", ".gz"};
    char path[PATH_BYTES_MAX];
    for (size_t i = 0; i < 2; i++) {
        if (path_of(r, stamp, FORMS[i], path) == 0) (void)unlink(path);
    }
}

static bool zip_all(int from, gzFile to)
{
    unsigned char data[COPY_BYTES];
    for (;;) {
        ssize_t n = read(from, data, sizeof data);
        if (n < 0 && errno == EINTR) continue;
        if (n <= 0) return n == 0;
        if (gzwrite(to, data, (unsigned)n) == 0) return false;
    }
}

/* Compresses into a file of the same mode and leaves only that; on failure only the old one. */
static void zip_file(const char *path, const char *zipped)
{
    struct stat st;
    int from = open(path, O_RDONLY | O_CLOEXEC);
    if (from < 0) return;
    bool done = fstat(from, &st) == 0;
    int to = done ? open(zipped, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, st.st_mode & 0777) : -1;
    gzFile zip = to < 0 ? NULL : gzdopen(to, "wb");
    done = zip != NULL && zip_all(from, zip);
    if (zip == NULL && to >= 0) (void)close(to);
    if (zip != NULL && gzclose(zip) != Z_OK) done = false;
    (void)close(from);
    (void)unlink(done ? path : zipped);
}

static void zip_copy(const struct log_rotate *r, const char *stamp)
{
    char path[PATH_BYTES_MAX];
    char zipped[PATH_BYTES_MAX];
    if (path_of(r, stamp, "", path) == 0 && path_of(r, stamp, ".gz", zipped) == 0)
        zip_file(path, zipped);
}

static void tend(const struct log_rotate *r)
{
    struct stamps s = {NULL, 0, 0};
    char oldest[STAMP_BYTES] = "";
    if (r->how.max_age_days > 0) {
        int64_t now = r->clock->wall_ns(r->clock->arg);
        stamp_of(r, now - (int64_t)r->how.max_age_days * NS_PER_DAY, oldest);
    }
    stamps_list(r, &s);
    for (size_t i = 0; i < s.count; i++) {
        bool too_many = r->how.max_backups > 0 && i >= r->how.max_backups;
        if (too_many || strcmp(s.items[i], oldest) < 0) {
            unlink_copy(r, s.items[i]);
        } else if (r->how.compress) {
            zip_copy(r, s.items[i]);
        }
    }
    alloc_free(&os_heap, s.items, s.room * STAMP_BYTES);
}

static void run(void *arg)
{
    struct log_rotate *r = arg;
    mutex_lock(&r->mutex);
    while (!r->stop) {
        if (!r->look) {
            cond_wait(&r->wanted, &r->mutex);
            continue;
        }
        r->look = false;
        mutex_unlock(&r->mutex);
        tend(r);
        mutex_lock(&r->mutex);
    }
    mutex_unlock(&r->mutex);
}

/* --- the file --------------------------------------------------------------------------------- */

static int open_file(const char *path, mode_t mode, int *fd, uint64_t *size_bytes)
{
    struct stat st;
    int opened = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, mode);
    if (opened < 0) return err_from_errno(errno);
    *size_bytes = fstat(opened, &st) == 0 ? (uint64_t)st.st_size : 0;
    *fd = opened;
    return 0;
}

/* A name that no copy has, from this moment on; false: there is none. */
static bool free_name(const struct log_rotate *r, char out[PATH_BYTES_MAX])
{
    int64_t now = r->clock->wall_ns(r->clock->arg);
    for (int i = 0; i < NAME_TRIES; i++) {
        char stamp[STAMP_BYTES];
        char zipped[PATH_BYTES_MAX];
        stamp_of(r, now + (int64_t)i * NS_PER_MS, stamp);
        if (path_of(r, stamp, "", out) < 0 || path_of(r, stamp, ".gz", zipped) < 0) return false;
        if (access(out, F_OK) != 0 && access(zipped, F_OK) != 0) return true;
    }
    return false;
}

/* Under the lock. On any failure the old file goes on, under whichever name. */
static void rotate(struct log_rotate *r)
{
    char path[PATH_BYTES_MAX];
    char copy[PATH_BYTES_MAX];
    struct stat st;
    int fd = -1;
    uint64_t size_bytes = 0;
    if (fstat(r->fd, &st) != 0 || !S_ISREG(st.st_mode)) return; /* such as /dev/stdout */
    if (path_of(r, "", "", path) < 0 || !free_name(r, copy)) return;
    if (rename(path, copy) != 0 && errno != ENOENT) return; /* else someone moved it away */
    if (open_file(path, st.st_mode & 0777, &fd, &size_bytes) < 0) return;
    (void)close(r->fd);
    r->fd = fd;
    r->size_bytes = size_bytes;
    r->look = true;
    cond_signal(&r->wanted);
}

static void write_all(struct log_rotate *r, struct bytes line)
{
    while (line.len > 0) {
        ssize_t n = write(r->fd, line.data, line.len);
        if (n < 0 && errno == EINTR) continue;
        if (n <= 0) return;
        r->size_bytes += (size_t)n;
        line = bytes_of(line.data + n, line.len - (size_t)n);
    }
}

size_t log_rotate_write(struct log_rotate *r, struct bytes line)
{
    mutex_lock(&r->mutex);
    if (r->size_bytes > 0 && r->size_bytes + line.len > r->how.max_bytes) rotate(r);
    uint64_t before = r->size_bytes;
    write_all(r, line);
    size_t written = (size_t)(r->size_bytes - before);
    mutex_unlock(&r->mutex);
    return written;
}

/* "a/b.log" is the folder "a/", the stem "b" and the ending ".log". */
static int split(struct log_rotate *r, const char *path)
{
    const char *slash = strrchr(path, '/');
    const char *name = slash == NULL ? path : slash + 1;
    const char *dot = strrchr(name, '.');
    size_t stem = dot == NULL ? strlen(name) : (size_t)(dot - name);
    if (strlen(path) >= PATH_BYTES_MAX || name[0] == '\0') return E_INVAL;
    (void)snprintf(r->folder, sizeof r->folder, "%.*s", (int)(name - path), path);
    (void)snprintf(r->stem, sizeof r->stem, "%.*s", (int)stem, name);
    (void)snprintf(r->ending, sizeof r->ending, "%s", name + stem);
    return 0;
}

static void dispose(struct log_rotate *r)
{
    if (r->fd >= 0) (void)close(r->fd);
    cond_deinit(&r->wanted);
    mutex_deinit(&r->mutex);
    alloc_free(&os_heap, r, sizeof *r);
}

int log_rotate_open(const char *path, const struct log_rotation *how, const struct clock *clock,
                    struct log_rotate **out, struct errmsg *em)
{
    struct log_rotate *r = alloc_zero(&os_heap, sizeof *r);
    if (r == NULL) return E_NOMEM;
    r->how = *how;
    r->clock = clock;
    r->fd = -1;
    r->look = true;
    mutex_init(&r->mutex);
    cond_init(&r->wanted);
    int rc = split(r, path);
    if (rc == 0 && r->folder[0] != '\0') rc = file_mkdir_all(os_disk(), r->folder, 0755, NULL);
    if (rc == 0) rc = open_file(path, 0600, &r->fd, &r->size_bytes);
    if (rc < 0) errmsg_set(em, "%s", err_text(rc));
    if (rc == 0) rc = thread_start(&r->thread, "log-copies", run, r, em);
    if (rc < 0) {
        dispose(r);
        return rc;
    }
    *out = r;
    return 0;
}

void log_rotate_close(struct log_rotate *r)
{
    if (r == NULL) return;
    mutex_lock(&r->mutex);
    r->stop = true;
    cond_signal(&r->wanted);
    mutex_unlock(&r->mutex);
    thread_join(&r->thread);
    dispose(r);
}
