// The mode "access": watches during changes of users and roles. A watch that keeps its right, or
// whose client can log in again, must get every event once. It needs root with the password
// "root-secret", and exits with a message at the first fault.
package main

import (
	"context"
	"fmt"
	"log"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const accessRounds = 12

func loggedIn(endpoint, user string) *clientv3.Client {
	return orExit(clientv3.New(clientv3.Config{Endpoints: []string{endpoint},
		DialTimeout: time.Minute, Username: user, Password: user + "-secret"}))
}

// Reads the revisions from *next up to last, each of which must have one event.
func readUpTo(name string, events clientv3.WatchChan, next *int64, last int64) {
	for *next <= last {
		r, open := <-events
		if !open || r.Err() != nil {
			log.Fatalf("%s has ended before revision %d: %v", name, *next, r.Err())
		}
		for _, e := range r.Events {
			if e.Kv.ModRevision != *next {
				log.Fatalf("%s: expected revision %d, seen %d", name, *next, e.Kv.ModRevision)
			}
			*next++
		}
	}
}

func runAccess(endpoint string) {
	ctx, cancel := context.WithTimeout(context.Background(), caseTime())
	defer cancel()
	root := loggedIn(endpoint, "root")
	read := clientv3.PermissionType(clientv3.PermRead)
	orExit(root.RoleAdd(ctx, "app"))
	orExit(root.RoleGrantPermission(ctx, "app", "kept", "", read))
	users := []string{"bystander", "changing"}
	for _, user := range users {
		orExit(root.UserAdd(ctx, user, user+"-secret"))
		orExit(root.UserGrantRole(ctx, user, "app"))
	}
	put := func() int64 { return orExit(root.Put(ctx, "kept", "")).Header.Revision }
	first := put()
	next := []int64{first, first}
	clients := []*clientv3.Client{loggedIn(endpoint, users[0]), loggedIn(endpoint, users[1])}
	var kept []clientv3.WatchChan
	for _, c := range clients {
		kept = append(kept, c.Watch(ctx, "kept", clientv3.WithRev(first)))
	}
	for round := 0; round < accessRounds; round++ {
		role := fmt.Sprint("extra", round)
		orExit(root.RoleAdd(ctx, role))
		orExit(root.RoleGrantPermission(ctx, role, "lost", "", read))
		orExit(root.UserGrantRole(ctx, "changing", role))
		lost := clients[1].Watch(ctx, "lost", clientv3.WithCreatedNotify())
		if r := <-lost; !r.Created || r.Err() != nil {
			log.Fatalf("round %d: the second watch was not created: %v", round, r.Err())
		}
		put()
		if round%2 == 0 {
			orExit(root.UserChangePassword(ctx, "changing", "changing-secret"))
			put()
		}
		orExit(root.UserRevokeRole(ctx, "changing", role))
		orExit(root.Txn(ctx).Then(clientv3.OpPut("kept", ""), clientv3.OpPut("lost", "")).Commit())
		// These come while the client logs in and resumes its watches.
		orExit(root.RoleRevokePermission(ctx, role, "lost", ""))
		orExit(root.RoleDelete(ctx, role))
		last := put()
		for r := range lost {
			if len(r.Events) > 0 {
				log.Fatalf("round %d: an event after the loss of the role", round)
			}
		}
		for i, user := range users {
			readUpTo(user, kept[i], &next[i], last)
		}
	}
}
