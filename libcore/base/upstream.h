/* The versions of upstream etcd: the release that the programs are compatible with and report, and
 * the type for the versions of servers, clusters and stores. Any thread may call the functions. */
#ifndef BASE_UPSTREAM_H
#define BASE_UPSTREAM_H

#include <stdint.h>

#include "base/bytes.h"

/* The release. Every other use of it follows from this line. */
#define UPSTREAM_RELEASE(use) use(3, 7, 5)

#define UPSTREAM__TEXT(major, minor, patch)     #major "." #minor "." #patch
#define UPSTREAM__API_TEXT(major, minor, patch) #major "." #minor
#define UPSTREAM__NUMBER(major, minor, patch)   ETCD_VERSION(major, minor)
/* "X.Y.Z", "X.Y", and "X.Y.0" as the version of a cluster or a store is written. */
#define UPSTREAM_VERSION         UPSTREAM_RELEASE(UPSTREAM__TEXT)
#define UPSTREAM_API_VERSION     UPSTREAM_RELEASE(UPSTREAM__API_TEXT)
#define UPSTREAM_CLUSTER_VERSION UPSTREAM_API_VERSION ".0"

/* Major and minor version as one ordered number; 0 means unknown. */
typedef uint64_t etcd_version;
#define ETCD_VERSION(major, minor) ((etcd_version)(major) << 32 | (etcd_version)(minor))
#define ETCD_VERSION_OWN           UPSTREAM_RELEASE(UPSTREAM__NUMBER)
/* The lowest version of a cluster. */
#define ETCD_VERSION_MIN ETCD_VERSION(3, 0)
/* The first version whose store has a storage version, and what a store without one counts as. */
#define ETCD_VERSION_STORED_MIN ETCD_VERSION(3, 6)
#define ETCD_VERSION_UNSTORED   ETCD_VERSION(3, 5)

enum { ETCD_VERSION_PART_MAX = 1000000, ETCD_VERSION_TEXT_BYTES = 24 };

static inline unsigned etcd_version_major(etcd_version v)
{
    return (unsigned)(v >> 32);
}

static inline unsigned etcd_version_minor(etcd_version v)
{
    return (unsigned)(v & UINT32_MAX);
}

/* Parses "X.Y", or "X.Y.Z" with an optional suffix such as "-alpha.0". Returns 0 for other text. */
etcd_version etcd_version_parse(struct bytes text);

/* Writes "X.Y.0", or "" for 0. */
void etcd_version_text(etcd_version v, char out[ETCD_VERSION_TEXT_BYTES]);

#endif
