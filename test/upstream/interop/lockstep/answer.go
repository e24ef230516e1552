package main

import (
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// window is the time in which something of a lease must lie, as far as the side can know.
type window struct{ from, to time.Time }

// answer is all that one side gave for one op.
type answer struct {
	msgs    []proto.Message
	code    codes.Code
	text    string
	details []string
	note    string // facts that are no message (HTTP fields, what happened to a watcher)
	wrong   string // what no member may do, found by the side itself

	picked  map[int64]int64  // k -> the ID of the k-th lease that the member named
	expiry  map[int64]window // when the leases that the answer names end
	asked   window           // when the request was on its way
	entries int64            // log entries that only this side has: the driver tried again, or the other side refused
	logLead int64            // how many entries their log is ahead by now
}

func (a *answer) fail(err error) *answer {
	st := status.Convert(err)
	a.code, a.text = st.Code(), st.Message()
	for _, d := range st.Proto().GetDetails() {
		a.details = append(a.details, fmt.Sprintf("%s %x", d.GetTypeUrl(), d.GetValue()))
	}
	return a
}

// clone copies what rules may change.
func (a *answer) clone() *answer {
	out := *a
	out.msgs = make([]proto.Message, len(a.msgs))
	for i, m := range a.msgs {
		out.msgs[i] = proto.Clone(m)
	}
	return &out
}

// difference says where two answers part; empty when they are the same.
func difference(a, b *answer) string {
	switch {
	case a.code != b.code || a.text != b.text:
		return fmt.Sprintf("status %v %q and %v %q", a.code, a.text, b.code, b.text)
	case strings.Join(a.details, "\n") != strings.Join(b.details, "\n"):
		return fmt.Sprintf("details %q and %q", a.details, b.details)
	case a.note != b.note:
		return fmt.Sprintf("%q and %q", a.note, b.note)
	case len(a.msgs) != len(b.msgs):
		return fmt.Sprintf("%d and %d messages", len(a.msgs), len(b.msgs))
	}
	for i := range a.msgs {
		if !proto.Equal(a.msgs[i], b.msgs[i]) {
			return fmt.Sprintf("message %d", i)
		}
	}
	return ""
}

// text of an answer, without the messages that are the same in the other one.
func (a *answer) beside(b *answer) string {
	var out strings.Builder
	if a.code != codes.OK {
		fmt.Fprintf(&out, "%v %q %v ", a.code, a.text, a.details)
	}
	if a.note != "" {
		fmt.Fprintf(&out, "%q ", a.note)
	}
	shown := 0
	for i, m := range a.msgs {
		if i < len(b.msgs) && proto.Equal(m, b.msgs[i]) {
			continue
		}
		if shown++; shown > 3 {
			fmt.Fprintf(&out, "\n      ... of %d messages", len(a.msgs))
			break
		}
		fmt.Fprintf(&out, "\n      %d: %s", i, show(m))
	}
	return out.String()
}
