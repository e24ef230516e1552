/* Stands in for libFuzzer in the gate, which has gcc's sanitizers but no build by clang: gives each
 * file that the command line names to the fuzz target. */
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* The input has a block of exactly its size, so that the sanitizer sees a read past its end. */
static int replay(const char *path)
{
    struct stat st;
    FILE *file = fopen(path, "rb");
    if (file == NULL) return -1;
    uint8_t *input = fstat(fileno(file), &st) == 0 ? malloc((size_t)st.st_size) : NULL;
    int rc = input != NULL && fread(input, 1, (size_t)st.st_size, file) == (size_t)st.st_size ? 0
                                                                                              : -1;
    (void)fclose(file);
    if (rc == 0) (void)LLVMFuzzerTestOneInput(input, (size_t)st.st_size);
    free(input);
    return rc;
}

int main(int argc, char **argv)
{
    for (int i = 1; i < argc; i++) {
        (void)fprintf(stderr, "Running: %s\n", argv[i]);
        if (replay(argv[i]) == 0) continue;
        perror(argv[i]);
        return EXIT_FAILURE;
    }
    return EXIT_SUCCESS;
}
