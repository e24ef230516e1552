package main

// The concurrent form. Many clients send large requests to a cluster of ours, beside watchers and
// maintenance, and record what they get. After each round of a few seconds, the round's raft
// entries are read from the members' WALs and replayed, one at a time, on a single member of
// upstream. Each recorded response, each event and each member's hash must equal upstream's.
//
// A seed decides the kinds of rounds, but not the interleaving, so a failure may need several runs.

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	roundTime  = 2 * time.Second
	roundBytes = 200 << 20 // of recorded responses and events, at which a round ends early
)

// The ways in which clients reach the members.
const (
	viaGRPC      = "grpc"
	viaGateway   = "gateway"
	viaProxy     = "proxy"
	viaNamespace = "namespace"
)

type concurrent struct {
	ours, peer, folder string
	ports              string // a program that prints a free port
	seed               uint64
	members            int
	via                string
	users              bool
	duration           time.Duration
	leastRounds        int          // of load, however long they take
	tamper             func(*round) // for tests: changes what was recorded
}

// counts says how often each thing happened. Any goroutine may add to it.
type counts struct {
	mutex sync.Mutex
	of    map[string]int
}

func (c *counts) add(name string, n int) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.of[name] += n
}

func (c *counts) print() {
	for _, name := range slices.Sorted(maps.Keys(c.of)) {
		fmt.Printf("%10d  %s\n", c.of[name], name)
	}
}

// What the rounds without a restart have tried, by kind. The name of the kind follows.
const served, undecided = "served: ", "undecided: "

const undecidedSlack = 3 // a kind that is rare may meet a change of leader each time

// enough fails a run in which the cluster has hardly served some kind of call, watcher or chore,
// since that shows no difference either.
func (c *counts) enough() error {
	failed := 0
	for _, name := range slices.Sorted(maps.Keys(c.of)) {
		kind, is := strings.CutPrefix(name, undecided)
		if !is {
			continue
		}
		if failed += c.of[name]; c.of[name] > c.of[served+kind]+undecidedSlack {
			return fmt.Errorf("%s: %d were undecided, and only %d served", kind, c.of[name], c.of[served+kind])
		}
	}
	if c.of["compared reads"] <= failed {
		return fmt.Errorf("only %d reads were compared, beside %d undecided calls", c.of["compared reads"], failed)
	}
	for _, name := range []string{"compared events", "expired leases"} {
		if c.of[name] == 0 {
			return fmt.Errorf("the run has no %s", name)
		}
	}
	return nil
}

// run keeps the data directories and the log output if it fails.
func (s concurrent) run() error {
	if !slices.Contains([]string{viaGRPC, viaGateway, viaProxy, viaNamespace}, s.via) {
		return fmt.Errorf("-via is %q; use grpc, gateway, proxy or namespace", s.via)
	}
	folder, err := os.MkdirTemp(s.folder, "lockstep-")
	if err != nil {
		return err
	}
	s.folder = folder
	seen := &counts{of: map[string]int{}}
	if err = s.play(seen); err == nil {
		err = seen.enough()
	}
	seen.print()
	if err != nil {
		return fmt.Errorf("seed %d: %w\nlogs: %s", s.seed, err, folder)
	}
	fmt.Printf("seed %d: %d rounds, %d writes, %d reads, %d events, %d hashes, no difference\n",
		s.seed, seen.of["rounds"], seen.of["compared writes"], seen.of["compared reads"],
		seen.of["compared events"], seen.of["compared hashes"])
	return os.RemoveAll(folder)
}

func (s *concurrent) play(seen *counts) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	c := &ourCluster{settings: s, seen: seen, tokens: map[string]string{}}
	defer c.stop()
	if err := c.start(ctx); err != nil {
		return err
	}
	o := &oracle{seen: seen}
	defer o.stop()
	if err := o.start(ctx, s); err != nil {
		return err
	}
	log, shared := newRaftLog(c.members), &keyspace{}
	var previous *round
	var end time.Time
	// Round 0 creates the users and the keys.
	for number := 0; number <= s.leastRounds || time.Now().Before(end); number++ {
		r := newRound(c, shared, number, previous)
		if err := s.playRound(ctx, r, log, o); err != nil {
			return fmt.Errorf("round %d (%s): %w", number, r.mix.name, err)
		}
		if previous = r; number == 0 {
			end = time.Now().Add(s.duration)
		} else {
			seen.add("rounds", 1)
		}
	}
	return nil
}

func (s *concurrent) playRound(ctx context.Context, r *round, log *raftLog, o *oracle) error {
	begun := time.Now()
	err := r.run(ctx)
	loaded := time.Now()
	if broken := r.cluster.check(); broken != nil {
		return broken // the likely cause of any other error
	}
	if err != nil {
		return err
	}
	if s.tamper != nil && r.number > 0 {
		s.tamper(r)
	}
	entries, err := log.through(r.marker.request)
	if err != nil {
		return err
	}
	err = o.replay(ctx, r, entries)
	fmt.Printf("round %d (%s): %d entries, %.1f s on ours, %.1f s of replay\n", r.number, r.mix.name,
		len(entries), loaded.Sub(begun).Seconds(), time.Since(loaded).Seconds())
	return err
}
