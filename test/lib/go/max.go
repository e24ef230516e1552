package main

// max stands in for the built-in function, which go-1.19.mod forbids even to a newer Go.
func max[T ~int | ~int64](a, b T) T {
	if a > b {
		return a
	}
	return b
}
