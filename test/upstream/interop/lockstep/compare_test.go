package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Whatever field of an answer is changed, the comparer says so, unless a rule is about just that field.
func TestEveryFieldCounts(t *testing.T) {
	kv := &mvccpb.KeyValue{Key: []byte("k"), CreateRevision: 2, ModRevision: 3, Version: 4, Value: []byte("v"), Lease: 5}
	header := &pb.ResponseHeader{ClusterId: 1, MemberId: 2, Revision: 3, RaftTerm: 4}
	samples := []proto.Message{
		&pb.RangeResponse{Header: header, Kvs: []*mvccpb.KeyValue{kv}, More: true, Count: 2},
		&pb.PutResponse{Header: header, PrevKv: kv},
		&pb.DeleteRangeResponse{Header: header, Deleted: 1, PrevKvs: []*mvccpb.KeyValue{kv}},
		inTxn(&pb.RangeResponse{Kvs: []*mvccpb.KeyValue{kv}, Count: 1}),
		&pb.WatchResponse{Header: header, WatchId: 1, CompactRevision: 4, CancelReason: "x", Fragment: true,
			Events: []*mvccpb.Event{{Type: mvccpb.Event_DELETE, Kv: kv, PrevKv: kv}}},
		&pb.LeaseGrantResponse{Header: header, ID: 1, TTL: 2, Error: "x"},
		&pb.HashKVResponse{Header: header, Hash: 1, CompactRevision: 2, HashRevision: 3},
		&pb.MemberListResponse{Header: header, Members: []*pb.Member{{ID: 1, Name: "m", PeerURLs: []string{"x"}, ClientURLs: []string{"y"}}}},
	}
	for _, m := range samples {
		changed := 0
		for n := 0; ; n++ {
			other := proto.Clone(m)
			at := n
			if !changeNth(other.ProtoReflect(), &at) {
				break
			}
			changed++
			c := &comparer{tally: newTally(), rules: rules}
			if c.compare(unary("", &pb.RangeRequest{}), said(other), said(m)) == "" {
				t.Errorf("%T: not seen: %v and %v", m, other, m)
			}
		}
		if changed < 3 {
			t.Errorf("%T: only %d fields were changed", m, changed)
		}
	}
}

// changeNth alters the n-th scalar field that is set; false when there are not so many.
func changeNth(m protoreflect.Message, n *int) (done bool) {
	var fields []protoreflect.FieldDescriptor
	m.Range(func(f protoreflect.FieldDescriptor, _ protoreflect.Value) bool {
		fields = append(fields, f)
		return true
	})
	slices.SortFunc(fields, func(a, b protoreflect.FieldDescriptor) int { return int(a.Number() - b.Number()) })
	for _, f := range fields {
		v := m.Get(f)
		switch {
		case f.IsList() && f.Message() != nil:
			for i := range v.List().Len() {
				if changeNth(v.List().Get(i).Message(), n) {
					return true
				}
			}
		case f.IsList() || f.Message() == nil:
			if *n > 0 {
				*n--
				continue
			}
			m.Clear(f)
			return true
		default:
			if changeNth(v.Message(), n) {
				return true
			}
		}
	}
	return false
}

func TestStatusesCount(t *testing.T) {
	sample := func() *answer {
		return &answer{code: codes.NotFound, text: "x", details: []string{"d"}, note: "n", msgs: []proto.Message{&pb.PutResponse{}}}
	}
	changes := map[string]func(*answer){
		"code": func(a *answer) { a.code = codes.Unknown }, "text": func(a *answer) { a.text = "y" },
		"details": func(a *answer) { a.details = nil }, "note": func(a *answer) { a.note = "" },
		"fewer messages": func(a *answer) { a.msgs = nil }, "wrong": func(a *answer) { a.wrong = "w" },
	}
	for name, change := range changes {
		for _, which := range []int{0, 1} {
			pair := []*answer{sample(), sample()}
			change(pair[which])
			c := &comparer{tally: newTally(), rules: rules}
			if c.compare(unary("", &pb.RangeRequest{}), pair[0], pair[1]) == "" {
				t.Errorf("%s of side %d: not seen", name, which)
			}
		}
	}
	c := &comparer{tally: newTally(), rules: rules}
	if left := c.compare(unary("", &pb.RangeRequest{}), sample(), sample()); left != "" {
		t.Error("equal answers differ: " + left)
	}
}

