/* How a context combines with flags and variables; see context.h. */
#include "context.h"

#include <stdlib.h>

#include "cli/env.h"

/* The global flags that belong to one cluster. One of a kind on the command line replaces all of
 * that kind in a context, so that its password is not tried for another user. */
enum kind { PLACE = 1, TRUST = 2, CERTIFICATE = 4, USER = 8, PASSWORD = 16 };

static const struct {
    const char *name;
    enum kind kind;
} CLUSTER_FLAGS[] = {{"endpoints", PLACE},
                     {"discovery-srv", PLACE},
                     {"discovery-srv-name", TRUST},
                     {"insecure-discovery", TRUST},
                     {"insecure-transport", TRUST},
                     {"insecure-skip-tls-verify", TRUST},
                     {"cacert", TRUST},
                     {"cert", CERTIFICATE},
                     {"key", CERTIFICATE},
                     {"user", USER},
                     {"auth-jwt-token", USER},
                     {"password", PASSWORD},
                     {"password-file", PASSWORD},
                     {"password-fd", PASSWORD}};

static const char DEFAULT_VARIABLE[] = CTL_ENV_PREFIX "_DEFAULT_CONTEXT";

enum { CLUSTER_FLAG_COUNT = sizeof CLUSTER_FLAGS / sizeof *CLUSTER_FLAGS };

/* The global flags as a context sets them. It must not move. */
struct context {
    struct ctl_globals values;
    struct cli_flags flags;
    bool blank; /* its ETCDCTL_ENDPOINTS is empty */
};

/* Returns 0 for a flag that does not belong to a cluster. */
static unsigned kind_of(const struct cli_flag *row)
{
    for (size_t i = 0; i < CLUSTER_FLAG_COUNT; i++) {
        if (strcmp(CLUSTER_FLAGS[i].name, row->name) == 0) return CLUSTER_FLAGS[i].kind;
    }
    return 0;
}

static bool sets(const char *variable, const char *flag)
{
    char name[CLI_ENV_BYTES_MAX];
    cli_env_name(CTL_ENV_PREFIX, flag, name);
    return strncmp(variable, name, strlen(name)) == 0 && variable[strlen(name)] == '=';
}

bool context_hides(const char *variable)
{
    for (size_t i = 0; i < CLUSTER_FLAG_COUNT; i++) {
        if (sets(variable, CLUSTER_FLAGS[i].name)) return true;
    }
    return sets(variable, "context");
}

void context_unset_credentials(void)
{
    char name[CLI_ENV_BYTES_MAX];
    for (size_t i = 0; i < CLUSTER_FLAG_COUNT; i++) {
        cli_env_name(CTL_ENV_PREFIX, CLUSTER_FLAGS[i].name, name);
        if (CLUSTER_FLAGS[i].kind & (CERTIFICATE | USER | PASSWORD)) (void)unsetenv(name);
    }
    (void)unsetenv(CTL_ENV_PREFIX "_CONTEXT");
    (void)unsetenv(DEFAULT_VARIABLE);
}

/* Without a name, gives the defaults. */
static int load(struct ctl *ctl, const struct bytes *name, struct context *c, struct errmsg *em)
{
    *c = (struct context){.flags.arena = &ctl->arena};
    if (cli_flags_add(&c->flags, ctl_global_rows, CTL_GLOBAL_ROWS, &c->values) < 0)
        return cli_fail_rc(em, E_NOMEM);
    return name != NULL ? context_read(ctl, *name, &c->flags, &c->blank, em) : CLI_OK;
}

static void copy_value(struct ctl_globals *to, const struct context *c, const struct cli_flag *row)
{
    static const size_t SIZES[] = {[CLI_BOOL] = sizeof(bool),
                                   [CLI_INT] = sizeof(int64_t),
                                   [CLI_STRING] = sizeof(struct bytes),
                                   [CLI_DURATION] = sizeof(int64_t),
                                   [CLI_LIST] = sizeof(struct cli_words)};
    memcpy((char *)to + row->at, (const char *)&c->values + row->at, SIZES[row->kind]);
}

/* --- endpoints outside a context -------------------------------------------------------------- */

