/* Naming a member's data, and finding it by that name; see data_name.h. */
#include "offline/install/data_name.h"

#include <inttypes.h>
#include <stdio.h>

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

/* A member that was removed and added again leaves two generations of one lineage, and the longer
 * log is the later member's. Without a lineage, they may as well be from two restores. */
unsigned offline_generation_named(const struct offline_installed *list, const char *name)
{
    const struct offline_generation *found = NULL;
    if (name[0] == '\0' || strcmp(list->in_place.text, name) == 0) return 0;
    for (size_t i = 0; i < list->generation_count; i++) {
        const struct offline_generation *g = &list->generations[i];
        if (!g->had_leader || strcmp(g->name.text, name) != 0) continue;
        if (found != NULL && !g->name.has_lineage) return 0;
        if (found == NULL || g->last_index > found->last_index) found = g;
    }
    return found != NULL ? found->number : 0;
}
