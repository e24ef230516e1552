// Watches against a plain model: writers put, delete and compact at random, watchers come and go with every option, some of them
// slowly, and each event must be the very next one that the model has for that watcher: no gap, no repeat, no other order.
//
// The model is the list of all events in the order of their revisions, made of what the writers were answered. Nobody else may
// write. A write whose revision is not accounted for yet holds up the check of later ones, never the writers. The same
// holds for upstream's server. $EVENTS tells how many (100,000), $SEED the numbers drawn, $PLANT what is to go wrong between
// stream and check: gap, repeat or reorder.
package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand"
	"os"
	"sort"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	modelKeys       = 200
	modelWriters    = 24
	modelStreams    = 16
	slowStreams     = 6
	modelWatchers   = 6
	compactEvery    = 4000 // writes
	compactBehind   = 3000 // revisions, at most
	modelRestarts   = 3
	modelPlaceOfKey = "model/"
)

// --- the model -------------------------------------------------------------------------------------

type happening struct {
	rev, create, version int64
	key, value           string
	deletion             bool
	before               *happening // the pair that it replaces or removes
}

// A step of a write: a put, or the deletion of [key, end).
type step struct {
	key, end, value string
	put             bool
}

type model struct {
	mu        sync.Mutex
	cond      *sync.Cond
	log       []*happening
	pending   map[int64][]step
	begin     int64 // the last revision before
	frontier  int64 // all revisions up to here are in the log
	held      map[string]*happening
	compacted atomic.Int64
	failed    error
	written   atomic.Int64
	count     struct{ events, overtaken, progress, fragments, again, past, restarts atomic.Int64 }
}

func newModel(revision int64) *model {
	m := &model{pending: map[int64][]step{}, held: map[string]*happening{}, begin: revision, frontier: revision}
	m.cond = sync.NewCond(&m.mu)
	return m
}

func (m *model) fail(err error) {
	m.mu.Lock()
	if m.failed == nil {
		m.failed = err
	}
	m.cond.Broadcast()
	m.mu.Unlock()
}

func (m *model) broken() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.failed
}

func (m *model) add(h *happening) {
	before := m.held[h.key]
	h.before = before
	switch {
	case h.deletion:
		delete(m.held, h.key)
	case before == nil:
		h.create, h.version = h.rev, 1
		m.held[h.key] = h
	default:
		h.create, h.version = before.create, before.version+1
		m.held[h.key] = h
	}
	m.log = append(m.log, h)
}

func (m *model) apply(rev int64, steps []step) {
	for _, s := range steps {
		if s.put {
			m.add(&happening{rev: rev, key: s.key, value: s.value})
			continue
		}
		var gone []string
		for key := range m.held {
			if key >= s.key && key < s.end {
				gone = append(gone, key)
			}
		}
		sort.Strings(gone)
		for _, key := range gone {
			m.add(&happening{rev: rev, key: key, deletion: true})
		}
	}
}

// record tells what the write of a revision did.
func (m *model) record(rev int64, steps []step) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pending[rev] = steps
	for {
		next, known := m.pending[m.frontier+1]
		if !known {
			break
		}
		delete(m.pending, m.frontier+1)
		m.apply(m.frontier+1, next)
		m.frontier++
	}
	m.written.Store(int64(len(m.log)))
	m.cond.Broadcast()
}

// upTo gives the log once it holds all of a revision.
func (m *model) upTo(rev int64) ([]*happening, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for m.frontier < rev && m.failed == nil {
		m.cond.Wait()
	}
	return m.log, m.failed
}

// --- writers ---------------------------------------------------------------------------------------

func modelKey(i int) string { return fmt.Sprintf("%s%03d", modelPlaceOfKey, i) }

func randomSteps(r *rand.Rand, serial int64) []step {
	at := r.Intn(modelKeys)
	value := func() string {
		length := r.Intn(200)
		if r.Intn(60) == 0 { // so that a history is longer than a message without fragments would be
			length = 12000
		}
		return fmt.Sprintf("%d.%d.%s", serial, at, strings.Repeat("v", length))
	}
	switch what := r.Intn(100); {
	case what < 60:
		return []step{{key: modelKey(at), value: value(), put: true}}
	case what < 70:
		return []step{{key: modelKey(at), end: modelKey(at) + "\x00"}}
	case what < 74:
		return []step{{key: modelKey(at), end: modelKey(at + 1 + r.Intn(20))}}
	default:
		var steps []step
		for n := 2 + r.Intn(6); n > 0 && at < modelKeys; n, at = n-1, at+1+r.Intn(4) {
			if r.Intn(4) == 0 {
				steps = append(steps, step{key: modelKey(at), end: modelKey(at) + "\x00"})
			} else {
				steps = append(steps, step{key: modelKey(at), value: value(), put: true})
			}
		}
		r.Shuffle(len(steps), func(i, k int) { steps[i], steps[k] = steps[k], steps[i] })
		return steps
	}
}

