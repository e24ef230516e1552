/* The CPU quota and the memory limit of this process's control group. */
#ifndef OS_CGROUP_H
#define OS_CGROUP_H

#include <stdbool.h>
#include <stdint.h>

/* Returns the smallest quota of the process's cgroup and its ancestors, in whole processors rounded
 * up, or 0 when there is none. Reads cgroup v2 and v1.
 *
 * `membership` is the path of /proc/self/cgroup and `root` that of /sys/fs/cgroup. Any thread. */
unsigned cgroup_cpu_quota(const char *membership, const char *root);

/* Likewise the smallest memory limit in bytes. That of v2 is the lower of `max` and `high`. */
uint64_t cgroup_memory_limit(const char *membership, const char *root);

/* Likewise, but each limit less its group's `shmem`: the files on tmpfs, which the kernel cannot
 * drop as it does other files' pages. Returns at least 1 if there is a limit. */
uint64_t cgroup_memory_usable(const char *membership, const char *root);

/* Returns true if the files under `path` count as `shmem`, and false also after an error. */
bool cgroup_charges_files(const char *path);

#endif
