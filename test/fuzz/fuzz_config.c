/* Fuzzes the server's YAML settings: any file is either taken or refused with a line, never a crash.
 * The input is also taken as the value of each flag that has a syntax of its own.
 *
 * Built with PLANT_OVERFLOW it holds a bug to be found. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/err.h"
#include "base/text.h"
#include "client/endpoint.h"
#include "config/cluster.h"
#include "config/compaction.h"
#include "config/config.h"
#include "login/options.h"
#include "os/heap.h"
#include "os/log_rotate.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void planted(const struct config *c)
{
#ifdef PLANT_OVERFLOW
    char name[8];
    volatile size_t len = strlen(c->name);
    for (size_t i = 0; i < len; i++)
        name[i] = c->name[i];
    (void)name;
#else
    (void)c;
#endif
}

static void check_value(const char *text)
{
    struct errmsg em;
    struct arena arena;
    struct net_address address;
    struct config_cluster cluster;
    struct login_options login;
    struct log_rotation rotation;
    struct auto_compact compaction;
    int64_t number;
    arena_init(&arena, &os_heap, 1 << 24);
    (void)config_cluster_parse(text, "token", &arena, &cluster, &em);
    arena_deinit(&arena);
    (void)net_address_parse(&address, text, &em);
    (void)client_endpoint_parse(&address, text, false, &em);
    (void)login_options_parse(text, &login, &em);
    (void)config_log_rotation(&(struct config){.log_rotation_config_json = text}, &rotation, &em);
    (void)auto_compact_parse("periodic", text, &compaction, &em);
    (void)text_parse_duration(bytes_str(text), &number, &em);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static char *const ENVIRONMENT[] = {NULL};
    char path[32];
    char program[] = "etcd-server";
    char flag[] = "--config-file";
    char *argv[] = {program, flag, path, NULL};
    struct config c;
    enum config_result result = CONFIG_RUN;
    struct errmsg em = {""};
    int fd = memfd_create("config", MFD_CLOEXEC);
    if (fd < 0) return 0;
    if (write(fd, data, size) == (ssize_t)size) {
        snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
        int rc = config_parse(&c, &os_heap, 3, argv, ENVIRONMENT, &result, &em);
        if (rc < 0 && rc != E_NOMEM && rc != E_TOOBIG && em.text[0] == '\0')
            abort(); /* no word about what is wrong */
        if (rc == 0) planted(&c);
        config_deinit(&c);
    }
    close(fd);
    char *text = strndup((const char *)data, size);
    check_value(text);
    free(text);
    return 0;
}
