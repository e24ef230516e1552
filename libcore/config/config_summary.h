/* The short form of the server's help, which fits one screen. */
#ifndef CONFIG_CONFIG_SUMMARY_H
#define CONFIG_CONFIG_SUMMARY_H

struct buf;

/* Appends the usage, examples and the most common flags to `out`, which is borrowed.
 * Thread: any.   Errors: as buf_put(). */
int config_summary(struct buf *out);

#endif
