//go:build !go1.21

package main

func max[T ~int | ~int64](a, b T) T {
	if a > b {
		return a
	}
	return b
}