static struct bytes without_scheme(struct bytes endpoint)
{
    struct bytes s = ctl_trim(endpoint);
    const uint8_t *mark = s.len > 0 ? memmem(s.data, s.len, "://", 3) : NULL;
    if (mark != NULL) s = bytes_of(mark + 3, s.len - (size_t)(mark + 3 - s.data));
    s.len -= s.len > 0 && s.data[s.len - 1] == '/';
    return s;
}

static bool is_among(const struct cli_words *endpoints, struct bytes endpoint)
{
    for (size_t i = 0; i < endpoints->count; i++) {
        if (bytes_eq(without_scheme(endpoints->items[i]), without_scheme(endpoint))) return true;
    }
    return false;
}

static void warn_of_stranger(struct ctl *ctl, struct bytes host, const char *consequence)
{
    cli_warn(&ctl->err, "%.*s is not in context %s, %s", (int)host.len, (const char *)host.data,
             cli_text(ctl->globals.context), consequence);
}

static void check_places(struct ctl *ctl, struct cli_call *call, const struct ctl_globals *own)
{
    static const char SENT[] = "but gets its credentials";
    const struct ctl_globals *g = &ctl->globals;
    if (g->discovery_srv.len > 0 && !bytes_eq(g->discovery_srv, own->discovery_srv))
        warn_of_stranger(ctl, g->discovery_srv, SENT);
    for (size_t i = 0; i < g->endpoints.count && ctl_flag_given(call, "endpoints"); i++) {
        if (!is_among(&own->endpoints, g->endpoints.items[i]))
            warn_of_stranger(ctl, g->endpoints.items[i], SENT);
    }
}

/* An empty line is what a template leaves of an unset variable. */
static int check_blank(struct context *c, struct bytes name, struct errmsg *em)
{
    struct cli_table *t = NULL;
    const struct cli_flag *row = cli_flags_named(&c->flags, bytes_str("endpoints"), &t);
    if (!c->blank || cli_flag_changed(t, row) || c->values.discovery_srv.len > 0) return CLI_OK;
    return cli_fail(em, CLI_BAD_ARGS,
                    "ETCDCTL_ENDPOINTS is empty in context %s; list the endpoints there, or remove "
                    "the line to use %s",
                    cli_text(name), cli_text(c->values.endpoints.items[0]));
}

/* --- the run's context ------------------------------------------------------------------------ */

/* A script that names its own cluster must not get the credentials of the shell's context. */
static int refuse_mixture(const struct cli_table *t, struct errmsg *em)
{
    char name[CLI_ENV_BYTES_MAX];
    for (const struct cli_flag *row = t->rows; row < t->rows + t->count; row++) {
        if (kind_of(row) == 0 || !cli_flag_changed(t, row)) continue;
        cli_env_name(CTL_ENV_PREFIX, row->name, name);
        return cli_fail(em, CLI_BAD_ARGS,
                        "ETCDCTL_CONTEXT is set, and so is --%s or %s; unset one of them, or name "
                        "the context with --context",
                        row->name, name);
    }
    return CLI_OK;
}

/* Returns the kinds of flags that the command line has taken over. */
static unsigned replaced_kinds(const struct cli_table *t)
{
    unsigned kinds = 0;
    for (const struct cli_flag *row = t->rows; row < t->rows + t->count; row++)
        kinds |= cli_flag_changed(t, row) ? kind_of(row) : 0;
    return (kinds & (PLACE | USER | PASSWORD)) | (kinds & USER ? PASSWORD : 0);
}

static int take_over(struct ctl *ctl, struct cli_call *call, struct context *c, struct errmsg *em)
{
    struct cli_table *t = &call->flags.tables[CLI_OF_PROGRAM];
    check_places(ctl, call, &c->values);
    const unsigned replaced = replaced_kinds(t);
    const int status = (replaced & PLACE) == 0 ? check_blank(c, ctl->globals.context, em) : CLI_OK;
    if (status != CLI_OK) return status;
    for (size_t i = 0; i < t->count; i++) {
        const struct cli_flag *row = &t->rows[i];
        if (!cli_flag_changed(&c->flags.tables[0], row) || cli_flag_changed(t, row) ||
            (kind_of(row) & replaced) != 0)
            continue;
        copy_value(&ctl->globals, c, row);
        t->changed |= UINT64_C(1) << i;
    }
    return CLI_OK;
}

