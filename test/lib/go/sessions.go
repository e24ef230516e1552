// The mode "sessions": applications that judge a cluster by what they notice themselves. SESSIONS
// clients each hold a session of TTL_S seconds, and three pairs of clients each write and watch a
// key. Every client has connections of its own, so a gateway spreads them over three members.
//
// It prints "ready". After each line of input, it waits until every session has been renewed or
// lost, and every watcher has seen a later write. It then lets new clients write, and prints as
// JSON what has gone wrong since the last report.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const (
	writerCount     = 3
	writerPause     = 200 * time.Millisecond
	sessionPatience = time.Minute
)

type sessionReport struct {
	Faults          []string
	FailedPuts      [writerCount][]string
	LongestSilenceS float64 // between two answers to the renewals of one session
}

type applications struct {
	ttl    time.Duration
	mutex  sync.Mutex
	report sessionReport
	// For each session and watcher, the Unix nanoseconds until which it is known to have worked.
	progress map[string]*atomic.Int64
}

func (a *applications) note(change func(*sessionReport)) {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	change(&a.report)
}

func (a *applications) fault(format string, values ...any) {
	a.note(func(r *sessionReport) { r.Faults = append(r.Faults, fmt.Sprintf(format, values...)) })
}

func (a *applications) track(name string) *atomic.Int64 {
	a.progress[name] = &atomic.Int64{}
	return a.progress[name]
}

func (a *applications) hold(c *clientv3.Client, name string) {
	session := orExit(concurrency.NewSession(c, concurrency.WithTTL(int(a.ttl.Seconds()))))
	answers, progress := orExit(c.KeepAlive(c.Ctx(), session.Lease())), a.track(name)
	go func() {
		last := time.Now()
		for range answers {
			a.note(func(r *sessionReport) {
				if silence := time.Since(last).Seconds(); silence > r.LongestSilenceS {
					r.LongestSilenceS = silence
				}
			})
			last = time.Now()
			progress.Store(last.UnixNano())
		}
		a.fault("%s is lost", name)
		progress.Store(1 << 62)
	}()
}

// The value is the time at which the put was sent.
func (a *applications) put(c *clientv3.Client, key string) error {
	ctx, cancel := context.WithTimeout(c.Ctx(), a.ttl/2)
	defer cancel()
	_, err := c.Put(ctx, key, fmt.Sprint(time.Now().UnixNano()))
	return err
}

func (a *applications) write(c *clientv3.Client, writer int) {
	for range time.Tick(writerPause) {
		if err := a.put(c, writerKey(writer)); err != nil {
			a.note(func(r *sessionReport) {
				r.FailedPuts[writer] = append(r.FailedPuts[writer], err.Error())
			})
		}
	}
}

func (a *applications) follow(c *clientv3.Client, key string) {
	responses := c.Watch(c.Ctx(), key, clientv3.WithRev(1))
	progress := a.track("the writer or watcher of " + key)
	go func() {
		var version, sent int64
		var cause error
		for response := range responses {
			cause = response.Err()
			for _, event := range response.Events {
				if event.Kv.Version != version+1 {
					a.fault("version %d of %s follows %d", event.Kv.Version, key, version)
				}
				version = event.Kv.Version
				orExit(fmt.Sscan(string(event.Kv.Value), &sent))
				progress.Store(sent)
			}
		}
		a.fault("the watch of %s has ended: %v", key, cause)
	}()
}

func (a *applications) awaitProgress() {
	began := time.Now()
	for name, progress := range a.progress {
		for progress.Load() < began.UnixNano() {
			if time.Since(began) > sessionPatience {
				a.fault("%s is stuck", name)
				break
			}
			time.Sleep(50 * time.Millisecond)
		}
	}
}

func (a *applications) writeAsNewClients(endpoints string) {
	for i := 0; i < writerCount; i++ {
		c := dial(endpoints)
		if err := a.put(c, "new"); err != nil {
			a.fault("the put of a new client: %v", err)
		}
		c.Close()
	}
}

func writerKey(writer int) string {
	return fmt.Sprintf("sessions/%d/%d", os.Getpid(), writer)
}

func runSessions(endpoints string) {
	a := &applications{ttl: time.Duration(modelNumber("TTL_S", 10)) * time.Second,
		progress: map[string]*atomic.Int64{}}
	for i := 0; i < writerCount; i++ {
		a.follow(dial(endpoints), writerKey(i))
	}
	for i := 0; i < writerCount; i++ {
		go a.write(dial(endpoints), i)
	}
	// A session renews every third of its TTL. At any moment, some renewal must be about to leave.
	count := int(modelNumber("SESSIONS", 30))
	pace := time.Tick(steadyLeaseTTL * time.Second / 3 / time.Duration(count))
	for i := 0; i < count; i++ {
		<-pace
		a.hold(dial(endpoints), fmt.Sprint("session ", i))
	}
	fmt.Println("ready")
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		a.awaitProgress()
		a.writeAsNewClients(endpoints)
		a.note(func(r *sessionReport) {
			fmt.Println(string(orExit(json.Marshal(r))))
			*r = sessionReport{}
		})
	}
}
