#include "shared.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

bool shared_find(const char *relative, char out[SHARED_PATH_BYTES_MAX])
{
    const char *root = strncmp(relative, "spec/", 5) == 0 ? "test" : getenv("SHARED");
    if (root == NULL || *root == 0) return false;
    int n = snprintf(out, SHARED_PATH_BYTES_MAX, "%s/%s", root, relative);
    if (n < 0 || n >= SHARED_PATH_BYTES_MAX) return false;
    FILE *f = fopen(out, "r");
    if (f == NULL) return false;
    fclose(f);
    return true;
}

void shared_select_cases(void)
{
    const char *kinds = getenv("KINDS");
    if (kinds == NULL || *kinds == 0) return;
    if (strstr(kinds, "golden") == NULL) cmocka_set_skip_filter("*golden*");
    if (strstr(kinds, "plain") == NULL) cmocka_set_test_filter("*golden*");
}

char *shared_read(const char *path, size_t *len)
{
    FILE *f = fopen(path, "rb");
    if (f == NULL) return NULL;
    size_t cap = 1 << 16;
    char *data = malloc(cap);
    size_t n;
    *len = 0;
    while (data != NULL && (n = fread(data + *len, 1, cap - *len - 1, f)) > 0) {
        *len += n;
        if (cap - *len > 1) continue;
        cap *= 2;
        char *grown = realloc(data, cap);
        if (grown == NULL) free(data);
        data = grown;
    }
    fclose(f);
    if (data != NULL) data[*len] = 0;
    return data;
}
