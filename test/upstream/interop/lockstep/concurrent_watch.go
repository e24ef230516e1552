package main

// The watchers of the concurrent form. Each must get exactly those of upstream's events that it
// asked for, from its start up to the last revision that it was told of.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"
)

const promptWatchers, slowWatchers = 2, 2

type watchRecord struct {
	request *pb.WatchCreateRequest
	member  int
	current bool // it starts at the newest revision and gets so little that it never falls behind

	start, through int64 // it has all events of these revisions
	events         []*mvccpb.Event
	compacted      []int64 // by event: the highest compaction that had been requested at its arrival
	endedAt        int64   // the compacted revision that ended it, or 0
}

func (w *watchRecord) String() string {
	return fmt.Sprintf("the watcher {%s} at member %d, from revision %d to %d", show(w.request), w.member, w.start, w.through)
}

func (r *round) spawnWatchers(ctx context.Context, group *sync.WaitGroup) {
	for i := range r.cluster.members {
		hot := &pb.WatchCreateRequest{Key: numberedKey(0), RangeEnd: numberedKey(hotKeys), PrevKv: true}
		r.spawn(group, func() error { return r.watch(ctx, &watchRecord{request: hot, member: i, current: true}, false, 0) })
	}
	for i := range promptWatchers + slowWatchers {
		r.spawn(group, func() (err error) {
			for d := r.drawer(2000 + i); err == nil && !r.isOver(ctx); {
				w := &watchRecord{request: d.watchRequest(r.before + 1), member: d.IntN(len(r.cluster.members))}
				err = r.watch(ctx, w, i < slowWatchers, d.IntN(2)*d.scale(300))
			}
			return err
		})
	}
}

// watch runs a watcher on a connection of its own, for `limit` responses or, if that is 0, until
// it has all events of the round.
func (r *round) watch(ctx context.Context, w *watchRecord, slow bool, limit int) error {
	l, err := r.cluster.connect(w.member, slow)
	if err != nil {
		return err
	}
	defer l.close()
	ctx, cancel := context.WithTimeout(ctx, 2*callLimit)
	defer cancel()
	stream, err := pb.NewWatchClient(l.conn).Watch(r.cluster.as(ctx, ann))
	if err == nil {
		create := &pb.WatchRequest_CreateRequest{CreateRequest: l.outward(w.request).(*pb.WatchCreateRequest)}
		_ = stream.Send(&pb.WatchRequest{RequestUnion: create}) // Recv reports the error
		go r.requestProgress(ctx, stream)
		err = r.receive(w, l, stream, limit)
	}
	r.mutex.Lock()
	r.watchers = append(r.watchers, w)
	r.mutex.Unlock()
	var wrong wrongResponse
	if err != nil && (errors.As(err, &wrong) || !r.isUndecided(err)) {
		return fmt.Errorf("%v: %w", w, err)
	}
	if err == nil {
		r.tally(served, l.kind("Watch"))
		return nil
	}
	if w.start != 0 { // one that was not created is repeated at once, far more often than one is served
		r.tally(undecided, l.kind("Watch"))
	}
	r.recover(ctx, ann, err)
	return nil
}

func (r *round) requestProgress(ctx context.Context, stream pb.Watch_WatchClient) {
	request := &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}
	for ctx.Err() == nil {
		time.Sleep(100 * time.Millisecond)
		if stream.Send(&pb.WatchRequest{RequestUnion: request}) != nil {
			return
		}
	}
}

type wrongResponse struct{ error }

func (r *round) receive(w *watchRecord, l *link, stream pb.Watch_WatchClient, limit int) error {
	for n := 0; w.endedAt == 0 && (limit == 0 || n < limit); n++ {
		if final := r.final.Load(); final != 0 && w.through >= final {
			break
		}
		m, err := stream.Recv()
		if err != nil {
			return err
		}
		if strings.Contains(m.CancelReason, rpctypes.ErrorDesc(rpctypes.ErrGRPCInvalidAuthToken)) {
			return rpctypes.ErrGRPCInvalidAuthToken
		}
		l.inward(m)
		r.recorded.Add(int64(proto.Size(m)))
		if !w.take(m, r.shared.compacted.Load()) {
			return wrongResponse{fmt.Errorf("unexpected response {%s}", show(m))}
		}
	}
	return nil
}

