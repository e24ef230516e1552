/* Brings values into the form in which upstream validates and uses them: trimmed, in one letter
 * case, sorted and without duplicates, each only where upstream does it or refuses the rest. */
#include <ctype.h>
#include <stdlib.h>

#include "base/err.h"
#include "base/text.h"
#include "base/url.h"
#include "config/config.h"
#include "config/suites.h"

static int by_text(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

void config__sort_urls(struct config *c)
{
    for (int i = 0; i < CONFIG_COUNT; i++) {
        const struct config_flag *f = &config_flags()[i];
        if (f->kind != CONFIG_URLS) continue;
        struct config_list *list = (void *)((char *)c + f->offset);
        if (list->count > 1) qsort((void *)list->items, list->count, sizeof *list->items, by_text);
    }
}

static void drop_duplicates(struct config_list *list)
{
    size_t kept = 0;
    for (size_t i = 0; i < list->count; i++) {
        size_t same = 0;
        while (same < kept && strcmp(list->items[same], list->items[i]) != 0)
            same++;
        if (same == kept) list->items[kept++] = list->items[i];
    }
    list->count = kept;
}

static int normalize_urls(struct config *c, struct config_list *list)
{
    for (size_t i = 0; i < list->count; i++) {
        list->items[i] = (const char *)url_clean(&c->arena, bytes_str(list->items[i])).data;
        if (list->items[i] == NULL) return E_NOMEM;
    }
    drop_duplicates(list);
    return 0;
}

static int trim(struct config *c, const char **text)
{
    struct bytes copy = arena_copy(&c->arena, text_trim(bytes_str(*text)));
    if (copy.data == NULL) return E_NOMEM;
    *text = (const char *)copy.data;
    return 0;
}

/* Upstream keeps white space around names and paths, so it stays. It is rarely intended: it comes
 * from "a, b" or from a file with CRLF line endings. */
static int warn_padded(struct config *c, enum config_id id, const char *text)
{
    if (text_trim(bytes_str(text)).len == strlen(text)) return 0;
    return config__warn(c, "a value of --%s begins or ends with white space, which is kept",
                        config_flags()[id].name);
}

static int normalize_list(struct config *c, enum config_id id, struct config_list *list)
{
    int rc = 0;
    for (size_t i = 0; i < list->count && rc == 0; i++) {
        bool of_side = id == CONFIG_client_cipher_suites || id == CONFIG_peer_cipher_suites;
        rc = of_side || id == CONFIG_cipher_suites ? trim(c, &list->items[i])
                                                   : warn_padded(c, id, list->items[i]);
        if (of_side) list->items[i] = config__suite_name(list->items[i]);
    }
    drop_duplicates(list);
    return rc;
}

static int normalize_setting(struct config *c, enum config_id id)
{
    const struct config_flag *f = &config_flags()[id];
    void *field = (char *)c + f->offset;
    /* These have parsers of their own, which skip white space. */
    bool parsed = id == CONFIG_initial_cluster || id == CONFIG_feature_gates ||
                  id == CONFIG_log_rotation_config_json;
    if (f->kind == CONFIG_URLS) return normalize_urls(c, field);
    if (f->kind == CONFIG_LIST) return normalize_list(c, id, field);
    return f->kind == CONFIG_STRING && !parsed ? warn_padded(c, id, *(const char **)field) : 0;
}

static int normalize_log_level(struct config *c)
{
    size_t len = strlen(c->log_level);
    char *lower = arena_zero(&c->arena, len + 1);
    if (lower == NULL) return E_NOMEM;
    for (size_t i = 0; i < len; i++)
        lower[i] = (char)tolower((unsigned char)c->log_level[i]);
    c->log_level = len == 0 ? "info" : strcmp(lower, "warning") == 0 ? "warn" : lower;
    return 0;
}

/* Values that upstream replaces by the default. */
static void fill_defaults(struct config *c)
{
    if (c->log_format[0] == '\0') c->log_format = "json";
    if (c->origin[CONFIG_initial_cluster_state] == CONFIG_FROM_FILE &&
        c->initial_cluster_state[0] == '\0')
        c->initial_cluster_state = "new";
    if (c->origin[CONFIG_self_signed_cert_validity] == CONFIG_FROM_FILE &&
        c->self_signed_cert_validity == 0)
        c->self_signed_cert_validity = 1;
    if (c->origin[CONFIG_v2_deprecation] == CONFIG_FROM_FILE) c->v2_deprecation = "write-only";
}

int config__clean(struct config *c)
{
    int rc = normalize_log_level(c);
    for (int i = 0; i < CONFIG_COUNT && rc == 0; i++)
        rc = normalize_setting(c, (enum config_id)i);
    fill_defaults(c);
    return rc;
}
