/* All names of an address, and all addresses of a name. Blocks (DNS). Any thread. */
#ifndef OS_SOCK_NAMES_H
#define OS_SOCK_NAMES_H

#include <stdbool.h>

/* Returns whether `wanted` holds for a name of the IP address `ip`: any name or alias in
 * /etc/hosts, the name that the system's resolver gives, or any PTR record. A name is borrowed for
 * the call, has no final dot, and may be offered twice. */
bool sock_any_reverse_name(const char *ip, bool (*wanted)(void *arg, const char *name), void *arg);

/* Returns whether any address of `name` is `ip`, which is as sock_addr_ip_text() writes it. */
bool sock_name_has_ip(const char *name, const char *ip);

#endif
