// The mode "steady": a light load that records what an application would notice of a fault. It
// prints "ready", runs until SIGTERM or for CALLS calls, and then prints its report as JSON.
package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	steadyValueBytes = 2000 // more than one packet
	steadyLeaseTTL   = 10
	steadyWatchLag   = 3 * time.Second
)

type steadyCall struct {
	Sent, End float64 // Unix time
	Error     string
	revision  int64
}

type steadyReport struct {
	Calls                   []*steadyCall
	LostLeases, LateWatches int
}

// A holder is an application of its own, with one lease and one watch.
type holder struct {
	lost    atomic.Bool
	watched atomic.Int64
}

func orExit[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func dial(endpoints string) *clientv3.Client {
	user := os.Getenv("LOGIN")
	config := clientv3.Config{Endpoints: strings.Split(endpoints, ","), Username: user, Password: user}
	if strings.HasPrefix(endpoints, "https:") {
		config.TLS = &tls.Config{InsecureSkipVerify: true} // for --auto-tls
	}
	return orExit(clientv3.New(config))
}

func unixNow() float64 {
	return float64(time.Now().UnixMicro()) / 1e6
}

func newHolder(c *clientv3.Client, prefix string) *holder {
	h := &holder{}
	lease := orExit(c.Grant(c.Ctx(), steadyLeaseTTL))
	renewals := orExit(c.KeepAlive(c.Ctx(), lease.ID))
	events := c.Watch(c.Ctx(), prefix, clientv3.WithPrefix())
	go func() {
		for range renewals {
		}
		h.lost.Store(true)
	}()
	go func() {
		for response := range events {
			for _, event := range response.Events {
				h.watched.Store(event.Kv.ModRevision)
			}
		}
	}()
	return h
}

func (call *steadyCall) do(c *clientv3.Client, op clientv3.Op) {
	deadline := time.Duration(modelNumber("DEADLINE_S", 5)) * time.Second
	ctx, cancel := context.WithTimeout(c.Ctx(), deadline)
	defer cancel()
	response, err := c.Do(ctx, op)
	if call.End = unixNow(); err != nil {
		call.Error = err.Error()
	} else if op.IsPut() {
		call.revision = response.Put().Header.Revision
	}
}

// Puts and gets take turns. Each put has a key of its own, so one that is applied twice shows.
func steady(endpoints string) {
	stopped, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	c, prefix := dial(endpoints), fmt.Sprintf("steady/%d/", os.Getpid())
	var holders []*holder
	for left := modelNumber("HOLDERS", 1); left > 0; left-- {
		holders = append(holders, newHolder(dial(endpoints), prefix))
	}
	fmt.Println("ready")
	var report steadyReport
	var calls sync.WaitGroup
	pace := time.Tick(time.Second / time.Duration(modelNumber("RATE", 10)))
	limit := int(modelNumber("CALLS", 0))
	for n := 0; stopped.Err() == nil && (limit == 0 || n < limit); n++ {
		call, op := &steadyCall{Sent: unixNow()}, clientv3.OpGet(prefix)
		if n%2 == 0 {
			op = clientv3.OpPut(fmt.Sprint(prefix, n), strings.Repeat("v", steadyValueBytes))
		}
		report.Calls = append(report.Calls, call)
		spawn(&calls, func() { call.do(c, op) })
		<-pace
	}
	calls.Wait()
	report.judge(holders)
	fmt.Println(string(orExit(json.Marshal(report))))
}

func (r *steadyReport) judge(holders []*holder) {
	var due int64
	for _, call := range r.Calls {
		if call.End < unixNow()-steadyWatchLag.Seconds() {
			due = max(due, call.revision)
		}
	}
	for _, h := range holders {
		if h.lost.Load() {
			r.LostLeases++
		}
		if h.watched.Load() < due {
			r.LateWatches++
		}
	}
}
