/* The YAML or JSON form of the settings: nested maps become paths "a: b", and a path finds its row
 * in the table.
 *
 * The reading is upstream's: only the first document counts, keys match in any letter case, and
 * null leaves the default. Durations are whole nanoseconds. Beyond upstream, every flag is a key,
 * durations may have units, and a list may be written as a YAML list or with commas. A key that
 * has no effect gets a warning. */
#include "config/config.h"

#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "base/buf.h"
#include "base/err.h"
#include "base/text.h"
#include "config/former.h"
#include "config/yaml_int.h"

enum {
    FILE_SECTION_DEPTH_MAX = 4, /* "discovery-config: client: secure: cert" */
    FILE_PATH_BYTES_MAX = 256,
    FILE_NUMBER_BYTES_MAX = 80,
    FILE_TREE_BYTES_MAX = 128 * 1024 * 1024
};

/* Up to here a double has every whole number: 2^53. */
static const double FILE_FLOAT_MAX = 9007199254740992.0;

struct reader {
    struct config *c;
    const char *path; /* of the file, for messages */
    struct errmsg *em;
    size_t line[CONFIG_COUNT]; /* where each setting was last set; 0: nowhere */
    bool by_key[CONFIG_COUNT]; /* by upstream's key, which takes precedence over the flag's name */
};

static int refuse(struct reader *r, const struct node *at, const char *key, const char *cause)
{
    errmsg_set(r->em, "%s:%zu: \"%s\" %s", r->path, at->line, key, cause);
    return E_CONFIG;
}

static int warn(struct reader *r, const struct node *at, const char *key, const char *text)
{
    return config__warn(r->c, "%s:%zu: \"%s\" %s", r->path, at->line, key, text);
}

/* --- values ----------------------------------------------------------------------------------- */

/* YAML's further words for a boolean. */
static const char *as_bool(const char *value)
{
    static const char *const YES[] = {"y", "Y", "yes", "Yes", "YES", "on", "On", "ON"};
    static const char *const NO[] = {"n", "N", "no", "No", "NO", "off", "Off", "OFF"};
    for (size_t i = 0; i < sizeof YES / sizeof *YES; i++) {
        if (strcmp(value, YES[i]) == 0) return "true";
        if (strcmp(value, NO[i]) == 0) return "false";
    }
    return value;
}

/* Parses YAML's forms of a whole number: a sign, 0x, 0o, underscores, and floats such as
 * 2.147483648e+09, which generators write for large values. */
static bool parse_whole(const char *value, int64_t *out)
{
    char bare[FILE_NUMBER_BYTES_MAX];
    size_t len = 0;
    for (const char *p = value; *p != '\0'; p++) {
        if (len + 1 == sizeof bare) return false;
        if (*p != '_' || len == 0) bare[len++] = *p;
    }
    bare[len] = '\0';
    if (text_parse_int(bytes_of(bare, len), 0, out, NULL) == 0) return true;
    if (len == 0 || strspn(bare, "+-.eE0123456789") < len) return false;
    char *end = NULL;
    double number = strtod(bare, &end);
    if (*end != '\0' || !(fabs(number) <= FILE_FLOAT_MAX) || number != trunc(number)) return false;
    *out = (int64_t)number;
    return true;
}

/* Returns `value` as it would be written on the command line, using `text` if needed. */
static const char *as_flag(enum config_kind kind, const char *value,
                           char text[FILE_NUMBER_BYTES_MAX])
{
    int64_t number = 0;
    if (kind == CONFIG_BOOL) return as_bool(value);
    if (kind > CONFIG_DURATION || !parse_whole(value, &number)) return value;
    (void)snprintf(text, FILE_NUMBER_BYTES_MAX, "%" PRId64 "%s", number,
                   kind == CONFIG_DURATION ? "ns" : "");
    return text;
}

static int set_text(struct reader *r, enum config_id id, const struct node *at, const char *value)
{
    char text[FILE_NUMBER_BYTES_MAX];
    value = as_flag(config_flags()[id].kind, value, text);
    int rc = config__set(r->c, id, value, CONFIG_FROM_FILE, r->em);
    if (rc == E_CONFIG) errmsg_prefix(r->em, "%s:%zu", r->path, at->line);
    return rc;
}

