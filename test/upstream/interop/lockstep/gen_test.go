package main

import (
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func lines(ops []*op) (out []string) {
	for _, o := range ops {
		out = append(out, o.act.String())
	}
	return out
}

func TestListsAreRepeatable(t *testing.T) {
	if !slices.Equal(lines(generate(7, 3000)), lines(generate(7, 3000))) {
		t.Error("a seed gives two lists")
	}
	if slices.Equal(lines(generate(7, 3000)), lines(generate(8, 3000))) {
		t.Error("two seeds give one list")
	}
	if !slices.Equal(lines(generate(7, 3000))[:1000], lines(generate(7, 1000))[:1000]) {
		t.Error("a shorter list is another one")
	}
}

func TestEveryKindIsMade(t *testing.T) {
	seen := map[string]int{}
	for _, o := range generate(1, 30000) {
		seen[o.kind]++
	}
	for _, name := range everyKind {
		if seen[name] < 6 {
			t.Errorf("%s: %d of 30000", name, seen[name])
		}
		delete(seen, name)
	}
	delete(seen, "end")
	if len(seen) != 0 {
		t.Errorf("kinds that are not counted: %v", seen)
	}
}

// What ends upstream's process, and what the two must be asked only in a form that changes nothing.
func TestNothingHarmful(t *testing.T) {
	for _, o := range generate(3, 30000) {
		c, is := o.act.(call)
		if !is {
			continue
		}
		if r, is := c.req.(*pb.AlarmRequest); is && pb.AlarmRequest_AlarmAction_name[int32(r.Action)] == "" {
			t.Errorf("an action that kills: %v", r)
		}
		if r, is := c.req.(*pb.TxnRequest); is && o.kind != "Txn deleting from a key" && strings.Contains(show(r), `range_end:"\x00"}}`) &&
			deletesFromKey(r) {
			t.Errorf("a deletion from a key on: %v", r)
		}
		if r, is := c.req.(*pb.LeaseGrantRequest); is && r.TTL < 600 {
			t.Errorf("a lease that may end in the middle: %v", r)
		}
	}
}

func deletesFromKey(r *pb.TxnRequest) bool {
	for _, o := range slices.Concat(r.Success, r.Failure) {
		if d := o.GetRequestDeleteRange(); d != nil && string(d.RangeEnd) == "\x00" {
			return true
		}
		if n := o.GetRequestTxn(); n != nil && deletesFromKey(n) {
			return true
		}
	}
	return false
}

func TestSymbols(t *testing.T) {
	st := &state{revision: 100, compacted: 40, picked: map[int64]int64{3: 777}}
	r := &pb.TxnRequest{Compare: []*pb.Compare{{TargetUnion: &pb.Compare_ModRevision{ModRevision: now(-1)}}},
		Success: []*pb.RequestOp{rangeOp(&pb.RangeRequest{Revision: gone(-2), Limit: math.MaxInt64}), putOp(&pb.PutRequest{Lease: zoneLease + 3})}}
	got := st.resolve(r).(*pb.TxnRequest)
	if got.Compare[0].GetModRevision() != 99 || got.Success[0].GetRequestRange().Revision != 38 ||
		got.Success[0].GetRequestRange().Limit != math.MaxInt64 || got.Success[1].GetRequestPut().Lease != 777 {
		t.Errorf("%v", got)
	}
	if r.Success[1].GetRequestPut().Lease != zoneLease+3 {
		t.Error("the list itself was changed")
	}
	if id := st.value(zoneLease + 9); id < 1 || id == 777 {
		t.Errorf("a lease that was never granted is %d", id)
	}
}

func TestShow(t *testing.T) {
	long := show(&pb.PutRequest{Key: []byte(strings.Repeat(`"\`, 500)), Value: []byte("end")})
	if len(long) > 200 || !strings.Contains(long, `"end"`) {
		t.Error(long)
	}
}

// Every error of the list that the project keeps is here, with its text.
func TestErrorList(t *testing.T) {
	text, err := os.ReadFile(filepath.Join("..", "..", "..", "..", "test", "spec", "errors.tsv"))
	if err != nil {
		t.Skip("needs the list of errors")
	}
	for _, line := range strings.Split(string(text), "\n") {
		field := strings.Split(line, "\t")
		if len(field) < 3 || field[0] == "symbol" || strings.HasPrefix(line, "#") {
			continue
		}
		known := func(s symbol) bool {
			head, _ := strings.CutSuffix(s.text, "*")
			return s.name == field[0] && (s.never != "" || strings.HasPrefix(field[2], head))
		}
		if !slices.ContainsFunc(symbols, known) {
			t.Errorf("%s: %s", field[0], field[2])
		}
	}
}
