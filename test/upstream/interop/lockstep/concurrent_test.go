package main

import (
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

const portsProgram = "../../../lib/ports.py"

// Every field of every message that the clients send is set at some time.
func TestConcurrentFields(t *testing.T) {
	d := &drawer{Rand: rand.New(rand.NewPCG(1, 1)), shared: &keyspace{}}
	d.shared.revision.Store(1000)
	set := map[protoreflect.FullName]bool{}
	note := func(request proto.Message) {
		eachMessage(request.ProtoReflect(), func(m protoreflect.Message) {
			for i := range m.Descriptor().Fields().Len() {
				f := m.Descriptor().Fields().Get(i)
				set[f.FullName()] = set[f.FullName()] || m.Has(f)
			}
		})
	}
	for range 1000 {
		_, request := d.request(mix{})
		note(request)
		note(d.watchRequest(1))
	}
	for name, was := range set {
		if !was {
			t.Errorf("%s is never set", name)
		}
	}
}

func TestConcurrentOddities(t *testing.T) {
	d := &drawer{Rand: rand.New(rand.NewPCG(1, 1)), shared: &keyspace{}}
	seen := map[string]bool{}
	for range 5000 {
		_, request := d.request(mix{})
		eachMessage(request.ProtoReflect(), func(m protoreflect.Message) {
			name := string(m.Descriptor().Name())
			seen[name] = true
			if q, is := m.Interface().(interface{ GetKey() []byte }); is && len(q.GetKey()) == 0 {
				seen["empty "+name] = true
			}
			if q, is := m.Interface().(interface {
				GetKey() []byte
				GetRangeEnd() []byte
			}); is && len(q.GetRangeEnd()) > 1 && string(q.GetRangeEnd()) < string(q.GetKey()) {
				seen["inverted "+name] = true
			}
		})
	}
	for _, name := range []string{"LeaseKeepAliveRequest", "empty PutRequest", "empty RangeRequest",
		"empty DeleteRangeRequest", "empty Compare", "inverted RangeRequest",
		"inverted DeleteRangeRequest", "inverted Compare"} {
		if !seen[name] {
			t.Errorf("no %s is drawn", name)
		}
	}
}

// change alters the first successful call that `fits`.
func change(calls []*record, fits func(*record) bool, alter func(*record)) {
	i := slices.IndexFunc(calls, func(c *record) bool { return c.code == codes.OK && fits(c) })
	alter(calls[i])
}

// A cluster of ours agrees with a member of ours, until something in its record is changed.
func TestConcurrentPlanted(t *testing.T) {
	plants := map[string]func(*round){
		"": func(*round) {},
		"header.revision is": func(r *round) {
			r.marker.response = encode(&pb.PutResponse{Header: &pb.ResponseHeader{Revision: 1}})
		},
		"has no place": func(r *round) {
			change(r.reads, func(c *record) bool { return c.path == rangePath }, func(c *record) {
				m := c.decode(c.outcome).msgs[0].(*pb.RangeResponse)
				m.Count++
				c.response = encode(m)
			})
		},
		"lacks an acknowledged write": func(r *round) {
			r.writes["lost"] = &record{path: putPath, request: &pb.PutRequest{}}
		},
		"the watcher": func(r *round) {
			i := slices.IndexFunc(r.watchers, func(w *watchRecord) bool { return w.current })
			r.watchers[i].events = r.watchers[i].events[1:]
		},
		"the hash of member 0": func(r *round) { r.hashes[0].Hash++ },
	}
	for expected, plant := range plants {
		s := &concurrent{ours: ours(t), peer: ours(t), folder: t.TempDir(), seed: 3, members: 1,
			ports: portsProgram, via: viaGRPC, leastRounds: 1, tamper: plant}
		err := s.play(&counts{of: map[string]int{}})
		if (err == nil) != (expected == "") || err != nil && !strings.Contains(err.Error(), expected) {
			t.Errorf("expected %q, seen %v", expected, err)
		}
	}
}

func TestConcurrentWatcher(t *testing.T) {
	put := func(revision int64) *mvccpb.Event {
		return &mvccpb.Event{Kv: &mvccpb.KeyValue{Key: []byte("k"), ModRevision: revision}}
	}
	batch := func(events ...*mvccpb.Event) *pb.WatchResponse { return &pb.WatchResponse{Events: events} }
	notice := &pb.WatchResponse{Header: &pb.ResponseHeader{Revision: 6}}
	for name, responses := range map[string][]*pb.WatchResponse{
		"right":                    {batch(put(5)), batch(put(6)), notice},
		"a gap":                    {batch(put(6))},
		"a repeat":                 {batch(put(5)), batch(put(5), put(6))},
		"an early notice":          {batch(put(5)), notice},
		"an event too many":        {batch(put(5), put(6), put(7))},
		"a harmless compaction":    {batch(put(5)), {Canceled: true, CompactRevision: 6}},
		"an unknown compaction":    {{Canceled: true, CompactRevision: 9}},
		"an unexplained canceling": {{Canceled: true}},
	} {
		w := &watchRecord{request: &pb.WatchCreateRequest{Key: []byte("k")}, start: 5, through: 4}
		taken := !slices.ContainsFunc(responses, func(m *pb.WatchResponse) bool { return !w.take(m, 8) })
		_, err := w.compare([]*mvccpb.Event{put(4), put(5), put(6)}, 8)
		if (taken && err == nil) != (name == "right") {
			t.Errorf("%s: taken %v, %v", name, taken, err)
		}
	}
}

func TestConcurrentEnough(t *testing.T) {
	for name, changes := range map[string]map[string]int{
		"right":                   {undecided + "Put": 50, undecided + "LeaseLeases": 1},
		"most puts fail":          {undecided + "Put": 200},
		"every deletion fails":    {undecided + "DeleteRange": 10},
		"no read is compared":     {"compared reads": 0},
		"no watcher has an event": {"compared events": 0},
		"no lease expires":        {"expired leases": 0},
	} {
		c := &counts{of: map[string]int{"compared events": 1000, "compared reads": 1000,
			"expired leases": 10, served + "Put": 100}}
		maps.Copy(c.of, changes)
		if err := c.enough(); (err == nil) != (name == "right") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The log is read in several calls, and across the end of a WAL segment of 64 MB.
func TestConcurrentLog(t *testing.T) {
	c := &ourCluster{settings: &concurrent{ours: ours(t), folder: t.TempDir(), members: 1, ports: portsProgram}}
	defer c.stop()
	if err := c.start(t.Context()); err != nil {
		t.Fatal(err)
	}
	const puts = 25
	log := newRaftLog(c.members)
	for call := range 3 {
		var put *pb.PutRequest
		for i := range puts {
			put = &pb.PutRequest{Key: numberedKey(call*puts + i), Value: make([]byte, 1<<20)}
			if _, err := c.direct[0].invoke(t.Context(), putPath, put); err != nil {
				t.Fatal(err)
			}
		}
		if entries, err := log.through(put); err != nil || len(entries) != puts {
			t.Fatalf("%d entries of %d: %v", len(entries), puts, err)
		}
	}
	if segment := filepath.Base(log.readers[0].segment); !strings.HasPrefix(segment, "0000000000000001-") {
		t.Errorf("the last segment is %s", segment)
	}
}
