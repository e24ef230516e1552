/* Polls groups of files with stat() and calls their loaders. */
#include "os/reloader.h"

#include <string.h>
#include <sys/stat.h>

#include "base/assert.h"
#include "base/err.h"
#include "os/heap.h"
#include "os/thread.h"

/* All zero for a file that cannot be examined. */
struct stamp {
    int64_t device, inode, size_bytes, changed_s, changed_ns;
};

struct entry {
    struct reloader_group group;
    struct stamp stamps[RELOADER_PATHS_MAX];
    bool failing;
    struct errmsg logged; /* the failure that was logged last */
};

struct reloader {
    const struct log *log;
    struct entry entries[RELOADER_GROUPS_MAX];
    size_t count;
    struct thread thread;
    bool started;
    struct mutex mutex; /* guards `forced` and `stopping` */
    struct cond wake;
    bool forced, stopping;
};

/* Updates the stamps and returns whether they differ. Runs before each load, so that a change
 * during the load is seen by the next poll. */
static bool restamp(struct entry *e)
{
    struct stamp now[RELOADER_PATHS_MAX] = {{0}};
    for (size_t i = 0; i < RELOADER_PATHS_MAX; i++) {
        struct stat st;
        if (e->group.paths[i] == NULL || stat(e->group.paths[i], &st) != 0) continue;
        now[i] = (struct stamp){(int64_t)st.st_dev, (int64_t)st.st_ino, st.st_size,
                                st.st_ctim.tv_sec, st.st_ctim.tv_nsec};
    }
    bool changed = memcmp(now, e->stamps, sizeof now) != 0;
    memcpy(e->stamps, now, sizeof now);
    return changed;
}

static void reload(const struct reloader *r, struct entry *e, bool forced)
{
    struct errmsg em = {""};
    if (!restamp(e) && !forced && !e->failing) return;
    int rc = e->group.load(e->group.arg, &em);
    if (rc < 0 && em.text[0] == '\0') errmsg_set(&em, "%s", err_text(rc));
    if (rc == 0) {
        LOG(r->log, LOG_INFO, "reloaded files", LOGF_STR("files", e->group.name));
    } else if (forced || !e->failing || strcmp(em.text, e->logged.text) != 0) {
        LOG(r->log, LOG_WARN, "cannot reload files; the previous ones stay in use",
            LOGF_STR("files", e->group.name), LOGF_STR("error", em.text));
    }
    e->failing = rc < 0;
    e->logged = em;
}

/* Waits for the next poll; returns false when the thread must end. */
static bool wait_for_poll(struct reloader *r, bool *forced)
{
    mutex_lock(&r->mutex);
    if (!r->forced && !r->stopping)
        (void)cond_wait_for(&r->wake, &r->mutex, RELOADER_POLL_MS * 1000000ULL);
    bool stopping = r->stopping;
    *forced = r->forced;
    r->forced = false;
    mutex_unlock(&r->mutex);
    return !stopping;
}

static void run(void *arg)
{
    struct reloader *r = arg;
    bool forced = false;
    do {
        for (struct entry *e = r->entries; e < r->entries + r->count; e++) {
            reload(r, e, forced);
            if (e->group.polled != NULL) e->group.polled(e->group.arg);
        }
    } while (wait_for_poll(r, &forced));
}

int reloader_new(const struct log *log, struct reloader **out)
{
    struct reloader *r = alloc_zero(&os_heap, sizeof *r);
    if (r == NULL) return E_NOMEM;
    r->log = log;
    mutex_init(&r->mutex);
    cond_init(&r->wake);
    *out = r;
    return 0;
}

int reloader_add(struct reloader *r, const struct reloader_group *group, struct errmsg *em)
{
    ASSERT(!r->started);
    ASSERT(r->count < RELOADER_GROUPS_MAX);
    struct entry *e = &r->entries[r->count];
    e->group = *group;
    (void)restamp(e);
    int rc = group->load(group->arg, em);
    if (rc == 0) r->count++;
    return rc;
}

int reloader_start(struct reloader *r, struct errmsg *em)
{
    ASSERT(!r->started);
    if (r->count == 0) return 0;
    int rc = thread_start(&r->thread, "reloader", run, r, em);
    r->started = rc == 0;
    return rc;
}

static void raise_flag(struct reloader *r, bool *flag)
{
    mutex_lock(&r->mutex);
    *flag = true;
    cond_signal(&r->wake);
    mutex_unlock(&r->mutex);
}

void reloader_force(struct reloader *r)
{
    raise_flag(r, &r->forced);
}

void reloader_free(struct reloader *r)
{
    if (r == NULL) return;
    raise_flag(r, &r->stopping);
    if (r->started) thread_join(&r->thread);
    cond_deinit(&r->wake);
    mutex_deinit(&r->mutex);
    alloc_free(&os_heap, r, sizeof *r);
}
