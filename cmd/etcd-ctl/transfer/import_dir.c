/* import --dir: gives the files of a tree to the plan. */
#include "bulk.h"
#include "keyfiles/walk.h"
#include "os/heap.h"

static int take_file(void *change, struct bytes key, struct bytes value)
{
    return change_take(change, &(struct pb_kv){.key = key, .value = value}, BYTES_EMPTY);
}

int import_dir(const char *dir, struct change *change)
{
    const struct keyfiles_walk walk = {.alloc = &os_heap,
                                       .path = dir,
                                       .prefix = change->plan.rules.prefix,
                                       .filter = change->plan.rules.filter,
                                       .bytes_max = INPUT_REQUEST_BYTES_MAX,
                                       .each = take_file,
                                       .arg = change};
    return keyfiles_walk(&walk, change->out.em);
}
