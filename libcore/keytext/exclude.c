/* The patterns of --exclude; see exclude.h. A pattern that matches less than its writer expects
 * publishes a secret or deletes a key, so the syntax of other tools is refused. */
#include "keytext/exclude.h"

#include <fnmatch.h>
#include <limits.h>
#include <stdio.h>

#include "base/unzeroed.h"
#include "keytext/keytext_int.h"

static const char ANY_DEPTH[] = "**";

static struct bytes without_final_slashes(struct bytes pattern)
{
    while (keytext_is_directory(pattern))
        pattern.len--;
    return pattern;
}

static bool is_from_top(struct bytes pattern)
{
    return pattern.len > 0 && memchr(pattern.data, '/', pattern.len) != NULL;
}

/* --- checking; these return what is wrong, or NULL -------------------------------------------- */

/* Advances `*at` from a [ to its ]. */
static const char *check_set(const char **at)
{
    const char *end = *at + 1;
    end += *end == '!' || *end == '^';
    end += *end == ']';
    end += strcspn(end, "]/");
    *at = end;
    return *end == ']' ? NULL : "its [ is not closed before a comma, a slash or the end";
}

/* Advances `*at` to the last character of its element. */
static const char *check_element(const char **at)
{
    const char *c = *at;
    if (*c == '[') return check_set(at);
    if (*c == '\\') {
        ++*at;
        const bool escapes = c[1] != '\0' && c[1] != '/' && !keytext__is_alnum(c[1]);
        return escapes ? NULL : "its \\ escapes nothing; separate directories with /";
    }
    if (strchr("{}|", *c) != NULL || (strchr("?*+@!", *c) != NULL && c[1] == '('))
        return "alternatives are not supported; give a pattern for each";
    if (*c == '$' && c[1] == '\0') return "regular expressions are not supported";
    return *c == ' ' && c[1] == '\0' ? "it ends with a space" : NULL;
}

static const char *check_part(struct bytes part)
{
    if (bytes_eq(part, bytes_str(ANY_DEPTH)) ||
        memmem(part.data, part.len, ANY_DEPTH, strlen(ANY_DEPTH)) == NULL)
        return NULL;
    return "** must be a whole part of the path, as in a/**/*.key";
}

static const char *check_pattern(struct bytes given)
{
    char text[PATH_MAX];
    const struct bytes pattern = without_final_slashes(given);
    if (pattern.len == 0) return NULL;
    if (pattern.len >= sizeof text) return "it is longer than any path";
    (void)snprintf(text, sizeof text, "%.*s", (int)pattern.len, (const char *)pattern.data);
    if (text[0] == '!') return "negation is not supported";
    if (text[0] == '^') return "regular expressions are not supported";
    const char *problem = text[0] == ' ' ? "it begins with a space" : NULL;
    for (const char *at = text; problem == NULL && *at != '\0'; at++)
        problem = check_element(&at);
    for (size_t at = 0; problem == NULL && is_from_top(pattern) && at < pattern.len;) {
        const struct bytes part = keytext_part(pattern, at);
        problem = check_part(part);
        at += part.len + 1;
    }
    return problem;
}

int keytext_check_filter(const struct keytext_filter *filter, struct errmsg *em)
{
    for (size_t i = 0; i < filter->pattern_count; i++) {
        const struct bytes pattern = filter->patterns[i];
        const char *problem = check_pattern(pattern);
        if (problem != NULL)
            return KEYTEXT__INVALID(
                em,
                "`--exclude` \"%.*s\": %s; to match a special character itself, put "
                "\\ before it",
                (int)pattern.len, (const char *)pattern.data, problem);
    }
    return 0;
}

/* --- matching --------------------------------------------------------------------------------- */

/* The parts of a path, each ended by NUL. */
struct parts {
    char text[PATH_MAX];
    const char *end; /* after the last NUL */
};

static void split(struct bytes path, struct parts *out)
{
    (void)snprintf(out->text, sizeof out->text, "%.*s", (int)path.len, (const char *)path.data);
    out->end = out->text + strlen(out->text) + 1;
    for (char *at = strchr(out->text, '/'); at != NULL; at = strchr(at + 1, '/'))
        *at = '\0';
}

static const char *next_part(const char *part)
{
    return part + strlen(part) + 1;
}

/* After a mismatch, only the last ANY_DEPTH needs to take one more directory. One that ends the
 * pattern matches a single part, as * does, and with that everything below it. */
static bool matches(struct bytes given, const struct parts *path)
{
    struct parts pattern;
    given = without_final_slashes(given);
    if (given.len == 0) return false;
    split(given, &pattern);
    const char *want = pattern.text;
    const char *have = path->text;
    if (is_from_top(given) && (want[0] == '\0' || strcmp(want, ".") == 0)) want = next_part(want);
    const char *retry_want = is_from_top(given) ? NULL : want;
    const char *retry_have = have;
    while (want != pattern.end && have != path->end) {
        if (strcmp(want, ANY_DEPTH) == 0 && next_part(want) != pattern.end) {
            retry_want = want = next_part(want);
            retry_have = have;
        } else if (fnmatch(want, have, 0) == 0) {
            want = next_part(want);
            have = next_part(have);
        } else if (retry_want != NULL) {
            want = retry_want;
            have = retry_have = next_part(retry_have);
        } else {
            return false;
        }
    }
    return want == pattern.end;
}

bool keytext_excludes(const struct keytext_filter *filter, struct bytes name)
{
    struct parts path UNZEROED; /* the name of every file comes here, mostly without a pattern */
    if (filter->for_files && keytext_is_of_git(name)) return true;
    if (filter->pattern_count == 0 || name.len == 0) return false;
    split(name, &path);
    for (size_t i = 0; i < filter->pattern_count; i++) {
        if (matches(filter->patterns[i], &path)) return true;
    }
    return false;
}

bool keytext_spares(const struct keytext_filter *filter, struct bytes name)
{
    return keytext_excludes(filter, name) ||
           (filter->skips_invalid && keytext_check_path(name, NULL) < 0);
}

/* --- patterns that start above the names ------------------------------------------------------ */

/* Returns `path` without the empty parts and the "." that it begins with. */
static struct bytes from_first_part(struct bytes path)
{
    size_t at = 0;
    while (at < path.len &&
           (path.data[at] == '/' || bytes_eq(keytext_part(path, at), bytes_str("."))))
        at++;
    return at == 0 ? path : bytes_of(path.data + at, path.len - at);
}

static struct bytes after_first_part(struct bytes path)
{
    return from_first_part(keytext_name(keytext_part(path, 0), path));
}

/* Both begin with a part. Gives what follows `root` in `pattern`, or nothing. */
static struct bytes after_root(struct bytes pattern, struct bytes root)
{
    for (; is_from_top(root); root = after_first_part(root)) {
        if (!bytes_eq(keytext_part(pattern, 0), keytext_part(root, 0))) return BYTES_EMPTY;
        pattern = after_first_part(pattern);
    }
    const bool has_rest = pattern.len > root.len &&
                          bytes_eq(bytes_of(pattern.data, root.len), root);
    return has_rest ? keytext_name(root, pattern) : pattern;
}

bool keytext_repeats_root(struct bytes pattern, struct bytes root, struct keytext_start *out)
{
    pattern = from_first_part(pattern);
    for (root = from_first_part(root); is_from_top(root); root = after_first_part(root)) {
        const struct bytes rest = after_root(pattern, root);
        if (rest.len == 0) continue;
        *out = (struct keytext_start){keytext_part(pattern, 0), rest};
        return true;
    }
    return false;
}
