/* Makes the error that its argument names, for the tests of the harness. */
#include <limits.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

enum { LEAKS = 16 }; /* so that one is lost even if a register still points to another */

/* These hide the errors from the compiler and the linter. */
static void (*volatile release)(void *block) = free;
static volatile uintptr_t kept;
static volatile int largest = INT_MAX;

static void keep(const char *at)
{
    kept = (uintptr_t)at;
}

static void (*volatile lend)(const char *at) = keep;

__attribute__((noinline)) static void lend_a_local(void)
{
    const char local[8] = "";
    lend(local);
}

int main(int argc, char **argv)
{
    if (argc != 2) return EXIT_FAILURE;
    if (strcmp(argv[1], "overflow") == 0) return largest + argc == 0;
    if (strcmp(argv[1], "leak") == 0) {
        for (int i = 0; i < LEAKS; i++)
            lend(calloc(1, 1));
        return 0;
    }
    if (strcmp(argv[1], "return") == 0) {
        lend_a_local();
    } else {
        char *block = calloc(1, 1);
        lend(block);
        release(block);
    }
    return *(const char *)kept;
}
