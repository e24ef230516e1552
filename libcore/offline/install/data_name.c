/* Naming a member's data, and finding it by that name; see data_name.h. */
#include "offline/install/data_name.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/err.h"
#include "health/lineage.h"
#include "snap/marks.h"

struct offline_data_name offline_data_name(const struct disk *disk, uint64_t cluster_id,
                                           const char *member_dir)
{
    const struct snap_lineage stored = snap_lineage_read(disk, member_dir);
    const uint64_t lineage = health_lineage_id(
        (struct health_lineage){.origin = stored.origin, .branch = stored.branch});
    struct offline_data_name name = {.has_lineage = lineage != 0};
    if (cluster_id == 0) return name;
    const int len =
        snprintf(name.text, sizeof name.text, OFFLINE_DATA_PREFIX "%" PRIx64, cluster_id);
    if (name.has_lineage)
        (void)snprintf(name.text + len, sizeof name.text - (size_t)len, "-%" PRIx64, lineage);
    return name;
}

/* Returns true if `whole` is `name` followed by a lineage. */
static bool adds_lineage(const char *whole, const char *name)
{
    return strchr(name, '-') == strrchr(name, '-') && wal_fs_has_prefix(whole, name) &&
           whole[strlen(name)] == '-';
}

bool offline_data_may_be(const struct offline_data_name *data, const char *name)
{
    if (!wal_fs_has_prefix(name, OFFLINE_DATA_PREFIX) || data->text[0] == '\0') return false;
    return strcmp(data->text, name) == 0 || adds_lineage(data->text, name) ||
           adds_lineage(name, data->text);
}

/* Terms come first, since a leader that was cut off has a long log that nobody has committed. */
static const struct offline_generation *later(const struct offline_generation *a,
                                              const struct offline_generation *b)
{
    if (a == NULL) return b;
    if (a->term != 0 && b->term != 0 && a->term != b->term) return b->term > a->term ? b : a;
    return b->last_index > a->last_index ? b : a;
}

/* A member that was removed and added again leaves two generations of one lineage, and the later
 * log is the later member's. Without a lineage, they may as well be from two restores. */
int offline_generation_named(const struct offline_installed *list, const char *name, unsigned *out)
{
    const struct offline_generation *exact = NULL;
    const struct offline_generation *latest = NULL;
    size_t count = offline_data_may_be(&list->in_place, name);
    if (count > 0 && strcmp(list->in_place.text, name) == 0) return E_NOTFOUND;
    for (size_t i = 0; i < list->generation_count; i++) {
        const struct offline_generation *g = &list->generations[i];
        if (!g->had_leader || !offline_data_may_be(&g->name, name)) continue;
        count++;
        latest = later(latest, g);
        if (strcmp(g->name.text, name) != 0) continue;
        if (exact != NULL && !g->name.has_lineage) return E_EXIST;
        exact = later(exact, g);
    }
    if (latest == NULL) return E_NOTFOUND;
    /* The member of the exact name may have been replaced by one of the other program. */
    if (exact != NULL ? latest->number > exact->number : count > 1) return E_EXIST;
    *out = (exact != NULL ? exact : latest)->number;
    return 0;
}
