package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// How events are shared out among responses is a matter of time, so they are gathered watcher by watcher, and compared
// when the stream ends. What must hold for each response on its own is looked at when it arrives.

const (
	watchLimit   = 20 * time.Second
	refusedID    = -1
	fragmentSize = 1572864 + 512*1024 // a response in fragments is cut where it reaches this
)

// watcher is all that came for one watcher, as one response: its events, and how it ended.
type watcher struct {
	id, start  int64
	got        *pb.WatchResponse
	last       int64 // revision of its newest event
	open       bool  // the last response was a fragment with more to come
	fragmented bool
	live       bool // neither cancelled nor answered as cancelled
}

// watchCounts is what differs from run to run, and is only counted.
type watchCounts struct {
	notices   int64 // progress notices
	fragments int64 // responses with more to come
}

// watchStream is one Watch call; its responses are read all the time, so that no watcher is ever slow.
type watchStream struct {
	slot     int
	stream   pb.Watch_WatchClient
	cancel   context.CancelFunc
	got      chan *pb.WatchResponse
	err      error // set before got is closed
	watchers []*watcher
	wrong    []string
	created  []*pb.WatchResponse
	progress int64 // newest revision of an answered progress request
	seen     *watchCounts
}

func (s *side) watchStream(slot int) (*watchStream, error) {
	if w := s.streams[slot]; w != nil {
		return w, nil
	}
	ctx, cancel := context.WithCancel(s.ctx)
	stream, err := pb.NewWatchClient(s.conn).Watch(ctx)
	if err != nil {
		cancel()
		return nil, err
	}
	w := &watchStream{slot: slot, stream: stream, cancel: cancel, got: make(chan *pb.WatchResponse, 1<<16), seen: &s.seen}
	s.streams[slot] = w
	go func() {
		defer close(w.got)
		for {
			m, err := stream.Recv()
			if err != nil {
				w.err = err
				return
			}
			w.got <- m
		}
	}()
	return w, nil
}

func (w *watchStream) complain(format string, arguments ...any) {
	w.wrong = append(w.wrong, fmt.Sprintf("stream %d: ", w.slot)+fmt.Sprintf(format, arguments...))
}

func (w *watchStream) find(id int64) *watcher {
	for _, x := range slices.Backward(w.watchers) {
		if x.id == id {
			return x
		}
	}
	return nil
}

// take files one response.
func (w *watchStream) take(m *pb.WatchResponse) {
	if m.Created {
		w.created = append(w.created, m)
		if m.WatchId != refusedID || !m.Canceled {
			w.watchers = append(w.watchers, &watcher{id: m.WatchId, live: true, got: &pb.WatchResponse{WatchId: m.WatchId}})
		}
		return
	}
	if m.WatchId == refusedID && len(m.Events) == 0 && !m.Canceled {
		w.progress = max(w.progress, m.Header.GetRevision())
		w.checkNotice(m)
		return
	}
	x := w.find(m.WatchId)
	if x == nil || !x.live && !m.Canceled {
		w.complain("a response for a watcher that is not there: %s", show(m))
		return
	}
	if m.Canceled {
		x.live = false
		x.got.Canceled = true
		x.got.CompactRevision = max(x.got.CompactRevision, m.CompactRevision)
		x.got.CancelReason += m.CancelReason
		return
	}
	if len(m.Events) == 0 {
		w.checkNotice(m)
		w.seen.notices++
		return
	}
	w.checkEvents(x, m)
	if m.Fragment {
		w.seen.fragments++
	}
	x.got.Events = append(x.got.Events, m.Events...)
	x.last, x.open = m.Events[len(m.Events)-1].Kv.ModRevision, m.Fragment
}

// checkNotice: what a progress answer promises must have come before it.
func (w *watchStream) checkNotice(m *pb.WatchResponse) {
	for _, x := range w.watchers {
		if x.live && x.open {
			w.complain("progress between two fragments")
		}
	}
	if m.Header.GetRevision() <= 0 || m.Fragment || m.CompactRevision != 0 {
		w.complain("a strange progress answer: %s", show(m))
	}
}

