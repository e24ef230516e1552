/* The names of TLS cipher suites that flags accept. Any thread. */
#ifndef CONFIG_SUITES_H
#define CONFIG_SUITES_H

#include <stdbool.h>

/* Returns whether upstream accepts `name`, even if OpenSSL lacks that suite. */
bool config_knows_suite(const char *name);

/* Inside config: returns the static name of a suite that is given by its number, or else `text`. */
const char *config__suite_name(const char *text);

#endif
