/* The release of upstream etcd that the programs are compatible with, and report to clients. */
#ifndef BASE_UPSTREAM_H
#define BASE_UPSTREAM_H

#define UPSTREAM_VERSION "3.7.1"

#endif
