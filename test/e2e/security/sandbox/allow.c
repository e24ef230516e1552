/* Makes the sandbox's rule for the directory that its argument names, and touches nothing else. */
#include "sandbox/sandbox.h"

int main(int argc, char **argv)
{
    struct sandbox s;
    if (argc != 2) return 2;
    sandbox_init(&s, SANDBOX_REQUIRED, false);
    sandbox_allow(&s, SANDBOX_DIRECTORY, argv[1]);
    return sandbox_enter(&s, NULL) < 0;
}
