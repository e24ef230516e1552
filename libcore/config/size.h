/* Sizes as flags give them. */
#ifndef CONFIG_SIZE_H
#define CONFIG_SIZE_H

#include <stdint.h>

/* Reads bytes, or a number with KiB, MiB or GiB. Any thread. Errors: E_INVAL. */
int config_parse_size(const char *text, uint64_t *out);

#endif
