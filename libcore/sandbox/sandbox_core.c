/* Core dumps, which would hold keys, values and tokens.
 *
 * Limits are preferred to PR_SET_DUMPABLE, which also closes /proc/PID/fd to the process's own
 * user, and so to lsof, ss and exporters. */
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>

#include "sandbox/sandbox_int.h"

/* Reads where the kernel sends dumps: a path, "|PROGRAM" or "@SOCKET". Empty if unknown. */
static void read_pattern(char out[PATH_MAX])
{
    FILE *file = fopen("/proc/sys/kernel/core_pattern", "re");
    if (file == NULL || fgets(out, PATH_MAX, file) == NULL) out[0] = '\0';
    if (file != NULL) (void)fclose(file);
}

/* The kernel feeds a program whatever the limit is, unless it is exactly 1, and a socket always.
 * No file fits a limit of 1 either. */
void sandbox__forbid_core(void)
{
    char pattern[PATH_MAX];
    read_pattern(pattern);
    rlim_t bytes = pattern[0] == '|' || pattern[0] == '\0' ? 1 : 0;
    const struct rlimit limit = {bytes, bytes};
    if (setrlimit(RLIMIT_CORE, &limit) != 0 || pattern[0] == '@')
        (void)prctl(PR_SET_DUMPABLE, 0UL, 0UL, 0UL, 0UL);
}

void sandbox__allow_core(struct sandbox *s)
{
    char pattern[PATH_MAX];
    read_pattern(pattern);
    if (pattern[0] == '|' || pattern[0] == '@') return;
    pattern[strcspn(pattern, "%\n")] = '\0';
    sandbox__allow_beside(s, pattern);
}