static bool takes_many(enum config_id id)
{
    return config_flags()[id].kind > CONFIG_STRING || id == CONFIG_initial_cluster ||
           id == CONFIG_feature_gates || id == CONFIG_auth_token;
}

static int set_joined(struct reader *r, enum config_id id, const struct node *list)
{
    struct buf text;
    buf_init(&text, r->c->arena.alloc, (size_t)2 * YAML_FILE_BYTES_MAX);
    int rc = 0;
    for (const struct node *item = list->first; item != NULL && rc == 0; item = item->next)
        rc = buf_printf(&text, "%s%s", item->text, item->next != NULL ? "," : "");
    if (rc == 0) rc = buf_put_u8(&text, 0);
    if (rc == 0) rc = set_text(r, id, list, (const char *)text.data);
    buf_deinit(&text);
    return rc;
}

static int set_list(struct reader *r, enum config_id id, const char *key, const struct node *list)
{
    for (const struct node *item = list->first; item != NULL; item = item->next) {
        if (item->kind != NODE_SCALAR)
            return refuse(r, item, key, "has an item that is not text; quote the item");
    }
    if (list->first != list->last && !takes_many(id))
        return refuse(r, list, key, "takes one value, not a list");
    if (config_flags()[id].kind != CONFIG_LIST) return set_joined(r, id, list);
    /* An item keeps its commas, as in `allowed-cn: ["Acme, Inc."]`. */
    int rc = set_text(r, id, list, "");
    for (const struct node *item = list->first; item != NULL && rc == 0; item = item->next)
        rc = config__append(r->c, id, item->text, r->em);
    if (rc == E_CONFIG) errmsg_prefix(r->em, "%s:%zu", r->path, list->line);
    return rc;
}

static int set_node(struct reader *r, enum config_id id, const char *key, const struct node *value)
{
    if (value->kind == NODE_MAP)
        return refuse(r, value, key, "takes a value, not keys; check the indentation and quotes");
    return value->kind == NODE_LIST ? set_list(r, id, key, value)
                                    : set_text(r, id, value, value->text);
}

/* --- URLs as objects -------------------------------------------------------------------------- */

/* Upstream also decodes the fields of its Go struct, as a program writes them that saves an
 * embed.Config. Returns the setting that such a list of url.URL stands for, or CONFIG_COUNT. */
static enum config_id find_url_field(const char *path)
{
    static const struct {
        const char *name;
        enum config_id id;
    } FIELDS[] = {{"ListenPeerUrls", CONFIG_listen_peer_urls},
                  {"ListenClientUrls", CONFIG_listen_client_urls},
                  {"ListenClientHttpUrls", CONFIG_listen_client_http_urls},
                  {"ListenMetricsUrls", CONFIG_listen_metrics_urls},
                  {"AdvertisePeerUrls", CONFIG_initial_advertise_peer_urls},
                  {"AdvertiseClientUrls", CONFIG_advertise_client_urls}};
    for (size_t i = 0; i < sizeof FIELDS / sizeof *FIELDS; i++) {
        if (strcasecmp(path, FIELDS[i].name) == 0) return FIELDS[i].id;
    }
    return CONFIG_COUNT;
}

static const char *url_part(const struct node *url, const char *name)
{
    for (size_t i = 0; i < url->entry_count; i++) {
        const struct node_entry *e = &url->entries[i];
        if (strcasecmp(e->key->text, name) == 0 && !config__yaml_null(e->value))
            return e->value->text;
    }
    return "";
}

/* The usual key, such as `listen-peer-urls`, takes precedence wherever it stands. */
static int set_url_objects(struct reader *r, enum config_id id, const char *key,
                           const struct node *list)
{
    static const char FORM[] = "takes a list of objects with the keys Scheme and Host";
    if (list->kind != NODE_LIST) return refuse(r, list, key, FORM);
    if (r->c->origin[id] == CONFIG_FROM_FILE) return 0;
    struct buf text;
    buf_init(&text, r->c->arena.alloc, (size_t)2 * YAML_FILE_BYTES_MAX);
    int rc = 0;
    for (const struct node *url = list->first; url != NULL && rc == 0; url = url->next) {
        rc = url->kind != NODE_MAP
                 ? refuse(r, url, key, FORM)
                 : buf_printf(&text, "%s://%s%s%s", url_part(url, "Scheme"), url_part(url, "Host"),
                              url_part(url, "Path"), url->next != NULL ? "," : "");
    }
    if (rc == 0) rc = buf_put_u8(&text, 0);
    if (rc == 0) rc = set_text(r, id, list, (const char *)text.data);
    buf_deinit(&text);
    return rc;
}

