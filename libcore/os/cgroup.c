/* See cgroup.h. A container may see its own group at the root of the mount while /proc names the
 * host's path, so every level up to the root is tried. */
#include "os/cgroup.h"

#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { PATH_BYTES_MAX = 4096, NUMBERS_BYTES_MAX = 64, CPUS_MAX = 1 << 20 };

struct place {
    const char *root;
    const char *controller; /* "/cpu" in v1, "" in v2 */
    char *group;
};

/* Reads up to two numbers; "max" and a missing file give 0. */
static void read_numbers(const struct place *p, const char *name, int64_t out[2])
{
    char path[PATH_BYTES_MAX];
    char text[NUMBERS_BYTES_MAX] = "";
    int n = snprintf(path, sizeof path, "%s%s%s/%s", p->root, p->controller, p->group, name);
    FILE *f = n > 0 && (size_t)n < sizeof path ? fopen(path, "re") : NULL;
    if (f != NULL) {
        if (fgets(text, sizeof text, f) == NULL) text[0] = '\0';
        (void)fclose(f);
    }
    char *rest = NULL;
    out[0] = strtoll(text, &rest, 10);
    out[1] = strtoll(rest, NULL, 10);
}

static unsigned quota_at(const struct place *p)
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
    return cpus < CPUS_MAX ? (unsigned)cpus : CPUS_MAX;
}

static unsigned smaller(unsigned a, unsigned b)
{
    return a == 0 || (b != 0 && b < a) ? b : a;
}

/* A line is ID:CONTROLLERS:PATH; v2 has no controllers. */
static unsigned quota_of_line(const char *root, char *line)
{
    line[strcspn(line, "\n")] = '\0';
    char *controllers = strchr(line, ':');
    char *group = controllers == NULL ? NULL : strchr(controllers + 1, ':');
    if (group == NULL) return 0;
    const struct place p = {root, group == controllers + 1 ? "" : "/cpu", group + 1};
    *controllers = ',';
    *group = ',';
    const char *cpu = strstr(controllers, ",cpu,");
    if (p.controller[0] != '\0' && (cpu == NULL || cpu > group)) return 0;
    unsigned quota = quota_at(&p);
    for (char *slash = strrchr(p.group, '/'); slash != NULL; slash = strrchr(p.group, '/')) {
        *slash = '\0';
        quota = smaller(quota, quota_at(&p));
    }
    return quota;
}

unsigned cgroup_cpu_quota(const char *membership, const char *root)
{
    char line[PATH_BYTES_MAX];
    unsigned quota = 0;
    FILE *f = fopen(membership, "re");
    if (f == NULL) return 0;
    while (fgets(line, sizeof line, f) != NULL)
        quota = smaller(quota, quota_of_line(root, line));
    (void)fclose(f);
    return quota;
}
