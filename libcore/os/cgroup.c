/* See cgroup.h. A container may see its own group at the root of the mount while /proc names the
 * host's path, so every level up to the root is tried. */
#include "os/cgroup.h"

#include <linux/magic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statfs.h>

enum { PATH_BYTES_MAX = 4096, NUMBERS_BYTES_MAX = 64, CPUS_MAX = 1 << 20 };

#define UNLIMITED_BYTES (INT64_C(1) << 62) /* v1 writes a number above this for "max" */

struct place {
    const char *root;
    const char *controller; /* such as "/cpu" in v1, "" in v2 */
    char *group;
};

static FILE *open_at(const struct place *p, const char *name)
{
    char path[PATH_BYTES_MAX];
    int n = snprintf(path, sizeof path, "%s%s%s/%s", p->root, p->controller, p->group, name);
    return n > 0 && (size_t)n < sizeof path ? fopen(path, "re") : NULL;
}

/* Reads up to two numbers; "max" and a missing file give 0. */
static void read_numbers(const struct place *p, const char *name, int64_t out[2])
{
    char text[NUMBERS_BYTES_MAX] = "";
    FILE *f = open_at(p, name);
    if (f != NULL) {
        if (fgets(text, sizeof text, f) == NULL) text[0] = '\0';
        (void)fclose(f);
    }
    char *rest = NULL;
    out[0] = strtoll(text, &rest, 10);
    out[1] = strtoll(rest, NULL, 10);
}

static uint64_t quota_at(const struct place *p)
{
    int64_t quota[2];
    int64_t period[2];
    if (p->controller[0] == '\0') {
        read_numbers(p, "cpu.max", quota);
        period[0] = quota[1];
    } else {
        read_numbers(p, "cpu.cfs_quota_us", quota);
        read_numbers(p, "cpu.cfs_period_us", period);
    }
    if (quota[0] <= 0 || period[0] <= 0) return 0;
    int64_t cpus = (quota[0] - 1) / period[0] + 1;
    return cpus < CPUS_MAX ? (uint64_t)cpus : CPUS_MAX;
}

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a == 0 || (b != 0 && b < a) ? b : a;
}

static uint64_t limit_from(int64_t bytes)
{
    return bytes > 0 && bytes < UNLIMITED_BYTES ? (uint64_t)bytes : 0;
}

static uint64_t bytes_in(const struct place *p, const char *name)
{
    int64_t bytes[2];
    read_numbers(p, name, bytes);
    return limit_from(bytes[0]);
}

/* Returns a figure of memory.stat, or 0. `name` ends with its space. */
static uint64_t statistic(const struct place *p, const char *name)
{
    char line[NUMBERS_BYTES_MAX];
    int64_t bytes = 0;
    FILE *f = open_at(p, "memory.stat");
    if (f == NULL) return 0;
    while (fgets(line, sizeof line, f) != NULL) {
        if (strncmp(line, name, strlen(name)) == 0) bytes = strtoll(line + strlen(name), NULL, 10);
    }
    (void)fclose(f);
    return limit_from(bytes);
}

/* In v1 this is the only sign of a limit above the part of the hierarchy that is mounted. */
static uint64_t inherited_bytes(const struct place *p)
{
    return statistic(p, "hierarchical_memory_limit ");
}

static uint64_t memory_at(const struct place *p)
{
    if (p->controller[0] != '\0')
        return smaller(bytes_in(p, "memory.limit_in_bytes"), inherited_bytes(p));
    return smaller(bytes_in(p, "memory.max"), bytes_in(p, "memory.high"));
}

static uint64_t usable_at(const struct place *p)
{
    const uint64_t limit = memory_at(p);
    if (limit == 0) return 0;
    const uint64_t shared = statistic(p, p->controller[0] != '\0' ? "total_shmem " : "shmem ");
    return shared < limit ? limit - shared : 1;
}

struct resource {
    const char *directory, *listed; /* of its controller in v1 */
    uint64_t (*limit_at)(const struct place *p);
};

/* A line is ID:CONTROLLERS:PATH; v2 has no controllers. */
static uint64_t limit_of_line(const struct resource *r, const char *root, char *line)
{
    line[strcspn(line, "\n")] = '\0';
    char *controllers = strchr(line, ':');
    char *group = controllers == NULL ? NULL : strchr(controllers + 1, ':');
    if (group == NULL) return 0;
    const struct place p = {root, group == controllers + 1 ? "" : r->directory, group + 1};
    *controllers = ',';
    *group = ',';
    const char *listed = strstr(controllers, r->listed);
    if (p.controller[0] != '\0' && (listed == NULL || listed > group)) return 0;
    uint64_t limit = r->limit_at(&p);
    for (char *slash = strrchr(p.group, '/'); slash != NULL; slash = strrchr(p.group, '/')) {
        *slash = '\0';
        limit = smaller(limit, r->limit_at(&p));
    }
    return limit;
}

static uint64_t limit_of(const struct resource *r, const char *membership, const char *root)
{
    char line[PATH_BYTES_MAX];
    uint64_t limit = 0;
    FILE *f = fopen(membership, "re");
    if (f == NULL) return 0;
    while (fgets(line, sizeof line, f) != NULL)
        limit = smaller(limit, limit_of_line(r, root, line));
    (void)fclose(f);
    return limit;
}

unsigned cgroup_cpu_quota(const char *membership, const char *root)
{
    return (unsigned)limit_of(&(struct resource){"/cpu", ",cpu,", quota_at}, membership, root);
}

uint64_t cgroup_memory_limit(const char *membership, const char *root)
{
    return limit_of(&(struct resource){"/memory", ",memory,", memory_at}, membership, root);
}

uint64_t cgroup_memory_usable(const char *membership, const char *root)
{
    return limit_of(&(struct resource){"/memory", ",memory,", usable_at}, membership, root);
}

bool cgroup_charges_files(const char *path)
{
    struct statfs fs;
    return statfs(path, &fs) == 0 && fs.f_type == TMPFS_MAGIC;
}
