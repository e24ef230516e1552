package main

import (
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

func events(id, header int64, revisions ...int64) *pb.WatchResponse {
	m := &pb.WatchResponse{Header: &pb.ResponseHeader{Revision: header}, WatchId: id}
	for _, r := range revisions {
		m.Events = append(m.Events, &mvccpb.Event{Kv: &mvccpb.KeyValue{Key: []byte("k"), ModRevision: r}})
	}
	return m
}

func part(m *pb.WatchResponse) *pb.WatchResponse { m.Fragment = true; return m }

func created(id int64) *pb.WatchResponse { return &pb.WatchResponse{WatchId: id, Created: true} }

func canceled(id int64) *pb.WatchResponse { return &pb.WatchResponse{WatchId: id, Canceled: true} }

// What no member may send is found when it comes.
func TestWatchResponses(t *testing.T) {
	for _, c := range []struct {
		about, wrong string
		got          []*pb.WatchResponse
	}{
		{"in order", "", []*pb.WatchResponse{created(1), events(1, 5, 4, 5), events(1, 7, 7)}},
		{"two of one revision", "", []*pb.WatchResponse{created(1), events(1, 5, 5, 5)}},
		{"twice", "revision 5 after 5", []*pb.WatchResponse{created(1), events(1, 5, 5), events(1, 5, 5)}},
		{"back", "revision 4 after 5", []*pb.WatchResponse{created(1), events(1, 5, 5), events(1, 6, 4)}},
		{"mixed up", "revision 4 in a response of 5", []*pb.WatchResponse{created(1), events(1, 5, 5, 4)}},
		{"ahead of its header", "revision 6 in a response of 5", []*pb.WatchResponse{created(1), events(1, 5, 6)}},
		{"before created", "not there", []*pb.WatchResponse{events(1, 5, 5)}},
		{"after cancelled", "not there", []*pb.WatchResponse{created(1), canceled(1), events(1, 5, 5)}},
		{"of an ID that is used again", "", []*pb.WatchResponse{created(1), events(1, 5, 5), canceled(1), created(1), events(1, 5, 5)}},
		{"in fragments", "a fragment of", []*pb.WatchResponse{created(1), part(events(1, 5, 5)), events(1, 5, 5)}},
		{"progress", "", []*pb.WatchResponse{created(1), events(1, 5, 5), events(-1, 6), events(1, 7, 7)}},
		{"after what progress promised", "after progress 6", []*pb.WatchResponse{created(1), events(-1, 6), events(1, 6, 6)}},
		{"progress without a revision", "strange", []*pb.WatchResponse{created(1), events(-1, 0)}},
		{"a notice without a revision", "strange", []*pb.WatchResponse{created(1), events(1, 0)}},
	} {
		w := &watchStream{seen: new(watchCounts)}
		for _, m := range c.got {
			w.take(m)
		}
		seen := strings.Join(w.wrong, "; ")
		if c.wrong == "" && seen != "" || !strings.Contains(seen, c.wrong) {
			t.Errorf("%s: expected %q, seen %q", c.about, c.wrong, seen)
		}
	}
}

// Fragments belong together, for a watcher that asked for them.
func TestFragments(t *testing.T) {
	w := &watchStream{seen: new(watchCounts)}
	w.take(created(1))
	w.watchers[0].fragmented = true
	w.take(part(events(1, 5, 5)))
	w.take(events(1, 5, 5, 5))
	if len(w.wrong) != 0 || len(w.watchers[0].got.Events) != 3 {
		t.Errorf("%q, %d events", w.wrong, len(w.watchers[0].got.Events))
	}
	w.take(part(events(1, 6, 6)))
	w.take(events(-1, 6))
	if !strings.Contains(strings.Join(w.wrong, ""), "between two fragments") {
		t.Errorf("progress between fragments: %q", w.wrong)
	}
}