func TestCut(t *testing.T) {
	var ops []*op
	for i := range 100 {
		ops = append(ops, &op{kind: string(rune('a' + i))})
	}
	need := []*op{ops[3], ops[50], ops[99]}
	tries := 0
	fails := func(part []*op) bool {
		tries++
		return !slices.ContainsFunc(need, func(o *op) bool { return !slices.Contains(part, o) })
	}
	if left := cut(ops, fails, func() bool { return true }); !slices.Equal(left, need) {
		t.Errorf("%d are left", len(left))
	}
	if tries > 60 {
		t.Errorf("%d tries", tries)
	}
	if left := cut(ops, fails, func() bool { return false }); len(left) != len(ops) {
		t.Error("cut without a try")
	}
}

func TestEnough(t *testing.T) {
	c := newTally()
	for _, name := range everyKind {
		c.kinds[name] = 5
	}
	for _, name := range everyError() {
		c.errors[name] = 5
	}
	if err := c.enough(5); err != nil {
		t.Error(err)
	}
	c.errors["EmptyKey"] = 4
	if err := c.enough(5); err == nil || !strings.Contains(err.Error(), "EmptyKey (4)") {
		t.Errorf("an error that came too rarely: %v", err)
	}
	c.errors["EmptyKey"], c.kinds["Put"] = 5, 0
	if err := c.enough(1); err == nil || !strings.Contains(err.Error(), "Put (0)") {
		t.Errorf("a kind that never came: %v", err)
	}
}

// ours gives the members' program; the tests below start two of it.
func ours(t *testing.T) string {
	program := filepath.Join(os.Getenv("BIN"), "etcd-server")
	if os.Getenv("BIN") == "" {
		t.Skip("BIN does not name the programs' folder")
	}
	return program
}

// A member beside another of the same kind gives no difference, and each request and each error comes.
func TestTwins(t *testing.T) {
	s := &settings{ours: ours(t), peer: ours(t)}
	total := newTally()
	for seed := range uint64(2) {
		c, err := s.play(generate(1000+seed, 5000), t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		total.add(c)
	}
	for _, name := range everyKind {
		if total.kinds[name] == 0 {
			t.Errorf("no %s", name)
		}
	}
	if more := total.unlisted(); len(more) != 0 {
		t.Errorf("errors that stand in no list: %q", more)
	}
	if total.events == 0 || total.notices == 0 {
		t.Errorf("%d events, %d notices", total.events, total.notices)
	}
}

// One answer that is changed on its way is found where it is. It is sorted by key, since a limit may cut
// other orders among equal values, and those rows are not compared.
func TestPlantedDifference(t *testing.T) {
	s := &settings{ours: ours(t), peer: ours(t)}
	ops := generate(1, 600)
	at := -1
	s.tamper = func(i int, a *answer) {
		c, _ := ops[i].act.(call)
		r, _ := c.req.(*pb.RangeRequest)
		byKey := r != nil && r.SortTarget == pb.RangeRequest_KEY
		if m, is := one[*pb.RangeResponse](a); is && byKey && at < 0 && i > 200 && len(m.Kvs) != 0 {
			at = i
			m.Kvs[0].ModRevision++
		}
	}
	_, err := s.play(ops, t.TempDir())
	d, is := err.(*differs)
	if !is || d.at != at {
		t.Errorf("planted at %d, found: %v", at, err)
	}
}

// A member that does not come back from a restart is told of at that restart.
func TestGoneForGood(t *testing.T) {
	once := filepath.Join(t.TempDir(), "once")
	if err := os.WriteFile(once, []byte("#!/bin/sh\nmkdir \"$0.begun\" && exec '"+ours(t)+"' \"$@\"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	status := &op{kind: "Status", act: call{"/etcdserverpb.Maintenance/Status", &pb.StatusRequest{}}}
	ops := []*op{status, {kind: "restart", act: restart{syscall.SIGKILL, largeQuota}}, status}
	_, err := (&settings{ours: once, peer: ours(t)}).play(ops, t.TempDir())
	d, is := err.(*differs)
	if !is || d.at != 1 {
		t.Errorf("found: %v", err)
	}
}
