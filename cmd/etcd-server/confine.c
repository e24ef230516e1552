/* Turns the settings into the sandbox's rules. A setting that names something to write needs a line
 * here. */
#include "confine.h"

#include <stdio.h>
#include <string.h>

#include "backend/extents.h"
#include "net/net.h"
#include "os/disk.h"
#include "os/file_util.h"
#include "os/log_output.h"
#include "os/optional.h"
#include "os/writable.h"

void confine_allow_listener(struct sandbox *s, const char *url)
{
    struct net_address a;
    if (net_address_parse(&a, url, NULL) == 0 && a.unix_socket && a.place[0] != '@')
        sandbox_allow(s, SANDBOX_SOCKET, a.place);
}

void confine_allow_data(struct sandbox *s, const char *data_dir)
{
    static const char *const PARTS[] = {"member",          "member/wal",          "member/snap",
                                        "member/snap/db",  "member/snap/db-lock", "fixtures",
                                        "fixtures/client", "fixtures/peer"};
    sandbox_allow(s, SANDBOX_DIRECTORY, data_dir);
    for (size_t i = 0; i < sizeof PARTS / sizeof *PARTS; i++) {
        char path[PATH_MAX];
        if (snprintf(path, sizeof path, "%s/%s", data_dir, PARTS[i]) < PATH_MAX)
            sandbox_allow(s, SANDBOX_LINK, path);
    }
}

/* Logs and sockets are opened before the store. Only a sandbox with Landlock has created the data
 * directory by then. */
static void make_parent(const struct config *c, const char *path)
{
    if (writable_comes_with(path, c->data_dir))
        (void)file_mkdir_all(os_disk(), c->data_dir, 0700, NULL);
}

static void allow_output(const struct config *c, struct sandbox *s, enum sandbox_use use,
                         const char *name)
{
    char path[PATH_MAX];
    if (!log_output_path(name, path)) return;
    make_parent(c, path);
    sandbox_allow(s, c->enable_log_rotation ? SANDBOX_ROTATED : use, path);
}

static void allow_listener(const struct config *c, struct sandbox *s, const char *url)
{
    struct net_address a;
    if (net_address_parse(&a, url, NULL) == 0 && a.unix_socket) make_parent(c, a.place);
    confine_allow_listener(s, url);
}

static void begin(const struct config *c, struct sandbox *s)
{
    enum sandbox_mode mode = SANDBOX_AUTO;
    (void)sandbox_mode_parse(c->sandbox, &mode, NULL); /* the settings were checked */
    sandbox_init(s, mode, c->enable_core_dumps);
}

int confine_check(const struct config *c, struct sandbox *s, struct errmsg *em)
{
    begin(c, s);
    return sandbox_enter(s, em);
}

int confine_member(const struct config *c, struct sandbox *s, struct errmsg *em)
{
    const struct config_list *const listeners[] = {&c->listen_peer_urls, &c->listen_client_urls,
                                                   &c->listen_client_http_urls,
                                                   &c->listen_metrics_urls};
    begin(c, s);
    confine_allow_data(s, c->data_dir);
    sandbox_allow(s, SANDBOX_DIRECTORY, c->wal_dir);
    for (size_t i = 0; i < c->log_outputs.count; i++) {
        const char *name = c->log_outputs.items[i];
        if (strcmp(name, "default") != 0) allow_output(c, s, SANDBOX_FILE, name);
    }
    allow_output(c, s, SANDBOX_PRIVATE, c->audit_log);
    for (size_t i = 0; i < sizeof listeners / sizeof listeners[0]; i++) {
        for (size_t j = 0; j < listeners[i]->count; j++)
            allow_listener(c, s, listeners[i]->items[j]);
    }
    if (optional_is_safe(OPTIONAL_MINCORE)) extents_use_mincore();
    return sandbox_enter(s, em);
}
