package main

import (
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// tally is what a run is counted by.
type tally struct {
	requests           int64
	kinds              map[string]int64
	errors             map[string]int64
	rules              map[string]int64
	notices, fragments int64
	events             int64
}

func newTally() *tally {
	return &tally{kinds: map[string]int64{}, errors: map[string]int64{}, rules: map[string]int64{}}
}

func (t *tally) add(o *tally) {
	t.requests += o.requests
	t.notices += o.notices
	t.fragments += o.fragments
	t.events += o.events
	for _, pair := range []struct{ into, from map[string]int64 }{{t.kinds, o.kinds}, {t.errors, o.errors}, {t.rules, o.rules}} {
		for k, n := range pair.from {
			pair.into[k] += n
		}
	}
}

// comparer says whether two answers to one request are the same, by rules where they are needed.
type comparer struct {
	*tally
	rules   []rule
	logLead int64 // entries that their log has more than ours, as far as rules explain it
}

// compare gives the difference, or nothing.
func (c *comparer) compare(o *op, ours, theirs *answer) string {
	c.requests++
	c.kinds[o.kind]++
	c.count(theirs)
	if ours.wrong != "" {
		return "ours: " + ours.wrong
	}
	if theirs.wrong != "" {
		return "theirs: " + theirs.wrong
	}
	ours.logLead, theirs.logLead = c.logLead, c.logLead
	left := difference(ours, theirs)
	if x, _, ok := both[*pb.StatusResponse](ours, theirs); ok && left == "" && c.logLead != 0 {
		return fmt.Sprintf("both logs end at %d, though theirs has %d entries more", x.RaftIndex, c.logLead)
	}
	if left == "" {
		c.logLead += theirs.entries - ours.entries
		return ""
	}
	x, y := ours.clone(), theirs.clone()
	var used []string
	for _, r := range c.rules {
		beforeX, beforeY := x.clone(), y.clone()
		r.apply(o, x, y)
		if difference(beforeX, x) != "" || difference(beforeY, y) != "" {
			used = append(used, r.name)
		}
		if left = difference(x, y); left == "" {
			c.logLead += y.entries - x.entries
			for _, name := range used {
				c.tally.rules[name]++
			}
			return ""
		}
	}
	return fmt.Sprintf("%s\n    ours:   %v\n    theirs: %v", left, x.beside(y), y.beside(x))
}

// count notes which errors came, those in watch responses too.
func (c *comparer) count(a *answer) {
	if a.code != 0 {
		c.errors[symbolOf(a.code, a.text, false)]++
	}
	for _, m := range a.msgs {
		if w, is := m.(*pb.WatchResponse); is {
			c.events += int64(len(w.Events))
		}
		if w, is := m.(interface{ GetCancelReason() string }); is && w.GetCancelReason() != "" {
			c.errors[symbolOf(0, w.GetCancelReason(), true)]++
		}
	}
}
