/* Golden data directories: finds them, and loads them from where archives.py unpacks them. */
#include "golden.h"

#include <dirent.h>
#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>
#include <json-c/json.h>

#include "form.h"
#include "shared.h"

/* ---- finding ---------------------------------------------------------------------------------------- */

static bool has_expected(const char *relative)
{
    char name[GOLDEN_PATH_BYTES_MAX + 32];
    char path[SHARED_PATH_BYTES_MAX];
    snprintf(name, sizeof name, "%s/expected.json", relative);
    return shared_find(name, path);
}

static int path_cmp(const void *a, const void *b)
{
    return strcmp(a, b);
}

/* The folders right below `relative`: those with an expected.json are taken, others are looked into by the caller. */
static void find_below(struct golden_dirs *g, const char *relative, bool deeper)
{
    char path[SHARED_PATH_BYTES_MAX];
    if (!shared_find(relative, path)) return;
    DIR *dir = opendir(path);
    if (dir == NULL) return;
    const struct dirent *e;
    while ((e = readdir(dir)) != NULL) {
        char below[GOLDEN_PATH_BYTES_MAX];
        if (e->d_name[0] == '.' || e->d_type != DT_DIR) continue;
        int n = snprintf(below, sizeof below, "%s/%s", relative, e->d_name);
        if (n < 0 || (size_t)n >= sizeof below || g->count == GOLDEN_DIRS_MAX) continue;
        if (has_expected(below))
            memcpy(g->path[g->count++], below, (size_t)n + 1);
        else if (deeper)
            find_below(g, below, false);
    }
    closedir(dir);
}

enum { SAMPLE_STEP = 6 };

void golden_find(struct golden_dirs *g, const char *under)
{
    char relative[GOLDEN_PATH_BYTES_MAX];
    g->count = 0;
    snprintf(relative, sizeof relative, "golden/%s", under);
    find_below(g, relative, true);
    qsort(g->path, g->count, sizeof g->path[0], path_cmp);
    if (form_is_long() || (strcmp(under, "datadir") != 0 && strcmp(under, "restore") != 0)) return;
    size_t kept = 1;
    for (size_t i = SAMPLE_STEP; i < g->count; i += SAMPLE_STEP)
        memcpy(g->path[kept++], g->path[i], sizeof g->path[0]);
    if (g->count > 0) g->count = kept;
}

/* ---- unpacking -------------------------------------------------------------------------------------- */

static bool read_line(FILE *in, char line[SHARED_PATH_BYTES_MAX])
{
    if (fgets(line, SHARED_PATH_BYTES_MAX, in) == NULL) return false;
    line[strcspn(line, "\n")] = '\0';
    return true;
}

static void unpack(struct simdisk *d, FILE *in, const char *part)
{
    char top[SHARED_PATH_BYTES_MAX], name[SHARED_PATH_BYTES_MAX];
    char path[2 * SHARED_PATH_BYTES_MAX];
    assert_true(read_line(in, top));
    while (read_line(in, name)) {
        (void)snprintf(path, sizeof path, "%s/%s", top, name);
        if (strstr(name, part) != NULL) simdisk_load(d, path, name);
    }
}

void golden_unpack(struct simdisk *d, const char *dir, const char *part)
{
    char relative[GOLDEN_PATH_BYTES_MAX + 32];
    char path[SHARED_PATH_BYTES_MAX];
    char command[SHARED_PATH_BYTES_MAX + 32];
    snprintf(relative, sizeof relative, "%s/data.tar.xz", dir);
    assert_true(shared_find(relative, path));
    snprintf(command, sizeof command, "test/lib/archives.py '%s'", path);
    FILE *in = popen(command, "r");
    assert_non_null(in);
    unpack(d, in, part);
    assert_int_equal(pclose(in), 0);
}

struct json_object *golden_expected(const char *dir)
{
    char relative[GOLDEN_PATH_BYTES_MAX + 32];
    char path[SHARED_PATH_BYTES_MAX];
    snprintf(relative, sizeof relative, "%s/expected.json", dir);
    assert_true(shared_find(relative, path));
    struct json_object *o = json_object_from_file(path);
    assert_non_null(o);
    return o;
}