/* --- keys ------------------------------------------------------------------------------------- */

/* Returns whether `path` is the beginning of `key`, and sets `*rest` to what follows in the key.
 * The level "client" of "discovery-config" may be left out. */
static bool key_begins(const char *key, const char *path, const char **rest)
{
    static const char OUTER[] = "discovery-config: ";
    static const char INNER[] = "discovery-config: client: ";
    if (strncasecmp(key, path, strlen(path)) != 0 && strncmp(key, INNER, strlen(INNER)) == 0 &&
        strncasecmp(path, OUTER, strlen(OUTER)) == 0) {
        key += strlen(INNER);
        path += strlen(OUTER);
    }
    if (strncasecmp(key, path, strlen(path)) != 0) return false;
    *rest = key + strlen(path);
    return true;
}

static enum config_id find_key(const char *path, bool *by_key)
{
    enum config_id found = CONFIG_COUNT;
    for (int i = 0; i < CONFIG_COUNT; i++) {
        const struct config_flag *f = &config_flags()[i];
        const char *rest = "";
        *by_key = f->yaml[0] != '\0' && key_begins(f->yaml, path, &rest) && *rest == '\0';
        if (*by_key) return (enum config_id)i;
        if (strcasecmp(f->name, path) == 0) found = (enum config_id)i;
    }
    return found;
}

/* Returns a former key that consists of `path` and continues with `next`, or NULL. */
static const struct config_former *find_former(const char *path, char next)
{
    const struct config_former *f;
    for (size_t i = 0; (f = config__former_at(i)) != NULL; i++) {
        const char *rest = "";
        if (key_begins(f->name, path, &rest) && *rest == next) break;
    }
    return f;
}

static bool is_section(const char *path)
{
    for (int i = 0; i < CONFIG_COUNT; i++) {
        const char *rest = "";
        if (key_begins(config_flags()[i].yaml, path, &rest) && *rest == ':') return true;
    }
    return find_former(path, ':') != NULL;
}

static int take_former(struct reader *r, const struct config_former *f, const struct node *value)
{
    char text[FILE_NUMBER_BYTES_MAX];
    if (value->kind != NODE_SCALAR) return refuse(r, value, f->name, "takes one value");
    return config__former_note(r->c, f, as_flag(config__former_kind(f), value->text, text),
                               CONFIG_FROM_FILE, r->em);
}

static int warn_overridden(struct reader *r, const char *path, size_t line, size_t by_line)
{
    return config__warn(r->c, "%s:%zu: \"%s\" is ignored; line %zu overrides it", r->path, line,
                        path, by_line);
}

static int set_setting(struct reader *r, enum config_id id, bool by_key, const char *path,
                       const struct node_entry *e)
{
    const char *upstream_key = config_flags()[id].yaml;
    size_t line = e->key->line;
    if (r->by_key[id] && !by_key) return warn_overridden(r, path, line, r->line[id]);
    int rc = r->line[id] > 0 ? warn_overridden(r, path, r->line[id], line) : 0;
    if (rc == 0 && !by_key && upstream_key[0] != '\0') {
        rc = config__warn(r->c,
                          "%s:%zu: \"%s\" takes effect here, but upstream etcd reads only \"%s\"; "
                          "move it there, or remove it",
                          r->path, line, path, upstream_key);
    }
    r->line[id] = line;
    r->by_key[id] = by_key;
    return rc < 0 ? rc : set_node(r, id, path, e->value);
}

