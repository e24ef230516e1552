/* Writes digits into memory that the caller has reserved; hexadecimal ones are in lower case. The
 * functions are inline, since printf is too slow on some paths. Any thread. */
#ifndef BASE_DIGITS_H
#define BASE_DIGITS_H

#include <stdint.h>

/* Returns the digit for a `value` below 16. */
static inline uint8_t digits_one(uint64_t value)
{
    return (uint8_t) "0123456789abcdef"[value];
}

/* Writes the two hexadecimal digits of `byte` at `at`. */
static inline void digits_of_byte(uint8_t *at, uint8_t byte)
{
    at[0] = digits_one(byte >> 4);
    at[1] = digits_one(byte & 15);
}

/* Writes `number` without padding so that it ends before `end`, and returns its start. It has at
 * most 20 digits in `base` 10, and 16 in `base` 16. */
static inline uint8_t *digits_before(uint8_t *end, uint64_t number, unsigned base)
{
    do {
        *--end = digits_one(number % base);
        number /= base;
    } while (number > 0);
    return end;
}

#endif
