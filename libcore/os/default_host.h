/* The machine's address on its default route, chosen as upstream's netutil.GetDefaultHost does.
 *
 * The kernel lists its routes over netlink, and the last default route of the main table counts.
 * The address is that route's preferred source, or else the first address of its interface. IPv6 is
 * used only if IPv4 has no default route. No packet leaves the machine. */
#ifndef OS_DEFAULT_HOST_H
#define OS_DEFAULT_HOST_H

#include <stdbool.h>

enum { DEFAULT_HOST_BYTES_MAX = 48 };

/* Writes the address as the host of a URL, so an IPv6 address has brackets. Returns false if there
 * is none, or if the routes cannot be read. Any thread. */
bool default_host_find(char out[DEFAULT_HOST_BYTES_MAX]);

#endif
