/* The order of the sandbox's parts, and what builds for testing need beyond a normal one. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>

#include "base/err.h"
#include "os/optional.h"
#include "sandbox/sandbox_int.h"

/* Each is defined only if the runtime of a sanitizer, gcov or LLVM's coverage is linked. */
extern void sanitizer_runtime(void) __asm__("__sanitizer_set_report_path") __attribute__((weak));
extern void gcov_runtime(void) __asm__("__gcov_init") __attribute__((weak));
extern void llvm_cov_runtime(void) __asm__("__llvm_profile_write_file") __attribute__((weak));
/* Defined by `make coverage`, whose counters are in a mapped file and need no write at exit. */
extern char coverage_begin[] __attribute__((weak));

int sandbox_mode_parse(const char *word, enum sandbox_mode *out, struct errmsg *em)
{
    static const char *const WORDS[] = {
        [SANDBOX_AUTO] = "auto", [SANDBOX_REQUIRED] = "required", [SANDBOX_OFF] = "off"};
    for (size_t i = 0; i < sizeof WORDS / sizeof *WORDS; i++) {
        if (strcmp(word, WORDS[i]) != 0) continue;
        *out = (enum sandbox_mode)i;
        return 0;
    }
    errmsg_set(em, "--sandbox=\"%s\" is not supported; use auto, required or off", word);
    return E_CONFIG;
}

void sandbox__list_add(struct errmsg *list, const char *item)
{
    size_t len = strlen(list->text);
    (void)snprintf(list->text + len, sizeof list->text - len, "%s%s", len > 0 ? ", " : "", item);
}

void sandbox__lacks(struct sandbox *s, const char *part, const char *why)
{
    struct errmsg item;
    errmsg_set(&item, "%s (%s)", part, why);
    sandbox__list_add(&s->missing, item.text);
}

/* A sanitizer creates the file for its report only when it has found something. */
static void allow_reports(struct sandbox *s)
{
    static const char *const VARIABLES[] = {"ASAN_OPTIONS", "LSAN_OPTIONS", "TSAN_OPTIONS",
                                            "UBSAN_OPTIONS"};
    static const char OPTION[] = "log_path=";
    for (size_t i = 0; i < sizeof VARIABLES / sizeof *VARIABLES; i++) {
        const char *at = getenv(VARIABLES[i]);
        while (at != NULL && (at = strstr(at, OPTION)) != NULL) {
            char path[PATH_MAX];
            at += strlen(OPTION);
            (void)snprintf(path, sizeof path, "%.*s", (int)strcspn(at, ":, "), at);
            sandbox__allow_beside(s, path);
        }
    }
}

void sandbox_init(struct sandbox *s, enum sandbox_mode mode, bool core_dumps)
{
    *s = (struct sandbox){.mode = mode, .core_dumps = core_dumps, .ruleset = -1};
    if (!core_dumps) sandbox__forbid_core();
    optional_try_all();
    if (mode == SANDBOX_OFF) return;
    if (!optional_is_safe(OPTIONAL_SANDBOX)) {
        sandbox__lacks(s, "seccomp and Landlock", "an outer system call filter forbids them");
    } else if ((gcov_runtime != NULL && coverage_begin == NULL) || llvm_cov_runtime != NULL) {
        sandbox__lacks(s, "Landlock", "this build writes coverage data");
    } else {
        sandbox__files_begin(s, sanitizer_runtime != NULL);
    }
    sandbox_allow(s, SANDBOX_FILE, "/dev/null");
    if (sanitizer_runtime != NULL) allow_reports(s);
    if (core_dumps) sandbox__allow_core(s);
}

int sandbox_enter(struct sandbox *s, struct errmsg *em)
{
    if (s->mode == SANDBOX_OFF) return 0;
    s->no_new_privs = prctl(PR_SET_NO_NEW_PRIVS, 1UL, 0UL, 0UL, 0UL) == 0;
    if (!s->no_new_privs) sandbox__lacks(s, "no_new_privs", strerror(errno));
    sandbox__files_enter(s);
    if (optional_is_safe(OPTIONAL_SANDBOX)) sandbox__deny_calls(s, sanitizer_runtime != NULL);
    if (s->mode == SANDBOX_AUTO || (s->no_new_privs && s->seccomp && s->landlock)) return 0;
    errmsg_set(em, "--sandbox=required, but this system lacks %s; --sandbox=auto uses the rest",
               s->missing.text);
    return E_UNSUPPORTED;
}

void sandbox_log(const struct sandbox *s, const struct log *log)
{
    if (s->mode == SANDBOX_OFF) {
        LOG(log, LOG_INFO, "the sandbox is off", LOGF_BOOL("core-dumps", s->core_dumps));
        return;
    }
    LOG(log, LOG_INFO, "entered the sandbox", LOGF_BOOL("no-new-privs", s->no_new_privs),
        LOGF_BOOL("seccomp", s->seccomp), LOGF_BOOL("landlock", s->landlock),
        LOGF_INT("landlock-abi", s->abi),
        LOGF_STR("writable", s->landlock ? s->writable.text : "everything"),
        LOGF_STR("missing", s->missing.text), LOGF_BOOL("core-dumps", s->core_dumps));
}
