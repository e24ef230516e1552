/* What the files of keytext share. Unlike <ctype.h>, the classes do not depend on the locale. */
#ifndef KEYTEXT_KEYTEXT_INT_H
#define KEYTEXT_KEYTEXT_INT_H

#include <stdbool.h>
#include <string.h>

#include "base/err.h"
#include "base/errmsg.h"

/* Sets the text of `em`, which may be NULL, and is E_INVAL. */
#define KEYTEXT__INVALID(em, ...) (errmsg_set(em, __VA_ARGS__), E_INVAL)

static inline bool keytext__is_digit(int c)
{
    return c >= '0' && c <= '9';
}

static inline bool keytext__is_upper(int c)
{
    return c >= 'A' && c <= 'Z';
}

static inline bool keytext__is_letter(int c)
{
    return keytext__is_upper(c) || (c >= 'a' && c <= 'z');
}

static inline bool keytext__is_alnum(int c)
{
    return keytext__is_letter(c) || keytext__is_digit(c);
}

#endif
