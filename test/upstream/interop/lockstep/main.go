// Lockstep sends the same random requests to two etcd members and compares every answer and every error.
//
// Each side is a fresh single member on loopback with a data directory of its own, started and ended here. A seed gives
// a list of requests; both sides go through it on their own, and what they are told is compared behind them, so that
// neither waits for the other. A difference that is meant is a rule (rules.go). The list does not depend on answers, so a
// seed can be run again, and a list that shows a difference can be cut down.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

const bigRun = 500000 // requests, from where on each kind and each error must have come 100 times

type settings struct {
	ours, peer, folder string
	seed               uint64
	seeds, n, shrinks  int
	jobs               int
	least              int64
	users              bool
	gateway            bool
	tamper             func(i int, ours *answer) // for tests: changes what our side was told
}

func main() {
	var s settings
	flag.StringVar(&s.ours, "ours", "", "the etcd to be tested")
	flag.StringVar(&s.peer, "peer", "", "the etcd that is right")
	flag.StringVar(&s.folder, "dir", "", "where data goes (a folder of its own under it; by default in memory, if it can be)")
	flag.Uint64Var(&s.seed, "seed", 1, "the first seed")
	flag.IntVar(&s.seeds, "seeds", 1, "how many seeds")
	flag.IntVar(&s.n, "n", 10000, "requests a seed")
	flag.IntVar(&s.jobs, "jobs", 2, "seeds at the same time")
	flag.IntVar(&s.shrinks, "shrinks", 60, "runs spent on cutting down a list with a difference")
	flag.Int64Var(&s.least, "least", -1, "how often each kind of request and each error must have come (100 when there are 500,000 requests)")
	flag.BoolVar(&s.users, "auth", false, "requests about users and roles, and random callers")
	flag.BoolVar(&s.gateway, "gateway", false, "call our member through its JSON gateway")
	c := concurrent{leastRounds: len(mixes)}
	flag.DurationVar(&c.duration, "concurrent", 0, "run the concurrent form for so long")
	flag.IntVar(&c.members, "members", 3, "members of ours in the concurrent form")
	flag.StringVar(&c.via, "via", viaGRPC, "the way of its clients: grpc, gateway, proxy or namespace")
	flag.StringVar(&c.ports, "ports", "", "its source of ports: test/lib/ports.py")
	flag.Parse()
	if s.ours == "" || s.peer == "" || flag.NArg() != 0 {
		flag.Usage()
		os.Exit(2)
	}
	run := s.run
	if c.duration > 0 {
		c.ours, c.peer, c.folder, c.seed, c.users = s.ours, s.peer, s.folder, s.seed, s.users
		run = c.run
	}
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "lockstep:", err)
		os.Exit(1)
	}
}

func (s *settings) run() error {
	if s.folder == "" {
		s.folder = os.TempDir()
		if _, err := os.Stat("/dev/shm"); err == nil {
			s.folder = "/dev/shm"
		}
	}
	folder, err := os.MkdirTemp(s.folder, "lockstep-")
	if err != nil {
		return err
	}
	total, err := s.playSeeds(folder)
	if err != nil {
		return err
	}
	if err := os.RemoveAll(folder); err != nil {
		return err
	}
	if s.users {
		total.printAll()
		return nil
	}
	total.print()
	if s.least < 0 && total.requests >= bigRun {
		s.least = 100
	}
	return total.enough(s.least)
}

// playSeeds goes through all seeds, some at a time, since a seed often waits; it ends at the first difference.
func (s *settings) playSeeds(folder string) (*tally, error) {
	type result struct {
		seed uint64
		t    *tally
		err  error
	}
	seeds, results := make(chan uint64), make(chan result)
	quit := make(chan struct{})
	defer close(quit)
	go func() {
		defer close(seeds)
		for seed := s.seed; seed < s.seed+uint64(s.seeds); seed++ {
			select {
			case seeds <- seed:
			case <-quit:
				return
			}
		}
	}()
	for range s.jobs {
		go func() {
			for seed := range seeds {
				place := filepath.Join(folder, fmt.Sprint(seed))
				t, err := s.playSeed(seed, place)
				if err == nil {
					err = os.RemoveAll(place)
				}
				select {
				case results <- result{seed, t, err}:
				case <-quit:
				}
			}
		}()
	}
	total, begun := newTally(), time.Now()
	for range s.seeds {
		r := <-results
		total.add(r.t)
		if r.err != nil {
			return nil, s.tell(r.seed, r.err, folder)
		}
		fmt.Printf("seed %d: %d requests, %d events, %.0f s in all\n", r.seed, r.t.requests, r.t.events, time.Since(begun).Seconds())
	}
	return total, nil
}

// tell prints a difference and how to see it again.
func (s *settings) tell(seed uint64, err error, folder string) error {
	fmt.Printf("seed %d: %v\n", seed, err)
	var d *differs
	if errors.As(err, &d) && s.shrinks > 0 && !s.users {
		s.shrink(s.generate(seed)[:d.at+1], folder)
	}
	mode := map[bool]string{true: " AUTH=1"}[s.users]
	fmt.Printf("to see it again: make lockstep SEED=%d N=%d SEEDS=1%s\n", seed, s.n, mode)
	fmt.Printf("logs: %s\n", folder)
	return errors.New("the two differ")
}

// differs says at which request the two parted.
type differs struct {
	at   int
	what string
}

func (d *differs) Error() string { return d.what }

func (s *settings) generate(seed uint64) []*op {
	if s.users {
		return generateAuth(seed, s.n)
	}
	return generate(seed, s.n)
}

func (s *settings) playSeed(seed uint64, folder string) (*tally, error) {
	if !s.users {
		return s.play(s.generate(seed), folder)
	}
	flags, err := authFlags(seed, filepath.Dir(folder))
	if err != nil {
		return newTally(), err
	}
	return s.play(s.generate(seed), folder, flags...)
}

// play runs a list on two fresh members.
func (s *settings) play(ops []*op, folder string, flags ...string) (*tally, error) {
	c := &comparer{tally: newTally(), rules: rules}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var sides [2]*side
	for i, program := range []string{s.ours, s.peer} {
		name := []string{"ours", "theirs"}[i]
		one, err := newSide(ctx, name, program, filepath.Join(folder, name), s.gateway && name == "ours", flags...)
		if err != nil {
			return c.tally, err
		}
		defer one.close()
		sides[i] = one
	}
	var answers [2]chan *answer
	for i, one := range sides {
		answers[i] = make(chan *answer, 1000)
		go one.runAll(ops, answers[i])
	}
	err := s.compareAll(c, ops, answers[0], answers[1])
	cancel()
	for i, one := range sides {
		for range answers[i] {
		}
		c.notices += one.seen.notices
		c.fragments += one.seen.fragments
	}
	return c.tally, err
}

func (s *settings) compareAll(c *comparer, ops []*op, ours, theirs <-chan *answer) error {
	for i, o := range ops {
		x, okX := <-ours
		y, okY := <-theirs
		if !okX || !okY {
			return errors.New("a side ended early")
		}
		if s.tamper != nil {
			s.tamper(i, x)
		}
		if left := c.compare(o, x, y); left != "" {
			return &differs{i, fmt.Sprintf("request %d, %s: %s", i, o.act, left)}
		}
	}
	return nil
}