func (w *watchStream) checkEvents(x *watcher, m *pb.WatchResponse) {
	first := m.Events[0].Kv.ModRevision
	if first < x.last || first == x.last && !x.open {
		w.complain("watcher %d: revision %d after %d", x.id, first, x.last)
	}
	if w.progress >= first && !x.open && x.start == 0 {
		w.complain("watcher %d: revision %d after progress %d", x.id, first, w.progress)
	}
	if m.Fragment && (!x.fragmented || proto.Size(m) > fragmentSize && len(m.Events) > 1) {
		w.complain("watcher %d: a fragment of %d bytes", x.id, proto.Size(m))
	}
	for i, e := range m.Events {
		if e.Kv.ModRevision > m.Header.GetRevision() || i > 0 && e.Kv.ModRevision < m.Events[i-1].Kv.ModRevision {
			w.complain("watcher %d: revision %d in a response of %d", x.id, e.Kv.ModRevision, m.Header.GetRevision())
		}
	}
}

// until takes responses until `done`; an error when the stream ends or the time is up.
func (w *watchStream) until(done func() bool, limit time.Duration) error {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	for !done() {
		select {
		case m, ok := <-w.got:
			if !ok {
				return w.err
			}
			w.take(m)
		case <-timer.C:
			return fmt.Errorf("stream %d: no answer within %v", w.slot, limit)
		}
	}
	return nil
}

// answers tells whether a progress request would be answered in the end.
func (w *watchStream) answers(revision int64) bool {
	live := func(x *watcher) bool { return x.live }
	future := func(x *watcher) bool { return x.live && x.start > revision }
	return slices.ContainsFunc(w.watchers, live) && !slices.ContainsFunc(w.watchers, future)
}

// catchUp waits until every watcher has all up to revision. Upstream forgets a progress request that comes too early,
// so it is asked again and again; one for a stream without watchers, or with one that waits for the future, is never
// answered there.
func (w *watchStream) catchUp(revision int64) error {
	if !w.answers(revision) {
		return nil
	}
	end := time.Now().Add(watchLimit)
	for wait := time.Millisecond; w.progress < revision; wait = min(2*wait, 50*time.Millisecond) {
		if time.Now().After(end) {
			return fmt.Errorf("stream %d: no progress up to %d within %v", w.slot, revision, watchLimit)
		}
		ask := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}
		if err := w.stream.Send(ask); err != nil {
			return err
		}
		_ = w.until(func() bool { return w.progress >= revision }, wait)
	}
	return nil
}

func (s *side) slots() []int {
	var out []int
	for slot := range s.streams {
		out = append(out, slot)
	}
	slices.Sort(out)
	return out
}

// caughtUp waits for all streams; it gives what went wrong.
func (s *side) caughtUp() string {
	var wrong []string
	for _, slot := range s.slots() {
		w := s.streams[slot]
		if err := w.catchUp(s.revision); err != nil {
			wrong = append(wrong, err.Error())
		}
		wrong, w.wrong = append(wrong, w.wrong...), nil
	}
	return strings.Join(wrong, "; ")
}

// endStreams gives all that all watchers got, and closes their streams.
func (s *side) endStreams() *answer {
	a := &answer{wrong: s.caughtUp()}
	for _, slot := range s.slots() {
		w := s.streams[slot]
		for _, x := range w.watchers {
			a.msgs = append(a.msgs, x.got)
		}
		w.cancel()
		for range w.got {
		}
		delete(s.streams, slot)
	}
	return a
}

// ---- requests ---------------------------------------------------------------------------------

// watchCreate makes a watcher on a stream. One that starts below the compacted revision is waited for until it is
// cancelled, and then cancelled by the client too, since until then upstream does not tell the stream's progress.
type watchCreate struct {
	slot int
	req  *pb.WatchCreateRequest
}

func (c watchCreate) String() string {
	return fmt.Sprintf("WatchCreate{stream %d, %s}", c.slot, show(c.req))
}

