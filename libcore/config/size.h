/* The memory limit "auto". */
#ifndef CONFIG_SIZE_H
#define CONFIG_SIZE_H

#include <stdint.h>

/* What "auto" is stored as, until the settings are checked. */
#define CONFIG_SIZE_AUTO UINT64_MAX

/* Returns the meaning of --memory-limit=auto: a share of the cgroup's limit, but no less than
 * `bytes_min`; 0 if the cgroup has none. Any thread, before the sandbox. */
uint64_t config_auto_memory_limit(uint64_t bytes_min);

#endif
