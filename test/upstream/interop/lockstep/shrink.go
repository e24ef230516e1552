package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
)

const (
	shrinkLimit = 2 * time.Minute
	shownOps    = 60
)

// cut leaves out of a list what is not needed for it to fail: ever smaller parts, as long as `more` says so. The last
// request, which showed the difference, stays.
func cut(ops []*op, fails func([]*op) bool, more func() bool) []*op {
	for size := (len(ops) + 1) / 2; size > 0; size /= 2 {
		for from := 0; from < len(ops)-1; {
			if !more() {
				return ops
			}
			part := slices.Concat(ops[:from], ops[min(from+size, len(ops)-1):])
			if fails(part) {
				ops = part
			} else {
				from += size
			}
		}
	}
	return ops
}

// shrink looks for a shorter list that differs, and prints it.
func (s *settings) shrink(ops []*op, folder string) {
	tries, end := 0, time.Now().Add(shrinkLimit)
	var last error
	fails := func(part []*op) bool {
		tries++
		place := filepath.Join(folder, "shrink")
		defer os.RemoveAll(place)
		_, err := s.play(part, place)
		var d *differs
		if errors.As(err, &d) {
			last = err
		}
		return errors.As(err, &d)
	}
	ops = cut(ops, fails, func() bool { return tries < s.shrinks && time.Now().Before(end) })
	fmt.Printf("after %d runs %d requests are left:\n", tries, len(ops))
	for _, o := range ops[max(0, len(ops)-shownOps):] {
		fmt.Printf("  %s\n", o.act)
	}
	if last != nil {
		fmt.Printf("and differ at: %v\n", last)
	}
}