static struct bytes default_name(void)
{
    const char *name = getenv(DEFAULT_VARIABLE);
    return name != NULL ? bytes_str(name) : BYTES_EMPTY;
}

/* A default context stands for one cluster, so it says nothing to a command for another. */
static bool is_for_another(struct ctl *ctl, struct cli_call *call, const struct context *c)
{
    const struct cli_words *given = &ctl->globals.endpoints;
    for (size_t i = 0; i < given->count && ctl_flag_given(call, "endpoints"); i++) {
        if (!is_among(&c->values.endpoints, given->items[i])) return true;
    }
    return ctl->globals.discovery_srv.len > 0;
}

int context_apply(struct ctl *ctl, struct cli_call *call, bool by_flag, struct errmsg *em)
{
    struct cli_table *t = &call->flags.tables[CLI_OF_PROGRAM];
    struct context c;
    const bool by_default = !by_flag && ctl->globals.context.len == 0;
    const struct bytes name = by_default ? default_name() : ctl->globals.context;
    if (by_default && name.len == 0) return CLI_OK;
    int status = by_flag || by_default ? CLI_OK : refuse_mixture(t, em);
    if (status == CLI_OK) status = load(ctl, &name, &c, em);
    if (status != CLI_OK || (by_default && is_for_another(ctl, call, &c))) return status;
    ctl->globals.context = name;
    return take_over(ctl, call, &c, em);
}

/* --- a second cluster ------------------------------------------------------------------------- */

int context_dial_list(const struct ctl *settings, struct bytes list, struct arena *arena,
                      struct client **out, struct errmsg *em)
{
    struct cli_words endpoints = {arena_new(arena, (list.len + 1) * sizeof(struct bytes)), 0};
    bool failed = endpoints.items == NULL;
    for (size_t from = 0, i = 0; i <= list.len && !failed; i++) {
        if (i < list.len && list.data[i] != ',') continue;
        struct bytes one = arena_copy(arena, ctl_trim(bytes_of(list.data + from, i - from)));
        failed = one.data == NULL;
        if (one.len > 0) endpoints.items[endpoints.count++] = one;
        from = i + 1;
    }
    if (failed) return cli_fail_rc(em, E_NOMEM);
    struct ctl named = *settings;
    named.globals.endpoints = endpoints; /* the user has named these, with or without TLS */
    return ctl_dial(&named, &endpoints, out, em, NULL);
}

static bool leaves_context(struct ctl *ctl, struct bytes list)
{
    for (const char *at = cli_text(list); ctl->globals.context.len > 0 && *at != '\0';) {
        const struct bytes one = bytes_of(at, strcspn(at, ","));
        at += one.len + strspn(at + one.len, ",");
        if (is_among(&ctl->globals.endpoints, one)) continue;
        warn_of_stranger(ctl, one,
                         "and gets none of its credentials; write @NAME for its own context");
        return true;
    }
    return false;
}

int context_dial(struct ctl *ctl, struct bytes cluster, struct client **out, struct errmsg *em)
{
    const bool named = context_is_named(cluster);
    if (!named && !leaves_context(ctl, cluster))
        return context_dial_list(ctl, cluster, &ctl->arena, out, em);
    const struct bytes name = bytes_of(cluster.data + 1, cluster.len - 1);
    const struct ctl run = *ctl;
    struct context c;
    int status = load(ctl, named ? &name : NULL, &c, em);
    if (status == CLI_OK) status = check_blank(&c, name, em);
    if (status != CLI_OK) return status;
    for (size_t i = 0; i < CTL_GLOBAL_ROWS; i++) {
        if (kind_of(&ctl_global_rows[i]) != 0) copy_value(&ctl->globals, &c, &ctl_global_rows[i]);
    }
    ctl->login = (struct ctl_login){.user = NULL};
    status = ctl_resolve_endpoints(ctl, em);
    if (status == CLI_OK) status = ctl_credentials(ctl, em);
    if (status == CLI_OK)
        status = named ? ctl_dial(ctl, &ctl->globals.endpoints, out, em, NULL)
                       : context_dial_list(ctl, cluster, &ctl->arena, out, em);
    ctl->globals = run.globals;
    ctl->login = run.login;
    return status;
}
