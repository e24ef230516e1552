/* Lists all damage in a store, where the walk stops at the first. */
#include "backend/file.h"
#include "offline/check_int.h"

struct listing {
    struct offline__check *check;
    const char *path;
};

static void say(void *arg, const char *what)
{
    const struct listing *l = arg;
    offline__check_say(l->check, OFFLINE_FAULT, "db", "%s is damaged: %s", l->path, what);
}

bool offline__check_list_damage(struct offline__check *c, const char *path)
{
    const struct disk *d = c->c->opts->disk;
    const struct backend_file_opts o = {.alloc = c->c->opts->alloc,
                                        .disk = d,
                                        .path = path,
                                        .scans_itself = true,
                                        .salvages = true};
    struct listing listing = {c, path};
    struct backend_file *f = NULL;
    struct errmsg em = {""};
    const unsigned before = c->faults;
    if (backend_file_open(&o, &f, &em) < 0) return false;
    if (backend_file_info(f)->format >= 2) (void)backend_file_losses(f, say, &listing);
    backend_file_close(f);
    return c->faults > before;
}
