package main

// A request list is made from a seed alone, before anything is sent, so that it can be replayed and cut down. What
// depends on the members' state stands in it as a symbol: an int64 in one of the zones below, which each side
// replaces by its own figure when the request is sent.

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

const (
	zoneHalf  = int64(1) << 20
	zoneNow   = int64(1) << 40 // + d: d above the side's newest revision
	zoneGone  = int64(1) << 41 // + d: d above its compacted revision
	zoneLease = int64(1) << 42 // + k: the k-th lease whose ID the member picked
)

// op is one request, or one thing done with a member (a restart, the end of a lease).
type op struct {
	kind string // what is counted
	act  action
	user string // whose last token it carries; empty: none
	read bool   // changes nothing and waits for nothing: may run beside its neighbours of the same kind
}

// action sends what an op says and gives what came back.
type action interface {
	run(s *side) *answer
	String() string
}

func now(d int64) int64  { return zoneNow + d }
func gone(d int64) int64 { return zoneGone + d }

func inZone(v, zone int64) (int64, bool) {
	d := v - zone
	return d, d > -zoneHalf && d < zoneHalf
}

// state is what symbols stand for on one side.
type state struct {
	revision, compacted int64
	picked              map[int64]int64 // k -> lease ID
}

func (st *state) value(v int64) int64 {
	if d, ok := inZone(v, zoneNow); ok {
		return st.revision + d
	}
	if d, ok := inZone(v, zoneGone); ok {
		return st.compacted + d
	}
	if k, ok := inZone(v, zoneLease); ok {
		if id, known := st.picked[k]; known {
			return id
		}
		return 999999000 + k // a lease that nobody granted
	}
	return v
}

// resolve gives a copy of m without symbols.
func (st *state) resolve(m proto.Message) proto.Message {
	out := proto.Clone(m)
	st.walk(out.ProtoReflect())
	return out
}

func (st *state) walk(m protoreflect.Message) {
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.IsList() && f.Message() != nil:
			for i := range v.List().Len() {
				st.walk(v.List().Get(i).Message())
			}
		case f.IsList():
		case f.Message() != nil:
			st.walk(v.Message())
		case f.Kind() == protoreflect.Int64Kind:
			if new := st.value(v.Int()); new != v.Int() {
				m.Set(f, protoreflect.ValueOfInt64(new))
			}
		}
		return true
	})
}

const shownString = 60

// show prints a message in one line, cut where it is long.
func show(m proto.Message) string {
	text := shorten(prototext.MarshalOptions{}.Format(m))
	if len(text) > 3000 {
		text = fmt.Sprintf("%s ... (%d bytes)", text[:3000], len(text))
	}
	return text
}

// shorten cuts the strings between quotes.
func shorten(text string) string {
	var out strings.Builder
	inside, length := false, 0
	for i := 0; i < len(text); i++ {
		if text[i] == '"' {
			inside, length = !inside, 0
		}
		end := i + 1
		if inside && text[i] == '\\' {
			end++
		}
		if length++; length <= shownString {
			out.WriteString(text[i:end])
		} else if length == shownString+1 && inside {
			out.WriteString("...")
		} else if !inside {
			out.WriteString(text[i:end])
		}
		i = end - 1
	}
	return out.String()
}