// write gives the revision, and whether anything was changed.
func write(ctx context.Context, c *clientv3.Client, steps []step) (int64, bool, error) {
	ops := make([]clientv3.Op, len(steps))
	for i, s := range steps {
		if s.put {
			ops[i] = clientv3.OpPut(s.key, s.value)
		} else {
			ops[i] = clientv3.OpDelete(s.key, clientv3.WithRange(s.end))
		}
	}
	done, err := c.Txn(ctx).Then(ops...).Commit()
	if err != nil {
		return 0, false, err
	}
	changed := false
	for i, s := range steps {
		changed = changed || s.put || done.Responses[i].GetResponseDeleteRange().Deleted > 0
	}
	return done.Header.Revision, changed, nil
}

// writeAll writes until the model has `until` events.
func (m *model) writeAll(ctx context.Context, c *clientv3.Client, seed int64, until int64) {
	var group sync.WaitGroup
	for w := int64(0); w < modelWriters; w++ {
		w := w
		group.Add(1)
		go func() {
			defer group.Done()
			r := rand.New(rand.NewSource(seed*1000 + until + w))
			for m.written.Load() < until && m.broken() == nil {
				steps := randomSteps(r, r.Int63())
				rev, changed, err := write(ctx, c, steps)
				if err != nil {
					m.fail(fmt.Errorf("a write: %w", err))
					return
				}
				if changed {
					m.record(rev, steps)
				}
				if at := rev - r.Int63n(compactBehind); at > m.begin && r.Intn(compactEvery) == 0 {
					m.compact(ctx, c, at)
				}
			}
		}()
	}
	group.Wait()
}

func (m *model) compact(ctx context.Context, c *clientv3.Client, rev int64) {
	for {
		now := m.compacted.Load()
		if rev <= now {
			return
		}
		if m.compacted.CompareAndSwap(now, rev) { // before it is asked: from here on it may be so
			break
		}
	}
	if _, err := c.Compact(ctx, rev); err != nil && !strings.Contains(err.Error(), "has been compacted") {
		m.fail(fmt.Errorf("a compaction at %d: %w", rev, err))
	}
}

// --- one watcher -----------------------------------------------------------------------------------

type watcher struct {
	m                              *model
	id                             int64
	from, end                      string
	noPut, noDelete, prev, fragile bool
	next                           int64 // all of its events below have come
	at                             int   // where in the log to look on
	begun                          int   // the same, before the response that is being received
	created, overtaken             bool
}

func (m *model) newWatcher(r *rand.Rand, id, next int64) *watcher {
	w := &watcher{m: m, id: id, from: modelKey(r.Intn(modelKeys)), next: next}
	switch r.Intn(4) {
	case 0:
		w.end = w.from + "\x00"
	case 1:
		w.end = modelKey(modelKeys)
		w.from = modelPlaceOfKey
	default:
		w.end = w.from + "\xff"
		w.from = w.from[:len(w.from)-1]
	}
	w.noPut, w.noDelete, w.prev, w.fragile = r.Intn(8) == 0, r.Intn(8) == 0, r.Intn(3) == 0, r.Intn(3) == 0
	return w
}

func (w *watcher) ask(progress bool) *pb.WatchCreateRequest {
	q := &pb.WatchCreateRequest{Key: []byte(w.from), RangeEnd: []byte(w.end), StartRevision: w.next, WatchId: w.id, PrevKv: w.prev,
		Fragment: w.fragile, ProgressNotify: progress}
	if w.end == w.from+"\x00" {
		q.RangeEnd = nil
	}
	if w.noPut {
		q.Filters = append(q.Filters, pb.WatchCreateRequest_NOPUT)
	}
	if w.noDelete {
		q.Filters = append(q.Filters, pb.WatchCreateRequest_NODELETE)
	}
	return q
}

