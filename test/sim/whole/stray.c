/* Purged segments that come back (stray.h). */
#include <stdlib.h>

#include "sim.h"

/* A member that rejoins or rebuilds its store has other segments, or needs all of them. */
void stray_copy(struct host *h)
{
    struct sim *s = h->sim;
    struct stray *copy = &h->stray;
    const char *name = NULL;
    if (copy->content != NULL || s->plan.rejoins || s->plan.damages) return;
    if (world_mix(s->world.seed, h->id) % 4 != 0) return;
    (void)wal_tail_file(h->p->writer.wal, &name);
    if (wal_fs_join(h->dir.wal, name, &copy->path, NULL) == 0)
        copy->content = simdisk_get_file(h->disk, copy->path.text, &copy->len);
}

void stray_return(struct host *h)
{
    struct stray *copy = &h->stray;
    if (copy->content == NULL || h->disk_fault || simdisk_exists(h->disk, copy->path.text)) return;
    world_note(&h->sim->world, "gets a purged segment back", h->id, 0, 0);
    simdisk_put_file(h->disk, copy->path.text, bytes_of(copy->content, copy->len));
    free(copy->content);
    copy->content = NULL;
}
