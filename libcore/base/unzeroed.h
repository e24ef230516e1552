/* The build zeroes every automatic variable. UNZEROED exempts one that is large, lies on the path
 * of each request, and is plainly written before it is read. Use it only after a measurement. */
#ifndef BASE_UNZEROED_H
#define BASE_UNZEROED_H

#if __has_attribute(uninitialized)
#define UNZEROED __attribute__((uninitialized))
#else
#define UNZEROED
#endif

#endif
