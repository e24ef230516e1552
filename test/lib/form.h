/* The short and the long form of a test. `make check-long` selects the long one with LONG=1. */
#ifndef TEST_LIB_FORM_H
#define TEST_LIB_FORM_H

#include <stdbool.h>
#include <stddef.h>
#include <stdlib.h>

static inline bool form_is_long(void)
{
    const char *value = getenv("LONG");
    return value != NULL && value[0] != '\0';
}

/* Returns the count or the step that belongs to the current form. */
static inline size_t form_pick(size_t in_short, size_t in_long)
{
    return form_is_long() ? in_long : in_short;
}

#endif
