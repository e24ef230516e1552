/* Protects members whose settings file was once read differently.
 *
 * The first release let later YAML documents override the first, took `Null` for a name, and
 * ignored keys in another letter case. Where today's reading names another directory, starting
 * would create an empty member beside the real one, or open the store without its WAL. */
#include <stdio.h>

#include "base/err.h"
#include "config/yaml_int.h"
#include "os/disk.h"

enum { PATH_BYTES_MAX = 4096, SUFFIX_BYTES_MAX = 32 };

struct places {
    char data[PATH_BYTES_MAX];
    char snap[PATH_BYTES_MAX + SUFFIX_BYTES_MAX];
    char wal[PATH_BYTES_MAX + SUFFIX_BYTES_MAX];
};

static void places_init(struct places *p, const char *name, const char *data, const char *wal)
{
    bool named = data[0] != '\0';
    (void)snprintf(p->data, sizeof p->data, "%s%s", named ? data : name, named ? "" : ".etcd");
    (void)snprintf(p->snap, sizeof p->snap, "%s/member/snap", p->data);
    named = wal[0] != '\0';
    (void)snprintf(p->wal, sizeof p->wal, "%s%s", named ? wal : p->data,
                   named ? "" : "/member/wal");
}

/* Returns what the first release took from `value`, or NULL when it skipped it. */
static const char *old_text(const struct node *value)
{
    if (value->kind == NODE_LIST) return value->first == NULL ? "" : value->first->text;
    bool skipped = config__yaml_null(value) && value->text[0] != 'N';
    return value->kind == NODE_MAP || skipped ? NULL : value->text;
}

static const char *old_value(const struct yaml_file *file, const char *name, const char *value)
{
    for (const struct node *doc = file->documents; doc != NULL; doc = doc->next) {
        if (doc->kind != NODE_MAP) continue;
        for (const struct node *key = doc->first; key != NULL; key = key->next->next) {
            const char *text = strcmp(key->text, name) == 0 ? old_text(key->next) : NULL;
            if (text != NULL) value = text;
        }
    }
    return value;
}

/* Stops the listing with E_EXIST at a store or a WAL segment. */
static int find_member_file(void *arg, const char *name)
{
    const char *dot = strrchr(name, '.');
    return strcmp(name, "db") == 0 || (dot != NULL && strcmp(dot, ".wal") == 0) ? E_EXIST : 0;
}

static bool holds_member(const char *dir)
{
    const struct disk *d = os_disk();
    return d->list(d->arg, dir, find_member_file, NULL) == E_EXIST;
}

static int refuse(const struct yaml_file *file, const char *key, const char *now,
                  const char *before, struct errmsg *em)
{
    errmsg_set(em,
               "%s: %s is \"%s\", which holds no member, but earlier versions read it as \"%s\", "
               "which holds one; to keep that member, write %s: \"%s\" once, in the first document",
               file->path, key, now, before, key, before);
    return E_CONFIG;
}

int config__check_moved(const struct config *c, const struct yaml_file *file, struct errmsg *em)
{
    struct places before;
    struct places now;
    if (file->has_aliases || file->broken_line > 0) return 0; /* such files were refused */
    places_init(&before, old_value(file, "name", "default"), old_value(file, "data-dir", ""),
                old_value(file, "wal-dir", ""));
    places_init(&now, c->name, c->data_dir, c->wal_dir);
    if (holds_member(before.snap) && !holds_member(now.snap))
        return refuse(file, "data-dir", now.data, before.data, em);
    if (holds_member(before.wal) && !holds_member(now.wal))
        return refuse(file, "wal-dir", now.wal, before.wal, em);
    return 0;
}
