// This program also builds with Debian's Go 1.19 and the client of etcd 3.5, by go-1.19.mod. It
// therefore uses nothing newer, and a goroutine gets its own copy of a loop's variable.

package main

import "sync"

// spawn runs f in a goroutine that the group waits for.
func spawn(group *sync.WaitGroup, f func()) {
	group.Add(1)
	go func() {
		defer group.Done()
		f()
	}()
}
