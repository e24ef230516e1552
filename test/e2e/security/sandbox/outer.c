/* Runs a program as a container or an old kernel would, without some system calls.
 * Usage: outer ERRNO|kill CALL,... PROGRAM ARGUMENT... */
#include <seccomp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

int main(int argc, char **argv)
{
    scmp_filter_ctx filter = seccomp_init(SCMP_ACT_ALLOW);
    if (argc < 4 || filter == NULL) return 2;
    uint32_t action = strcmp(argv[1], "kill") == 0 ? SCMP_ACT_KILL_PROCESS
                                                   : SCMP_ACT_ERRNO(strtoul(argv[1], NULL, 10));
    int rc = 0;
    for (char *name = strsep(&argv[2], ","); name != NULL && rc == 0; name = strsep(&argv[2], ","))
        rc = seccomp_rule_add(filter, action, seccomp_syscall_resolve_name(name), 0);
    if (rc == 0) rc = seccomp_load(filter);
    seccomp_release(filter);
    if (rc == 0) execv(argv[3], argv + 3);
    (void)fprintf(stderr, "outer: cannot run %s\n", argv[3]);
    return 2;
}