// expected gives the next event for it in the log, or nil.
func (w *watcher) expected(log []*happening) *happening {
	for ; w.at < len(log); w.at++ {
		h := log[w.at]
		if h.rev >= w.next && h.key >= w.from && h.key < w.end && !(h.deletion && w.noDelete) && !(!h.deletion && w.noPut) {
			return h
		}
	}
	return nil
}

func samePair(kv *mvccpb.KeyValue, h *happening) bool {
	return string(kv.Key) == h.key && string(kv.Value) == h.value && kv.ModRevision == h.rev && kv.CreateRevision == h.create &&
		kv.Version == h.version && kv.Lease == 0
}

func (w *watcher) check(e *mvccpb.Event) error {
	log, err := w.m.upTo(e.Kv.ModRevision)
	if err != nil {
		return err
	}
	h := w.expected(log)
	if h == nil || !samePair(e.Kv, h) || (e.Type == clientv3.EventTypeDelete) != h.deletion {
		return fmt.Errorf("watcher %+v: expected %+v, seen %v", w, h, e)
	}
	switch {
	case !w.prev && e.PrevKv != nil, h.before == nil && e.PrevKv != nil:
		return fmt.Errorf("a previous pair that is none: %v", e)
	case w.prev && h.before != nil && e.PrevKv == nil && h.rev > w.m.compacted.Load():
		return fmt.Errorf("expected the previous pair %+v, seen %v", h.before, e)
	case e.PrevKv != nil && !samePair(e.PrevKv, h.before):
		return fmt.Errorf("expected the previous pair %+v, seen %v", h.before, e)
	}
	w.at++
	w.m.count.events.Add(1)
	return nil
}

// has says that nothing up to a revision may be missing.
func (w *watcher) has(rev int64) error {
	log, err := w.m.upTo(rev)
	if err != nil {
		return err
	}
	if h := w.expected(log); h != nil && h.rev <= rev {
		return fmt.Errorf("watcher %+v: %+v has not come, though all up to %d should have", w, h, rev)
	}
	return nil
}

func (w *watcher) take(r *pb.WatchResponse) error {
	if len(r.Events) == 0 {
		return w.has(r.Header.Revision) // a notice of progress
	}
	last := r.Events[len(r.Events)-1].Kv.ModRevision
	for _, e := range r.Events {
		if err := w.check(e); err != nil {
			return err
		}
	}
	if r.Header.Revision < last {
		return fmt.Errorf("header %d with events up to %d", r.Header.Revision, last)
	}
	if r.Fragment {
		w.m.count.fragments.Add(1)
		if !w.fragile {
			return errors.New("a fragment that nobody asked for")
		}
		return nil
	}
	if err := w.has(last); err != nil { // a revision is never in two responses
		return err
	}
	w.next, w.begun = last+1, w.at
	return nil
}

// --- a stream of watchers --------------------------------------------------------------------------

type modelStream struct {
	m        *model
	r        *rand.Rand
	slow     bool
	ctx      context.Context
	client   *clientv3.Client
	in       chan *pb.WatchResponse
	wire     pb.Watch_WatchClient
	watchers map[int64]*watcher
	leaving  map[int64]*watcher // cancelled, not yet answered
	nextID   int64
	final    atomic.Int64 // nothing is written behind this revision
	plant    string
}

func (s *modelStream) open(ctx context.Context) (chan error, error) {
	wire, err := pb.NewWatchClient(s.client.ActiveConnection()).Watch(ctx)
	if err != nil {
		return nil, err
	}
	ended := make(chan error, 1)
	s.wire, s.in = wire, make(chan *pb.WatchResponse) // unbuffered: who is slow is not read from
	go func(in chan *pb.WatchResponse) {
		for {
			r, err := wire.Recv()
			if err != nil {
				ended <- err
				return
			}
			select {
			case in <- r:
			case <-ctx.Done():
				return
			}
		}
	}(s.in)
	return ended, nil
}

func (s *modelStream) create(w *watcher) error {
	s.watchers[w.id] = w
	return s.wire.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: w.ask(s.r.Intn(4) == 0)}})
}

func (s *modelStream) createRandom() error {
	s.nextID++
	w := s.m.newWatcher(s.r, s.nextID, 0)
	s.m.mu.Lock()
	now := s.m.frontier
	s.m.mu.Unlock()
	switch s.r.Intn(4) {
	case 0: // from now on
	case 1:
		w.next = now + s.r.Int63n(50)
	default:
		s.m.count.past.Add(1)
		w.next = max(s.m.begin+1, now-s.r.Int63n(compactBehind+500))
	}
	return s.create(w)
}

