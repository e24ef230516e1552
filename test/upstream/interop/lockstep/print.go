package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

func (t *tally) print() {
	table := func(title string, counts map[string]int64, order []string) {
		fmt.Printf("%s\n", title)
		for _, name := range order {
			fmt.Printf("%10d  %s\n", counts[name], name)
		}
	}
	table("requests", t.kinds, everyKind)
	table("errors", t.errors, everyError())
	if more := t.unlisted(); len(more) != 0 {
		table("errors that stand in no list", t.errors, more)
	}
	var names []string
	for _, r := range rules {
		names = append(names, r.name)
	}
	table("rules", t.rules, names)
	fmt.Printf("%d requests, %d events of watches, %d progress notices, %d fragments, no difference\n", t.requests, t.events, t.notices, t.fragments)
}

// printAll prints what came in a run that has no list of what must come.
func (t *tally) printAll() {
	for _, counts := range []map[string]int64{t.kinds, t.errors, t.rules} {
		for _, name := range slices.Sorted(maps.Keys(counts)) {
			fmt.Printf("%10d  %s\n", counts[name], strings.TrimPrefix(name, "NOT LISTED "))
		}
		fmt.Println()
	}
	fmt.Printf("%d requests, no difference\n", t.requests)
}

// everyError names the errors that must come.
func everyError() []string {
	var out []string
	for i := range symbols {
		if symbols[i].never == "" {
			out = append(out, symbols[i].label())
		}
	}
	return out
}

func (t *tally) unlisted() []string {
	known := everyError()
	out := slices.DeleteFunc(slices.Sorted(maps.Keys(t.errors)), func(name string) bool { return slices.Contains(known, name) })
	return out
}

// enough is an error unless each kind of request and each error came often enough.
func (t *tally) enough(least int64) error {
	var rare []string
	for _, name := range everyKind {
		if n := t.kinds[name]; n < least {
			rare = append(rare, fmt.Sprintf("%s (%d)", name, n))
		}
	}
	for _, name := range everyError() {
		if n := t.errors[name]; n < least {
			rare = append(rare, fmt.Sprintf("%s (%d)", name, n))
		}
	}
	if len(rare) != 0 {
		return fmt.Errorf("came less than %d times: %s", least, strings.Join(rare, ", "))
	}
	return nil
}
