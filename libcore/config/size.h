/* The memory limit "auto". */
#ifndef CONFIG_SIZE_H
#define CONFIG_SIZE_H

#include <stdint.h>

/* What "auto" is stored as, until the settings are checked. */
#define CONFIG_SIZE_AUTO UINT64_MAX

enum { MEMORY_LIMIT_BYTES_MIN = 64 * 1024 * 1024 };

/* Returns what the cgroup's files on tmpfs leave of its memory limit, or 0 if it has none. Any
 * thread. */
uint64_t config_cgroup_memory_usable(void);

/* Returns the meaning of --memory-limit=auto: a share of the cgroup's limit, but no less than
 * `bytes_min`; 0 if the cgroup has none. Any thread. */
uint64_t config_auto_memory_limit(uint64_t bytes_min);

#endif