// mayPutAndDelete tells whether a nested txn has deleted keys after a put. A compaction at that revision removes the put of
// such a key. Upstream's watch from there misses it, and ours is cancelled (doc/reference/differences.md).
func mayPutAndDelete(r *pb.TxnResponse) bool {
	put := false
	var deletes func(r *pb.TxnResponse, nested bool) bool
	deletes = func(r *pb.TxnResponse, nested bool) bool {
		return slices.ContainsFunc(r.GetResponses(), func(o *pb.ResponseOp) bool {
			put = put || nested && o.GetResponsePut() != nil
			return put && nested && o.GetResponseDeleteRange().GetDeleted() > 0 || deletes(o.GetResponseTxn(), true)
		})
	}
	return deletes(r, false)
}

func (c watchCreate) run(s *side) *answer {
	a := &answer{}
	w, err := s.watchStream(c.slot)
	if err != nil {
		return a.fail(err)
	}
	req := s.resolve(c.req).(*pb.WatchCreateRequest)
	if _, twice := s.twice.Load(req.StartRevision); twice && req.StartRevision == s.compacted {
		req.StartRevision++
	}
	before := len(w.created)
	err = w.stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: req}})
	if err == nil {
		err = w.until(func() bool { return len(w.created) > before }, watchLimit)
	}
	if err != nil {
		return a.fail(err)
	}
	m := w.created[before]
	a.msgs = []proto.Message{m}
	if m.Canceled {
		return a
	}
	x := w.find(m.WatchId)
	x.start, x.fragmented = req.StartRevision, req.Fragment
	if req.StartRevision > 0 && req.StartRevision < s.compacted {
		if err := w.until(func() bool { return !x.live }, watchLimit); err != nil {
			a.wrong = err.Error()
			return a
		}
		a.msgs = append(a.msgs, proto.Clone(x.got))
		a.note, a.wrong = w.end(x)
	}
	return a
}

// end cancels a watcher and waits for the answer.
func (w *watchStream) end(x *watcher) (note, wrong string) {
	x.live, x.got.Canceled = true, false
	ask := &pb.WatchCancelRequest{WatchId: x.id}
	err := w.stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: ask}})
	if err == nil {
		err = w.until(func() bool { return !x.live }, watchLimit)
	}
	if err != nil {
		return "", err.Error()
	}
	return "cancelled", ""
}

// watchCancel cancels a watcher that may not be there.
type watchCancel struct {
	slot int
	id   int64
}

func (c watchCancel) String() string {
	return fmt.Sprintf("WatchCancel{stream %d, watcher %d}", c.slot, c.id)
}

func (c watchCancel) run(s *side) *answer {
	a := &answer{note: "no such watcher"}
	w, err := s.watchStream(c.slot)
	if err != nil {
		return a.fail(err)
	}
	if err := w.catchUp(s.revision); err != nil {
		a.wrong = err.Error()
		return a
	}
	if x := w.find(c.id); x != nil && x.live {
		a.note, a.wrong = w.end(x)
		return a
	}
	ask := &pb.WatchCancelRequest{WatchId: c.id}
	if err := w.stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: ask}}); err != nil {
		return a.fail(err)
	}
	return a
}

// watchProgress asks a stream for its progress; the answer is the store's revision once all events are there.
type watchProgress struct{ slot int }

func (p watchProgress) String() string { return fmt.Sprintf("WatchProgress{stream %d}", p.slot) }

func (p watchProgress) run(s *side) *answer {
	a := &answer{}
	w, err := s.watchStream(p.slot)
	if err != nil {
		return a.fail(err)
	}
	if err := w.catchUp(s.revision); err != nil {
		a.wrong = err.Error()
	}
	if w.answers(s.revision) {
		a.note = fmt.Sprintf("progress %d", w.progress)
	}
	return a
}

// watchOther sends a request that says nothing, which is passed over.
type watchOther struct{ slot int }

func (o watchOther) String() string { return fmt.Sprintf("WatchRequest{stream %d, empty}", o.slot) }

func (o watchOther) run(s *side) *answer {
	a := &answer{}
	w, err := s.watchStream(o.slot)
	if err == nil {
		err = w.stream.Send(&pb.WatchRequest{})
	}
	if err != nil {
		return a.fail(err)
	}
	return a
}