/* Handles an entry that does not open a section. */
static int take_entry(struct reader *r, const char *path, const struct node_entry *e)
{
    bool by_key = false;
    if (config__yaml_null(e->value)) return 0;
    if (is_section(path)) {
        if (e->value->kind == NODE_SCALAR && e->value->text[0] == '\0') return 0;
        return refuse(r, e->value, path, "takes indented keys, each as `key: value`");
    }
    const struct config_former *former = find_former(path, '\0');
    if (former != NULL) return take_former(r, former, e->value);
    enum config_id id = find_url_field(path);
    if (id != CONFIG_COUNT) return set_url_objects(r, id, path, e->value);
    id = find_key(path, &by_key);
    if (id == CONFIG_COUNT) {
        return config__warn(r->c, "%s:%zu: unknown key \"%s\" is ignored", r->path, e->key->line,
                            path);
    }
    /* Upstream's own sample file has `discovery-fallback: proxy`, which it refuses as a flag. */
    bool proxy = id == CONFIG_discovery_fallback && strcmp(e->value->text, "exit") != 0;
    /* Upstream adds the keys of a map CORS to its default, which already allows every origin. */
    bool origins = id == CONFIG_cors && e->value->kind == NODE_MAP;
    if (proxy || origins || config_is_command(id) || id == CONFIG_config_file)
        return warn(r, e->key, path, "has no effect in a settings file");
    return set_setting(r, id, by_key, path, e);
}

/* Takes the entries in the order of their keys, as upstream does: of two spellings of a key, the
 * one in lower case wins. */
static int take_document(struct reader *r, const struct node *root)
{
    struct level {
        const struct node *map;
        size_t next, path_len;
    } levels[FILE_SECTION_DEPTH_MAX] = {{.map = root}};
    char path[FILE_PATH_BYTES_MAX];
    int rc = 0;
    for (size_t depth = 1; depth > 0 && rc == 0;) {
        struct level *l = &levels[depth - 1];
        if (l->next == l->map->entry_count) {
            depth--;
            continue;
        }
        const struct node_entry *e = &l->map->entries[l->next++];
        (void)snprintf(path + l->path_len, sizeof path - l->path_len, "%s%s", depth > 1 ? ": " : "",
                       e->key->text);
        if (e->hidden_line > 0) rc = warn_overridden(r, path, e->hidden_line, e->key->line);
        if (e->value->kind == NODE_MAP && depth < FILE_SECTION_DEPTH_MAX && is_section(path)) {
            levels[depth++] = (struct level){.map = e->value, .path_len = strlen(path)};
        } else if (rc == 0) {
            rc = take_entry(r, path, e);
        }
    }
    return rc;
}

/* --- the file --------------------------------------------------------------------------------- */

static int take_file(struct reader *r, const struct yaml_file *file)
{
    const struct node *root = file->documents;
    if (root == NULL) return 0;
    if (root->kind != NODE_MAP && !config__yaml_null(root)) {
        bool variables = strncmp(root->text, "ETCD_", strlen("ETCD_")) == 0;
        errmsg_set(r->em, "%s:%zu: expected `key: value` lines, found %s", r->path, root->line,
                   root->kind == NODE_LIST ? "a list"
                   : variables ? "environment variables; load them into the environment instead"
                               : "plain text; a space must follow each colon");
        return E_CONFIG;
    }
    int rc = take_document(r, root);
    const struct node *more = root->next;
    while (more != NULL && config__yaml_null(more))
        more = more->next;
    if (rc < 0 || (more == NULL && file->broken_line == 0)) return rc;
    return config__warn(r->c, "%s:%zu: only the first YAML document is read; the rest is ignored",
                        r->path, more != NULL ? more->line : file->broken_line);
}

int config__load_file(struct config *c, const char *path, struct errmsg *em)
{
    struct reader r = {.c = c, .path = path, .em = em};
    struct yaml_file file;
    struct arena tree;
    arena_init(&tree, c->arena.alloc, FILE_TREE_BYTES_MAX);
    int rc = config__yaml_read(path, &tree, &file, em);
    if (rc == 0) rc = take_file(&r, &file);
    arena_deinit(&tree);
    if (rc != E_NOMEM) return rc;
    errmsg_set(em, "%s: %s", path, err_text(rc));
    return rc;
}