func (s *modelStream) cancelRandom() error {
	for _, w := range s.watchers {
		if w.created {
			return s.cancel(w)
		}
	}
	return nil
}

func (s *modelStream) cancel(w *watcher) error {
	s.leaving[w.id] = w
	delete(s.watchers, w.id)
	return s.wire.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: w.id}}})
}

func (s *modelStream) askProgress() error {
	return s.wire.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}})
}

// again makes the same watcher from the next revision on; of a response in fragments nothing counts before its end.
func (s *modelStream) again(w *watcher, next int64) error {
	s.m.count.again.Add(1)
	s.nextID++
	w.id, w.next, w.created, w.at = s.nextID, next, false, w.begun
	return s.create(w)
}

func (s *modelStream) find(id int64) *watcher {
	if w := s.watchers[id]; w != nil {
		return w
	}
	return s.leaving[id]
}

// canceled: by our own wish, or by a compaction. Then the number is taken until we cancel it, too, and are answered.
func (s *modelStream) canceled(w *watcher, r *pb.WatchResponse) error {
	_, asked := s.leaving[w.id]
	if r.CompactRevision == 0 {
		if !asked {
			return fmt.Errorf("watcher %+v was cancelled: %s", w, r.CancelReason)
		}
		delete(s.leaving, w.id)
		if w.overtaken || len(s.watchers) >= modelWatchers {
			return nil
		}
		return s.again(w, w.next)
	}
	s.m.count.overtaken.Add(1)
	if r.CompactRevision <= w.next || r.CompactRevision > s.m.compacted.Load() || w.overtaken {
		return fmt.Errorf("watcher %+v: overtaken by %d, compacted is %d", w, r.CompactRevision, s.m.compacted.Load())
	}
	w.overtaken = true
	if !asked {
		if err := s.cancel(w); err != nil {
			return err
		}
	}
	heir := *w
	heir.overtaken = false
	return s.again(&heir, r.CompactRevision)
}

// spoil does what $PLANT says to one response.
func (s *modelStream) spoil(r *pb.WatchResponse) {
	if s.plant == "" || len(r.Events) < 2 || s.m.count.events.Load() < 1000 {
		return
	}
	switch s.plant {
	case "gap":
		r.Events = append(r.Events[:0:0], r.Events[1:]...)
	case "repeat":
		r.Events = append([]*mvccpb.Event{r.Events[0]}, r.Events...)
	case "reorder":
		r.Events[0], r.Events[1] = r.Events[1], r.Events[0]
	}
}

func (s *modelStream) take(r *pb.WatchResponse) error {
	if r.WatchId == clientv3.InvalidWatchID && len(r.Events) == 0 && !r.Canceled {
		s.m.count.progress.Add(1)
		for _, w := range s.watchers {
			if w.created && w.next <= r.Header.Revision {
				if err := w.has(r.Header.Revision); err != nil {
					return err
				}
			}
		}
		if final := s.final.Load(); final > 0 && r.Header.Revision >= final && len(s.leaving) == 0 {
			return errDone
		}
		return nil
	}
	w := s.find(r.WatchId)
	if w == nil {
		return fmt.Errorf("a response to watcher %d, which is not there: %v", r.WatchId, r)
	}
	switch {
	case r.Canceled:
		return s.canceled(w, r)
	case r.Created:
		w.created = true
		if w.next == 0 {
			w.next = r.Header.Revision + 1
		}
		return nil
	}
	s.spoil(r)
	return w.take(r)
}

var errDone = errors.New("done")

// act does something at random, now and then.
func (s *modelStream) act() error {
	if s.final.Load() > 0 {
		return nil
	}
	if s.slow && s.r.Intn(50) == 0 {
		time.Sleep(time.Duration(s.r.Intn(300)) * time.Millisecond)
	}
	switch what := s.r.Intn(1000); {
	case what < 20 && len(s.watchers) < modelWatchers:
		return s.createRandom()
	case what < 35:
		return s.cancelRandom()
	case what < 45:
		return s.askProgress()
	}
	return nil
}