// take returns false for a response that cannot come at this point.
func (w *watchRecord) take(m *pb.WatchResponse, compacted int64) bool {
	switch {
	case m.Canceled:
		w.endedAt = m.CompactRevision
		return w.endedAt > w.through+1 && w.endedAt <= compacted
	case m.Created:
		if w.start = w.request.StartRevision; w.start == 0 {
			w.start = m.Header.Revision + 1
		}
		w.through = w.start - 1
		return m.WatchId == w.request.WatchId
	case len(m.Events) == 0:
		w.through = max(w.through, m.Header.Revision)
		return true
	}
	fresh := m.Events[0].Kv.ModRevision > w.through
	for _, e := range m.Events {
		w.events, w.compacted = append(w.events, e), append(w.compacted, compacted)
	}
	if w.through = m.Events[len(m.Events)-1].Kv.ModRevision; m.Fragment {
		w.through--
	}
	return fresh && m.WatchId == w.request.WatchId && (w.request.Fragment || !m.Fragment)
}

func (w *watchRecord) wants(e *mvccpb.Event) bool {
	q, key := w.request, e.Kv.Key
	filter := pb.WatchCreateRequest_NOPUT
	if e.Type == mvccpb.Event_DELETE {
		filter = pb.WatchCreateRequest_NODELETE
	}
	if e.Kv.ModRevision < w.start || slices.Contains(q.Filters, filter) {
		return false
	}
	if len(q.RangeEnd) == 0 {
		return bytes.Equal(key, q.Key)
	}
	return bytes.Compare(key, q.Key) >= 0 && (bytes.Equal(q.RangeEnd, []byte{0}) || bytes.Compare(key, q.RangeEnd) < 0)
}

// compare returns how many events agree with `all`, which has upstream's up to revision `final`.
func (w *watchRecord) compare(all []*mvccpb.Event, final int64) (int, error) {
	n, through := 0, min(w.through, final)
	for _, e := range all {
		if e.Kv.ModRevision > through || !w.wants(e) {
			continue
		}
		if n == len(w.events) {
			return n, fmt.Errorf("it lacks the event {%s}", show(e))
		}
		// Upstream reads the previous value when it sends the event, so a compaction can take it.
		if !w.request.PrevKv || w.events[n].PrevKv == nil && w.compacted[n] >= e.Kv.ModRevision {
			e = &mvccpb.Event{Type: e.Type, Kv: e.Kv}
		}
		if difference := firstDifference(w.events[n].ProtoReflect(), e.ProtoReflect()); difference != "" {
			return n, fmt.Errorf("event %d, of revision %d: %s", n, e.Kv.ModRevision, difference)
		}
		n++
	}
	if n < len(w.events) && w.events[n].Kv.ModRevision <= through {
		return n, fmt.Errorf("upstream lacks the event {%s}", show(w.events[n]))
	}
	return n, nil
}

func (o *oracle) compareWatchers(r *round) error {
	for _, w := range r.watchers {
		if w.start != 0 && w.start <= r.before {
			return fmt.Errorf("%v began before revision %d, which every member had", w, r.before)
		}
		n, err := w.compare(o.events, r.final.Load())
		if err != nil {
			return fmt.Errorf("%v: %w", w, err)
		}
		o.seen.add("compared events", n)
		if w.endedAt == 0 {
			continue
		}
		// A snapshot skips history, and a proxy's watchers share the pace of its one stream.
		if w.current && !r.installed[w.member] && r.cluster.proxy == nil {
			return fmt.Errorf("%v was up to date, but the compaction at %d ended it", w, w.endedAt)
		}
		o.seen.add("watchers that a compaction ended", 1)
	}
	return nil
}