func (s *modelStream) session(ctx context.Context) error {
	ended, err := s.open(ctx)
	if err != nil {
		return err
	}
	s.leaving = map[int64]*watcher{}
	old := s.watchers
	s.watchers = map[int64]*watcher{}
	for _, w := range old { // what a restart has broken off goes on behind its last event
		if err := s.again(w, w.next); err != nil {
			return err
		}
	}
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case r := <-s.in:
			err = s.take(r)
		case err = <-ended:
			return err
		case <-tick.C:
			if s.final.Load() > 0 {
				err = s.askProgress()
			} else if len(s.watchers) == 0 {
				err = s.createRandom()
			}
		case <-s.ctx.Done():
			return s.ctx.Err()
		}
		if err == nil {
			err = s.act()
		}
		if err != nil || s.m.broken() != nil {
			return err
		}
	}
}

func (s *modelStream) run() {
	for s.m.broken() == nil {
		inner, cancel := context.WithCancel(s.ctx)
		err := s.session(inner)
		cancel()
		if errors.Is(err, errDone) || err == nil {
			return
		}
		if !restarts || !strings.Contains(err.Error(), "Unavailable") && !strings.Contains(err.Error(), "EOF") {
			s.m.fail(fmt.Errorf("a stream: %w", err))
			return
		}
		s.m.count.restarts.Add(1)
		time.Sleep(50 * time.Millisecond)
	}
}

// --- a run -----------------------------------------------------------------------------------------

func modelNumber(name string, otherwise int64) int64 {
	if n, err := strconv.ParseInt(os.Getenv(name), 10, 64); err == nil {
		return n
	}
	return otherwise
}

func (m *model) startStreams(ctx context.Context, c *clientv3.Client, seed int64) ([]*modelStream, *sync.WaitGroup) {
	streams, group := make([]*modelStream, modelStreams), &sync.WaitGroup{}
	for i := range streams {
		s := &modelStream{m: m, r: rand.New(rand.NewSource(seed*77 + int64(i))), slow: i < slowStreams, ctx: ctx, client: c,
			watchers: map[int64]*watcher{}, plant: os.Getenv("PLANT")}
		streams[i] = s
		group.Add(1)
		go func() { defer group.Done(); s.run() }()
	}
	return streams, group
}

// end writes elsewhere until all streams are done: progress is not told before the starts of all watchers are reached, and some
// start in the future.
func (m *model) end(ctx context.Context, c *clientv3.Client, group *sync.WaitGroup) error {
	ended := make(chan struct{})
	go func() { group.Wait(); close(ended) }()
	for {
		select {
		case <-ended:
			return nil
		case <-time.After(5 * time.Millisecond):
		}
		done, err := c.Put(ctx, "model-ends", "1")
		if err != nil {
			return err
		}
		m.record(done.Header.Revision, nil)
	}
}

func watchModel(ctx context.Context, c *clientv3.Client) error {
	events, seed := modelNumber("EVENTS", 100000), modelNumber("SEED", time.Now().UnixNano()%1000000)
	if _, err := c.Delete(ctx, modelPlaceOfKey, clientv3.WithPrefix()); err != nil {
		return err
	}
	first, err := c.Put(ctx, "model-begins", "1")
	if err != nil {
		return err
	}
	m := newModel(first.Header.Revision)
	start := time.Now()
	streams, group := m.startStreams(ctx, c, seed)
	parts := int64(1)
	if restarts {
		parts = modelRestarts + 1
	}
	for part := int64(1); part <= parts && m.broken() == nil; part++ {
		m.writeAll(ctx, c, seed, events*part/parts)
		if part < parts {
			<-restart() // nobody writes: what a restart leaves open would be unknown to the model
		}
	}
	m.mu.Lock()
	final := m.frontier
	m.mu.Unlock()
	for _, s := range streams {
		s.final.Store(final)
	}
	if err := m.end(ctx, c, group); err != nil {
		return err
	}
	n := &m.count
	fmt.Printf("# watch model, seed %d: %d events written in %v, %d received; overtaken %d, progress %d, fragments %d, made again %d, "+
		"started in the past %d, broken off %d\n", seed, m.written.Load(), time.Since(start).Round(time.Millisecond), n.events.Load(),
		n.overtaken.Load(), n.progress.Load(), n.fragments.Load(), n.again.Load(), n.past.Load(), n.restarts.Load())
	if m.failed != nil {
		return fmt.Errorf("seed %d: %w", seed, m.failed)
	}
	for _, few := range []*atomic.Int64{&n.overtaken, &n.progress, &n.fragments, &n.again, &n.past} {
		if few.Load() == 0 && events >= 100000 {
			return errors.New("one kind of thing did not happen at all")
		}
	}
	if n.events.Load() < events {
		return fmt.Errorf("only %d events were received", n.events.Load())
	}
	return nil
}
