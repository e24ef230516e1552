package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"sync"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/proto"
)

const (
	callLimit   = 120 * time.Second
	readsAtOnce = 16
)

// side sends a list of requests to one member, in order, and tells what came back. Both sides run on their own; what
// they are told is compared behind them.
type side struct {
	name string
	m    *member
	ctx  context.Context
	conn *grpc.ClientConn
	raw  *http.Client

	state
	mu      sync.Mutex // of state.revision while reads run side by side
	leases  map[int64]window
	ttl     map[int64]int64 // seconds granted
	alive   pb.Lease_LeaseKeepAliveClient
	streams map[int]*watchStream
	seen    watchCounts
	twice   sync.Map          // the revisions for which mayPutAndDelete holds
	tokens  map[string]string // by user; nil in a run without users
}

func newSide(ctx context.Context, name, program, folder string, gateway bool, flags ...string) (*side, error) {
	m, err := newMember(program, folder)
	if err != nil {
		return nil, err
	}
	m.flags = flags
	m.gateway = gateway
	s := &side{name: name, m: m, ctx: ctx, streams: map[int]*watchStream{}, leases: map[int64]window{}, ttl: map[int64]int64{}}
	if flags != nil {
		s.tokens = map[string]string{}
	}
	s.state = state{revision: 1, compacted: -1, picked: map[int64]int64{}}
	s.conn, err = m.start(ctx)
	if err != nil {
		return nil, err
	}
	s.raw = rawClient()
	return s, nil
}

func (s *side) close() error {
	s.disconnect()
	return s.m.stop(syscall.SIGKILL)
}

func (s *side) disconnect() {
	for _, w := range s.streams {
		w.cancel()
	}
	s.streams = map[int]*watchStream{}
	s.alive = nil
	if s.conn != nil {
		s.conn.Close()
		s.conn = nil
	}
	if s.raw != nil {
		s.raw.CloseIdleConnections()
	}
}

// runAll sends the list; out gets one answer for each op, in order, until the context ends or the member is gone for good.
func (s *side) runAll(ops []*op, out chan<- *answer) {
	defer close(out)
	for i := 0; i < len(ops) && s.ctx.Err() == nil && s.conn != nil; {
		n := 1
		for ops[i].read && i+n < len(ops) && n < readsAtOnce && ops[i+n].read {
			n++
		}
		for _, a := range s.runSome(ops[i : i+n]) {
			select {
			case out <- a:
			case <-s.ctx.Done():
				return
			}
		}
		i += n
	}
}

func (s *side) runSome(ops []*op) []*answer {
	if s.tokens != nil {
		defer s.identify(ops[0].user)()
	}
	answers := make([]*answer, len(ops))
	var wg sync.WaitGroup
	for i, o := range ops[1:] {
		wg.Add(1)
		go func() {
			defer wg.Done()
			answers[i+1] = o.act.run(s)
		}()
	}
	answers[0] = ops[0].act.run(s)
	wg.Wait()
	for _, a := range answers {
		a.picked = s.picked
		for _, m := range a.msgs {
			s.note(m)
		}
	}
	return answers
}

// note keeps the newest revision that the member told.
func (s *side) note(m proto.Message) {
	if h, ok := m.(interface{ GetHeader() *pb.ResponseHeader }); ok {
		s.revision = max(s.revision, h.GetHeader().GetRevision())
	}
	if r, ok := m.(*pb.TxnResponse); ok && mayPutAndDelete(r) {
		s.twice.Store(r.GetHeader().GetRevision(), true)
	}
}

// ---- calls ------------------------------------------------------------------------------------

// call is a unary call; `path` is /PACKAGE.SERVICE/METHOD.
type call struct {
	path string
	req  proto.Message
}

func (c call) String() string { return fmt.Sprintf("%s{%s}", c.path, show(c.req)) }

var responses = map[string]func() proto.Message{
	"/etcdserverpb.KV/Range":               func() proto.Message { return new(pb.RangeResponse) },
	"/etcdserverpb.KV/Put":                 func() proto.Message { return new(pb.PutResponse) },
	"/etcdserverpb.KV/DeleteRange":         func() proto.Message { return new(pb.DeleteRangeResponse) },
	"/etcdserverpb.KV/Txn":                 func() proto.Message { return new(pb.TxnResponse) },
	"/etcdserverpb.KV/Compact":             func() proto.Message { return new(pb.CompactionResponse) },
	"/etcdserverpb.Lease/LeaseGrant":       func() proto.Message { return new(pb.LeaseGrantResponse) },
	"/etcdserverpb.Lease/LeaseRevoke":      func() proto.Message { return new(pb.LeaseRevokeResponse) },
	"/etcdserverpb.Lease/LeaseTimeToLive":  func() proto.Message { return new(pb.LeaseTimeToLiveResponse) },
	"/etcdserverpb.Lease/LeaseLeases":      func() proto.Message { return new(pb.LeaseLeasesResponse) },
	"/etcdserverpb.Cluster/MemberList":     func() proto.Message { return new(pb.MemberListResponse) },
	"/etcdserverpb.Maintenance/Alarm":      func() proto.Message { return new(pb.AlarmResponse) },
	"/etcdserverpb.Maintenance/Status":     func() proto.Message { return new(pb.StatusResponse) },
	"/etcdserverpb.Maintenance/Defragment": func() proto.Message { return new(pb.DefragmentResponse) },
	"/etcdserverpb.Maintenance/Hash":       func() proto.Message { return new(pb.HashResponse) },
	"/etcdserverpb.Maintenance/HashKV":     func() proto.Message { return new(pb.HashKVResponse) },
	"/grpc.health.v1.Health/Check":         func() proto.Message { return new(healthpb.HealthCheckResponse) },
	"/grpc.health.v1.Health/List":          func() proto.Message { return new(healthpb.HealthListResponse) },
}

// invoke makes the call with symbols replaced.
func (s *side) invoke(path string, req proto.Message) *answer {
	ctx, cancel := context.WithTimeout(s.ctx, callLimit)
	defer cancel()
	a := &answer{asked: window{from: time.Now()}}
	m := responses[path]()
	err := s.conn.Invoke(ctx, path, s.prepare(req), m)
	a.asked.to = time.Now()
	if err != nil {
		return a.fail(err)
	}
	if s.isOracle() {
		dropValues(req, m)
	}
	a.msgs = []proto.Message{m}
	return a
}

func (s *side) isOracle() bool { return s.name == "theirs" }

// prepare gives the request as this side sends it.
func (s *side) prepare(req proto.Message) proto.Message {
	if s.isOracle() {
		return spelledOut(s.resolve(req))
	}
	return s.resolve(req)
}

func (c call) run(s *side) *answer { return s.invoke(c.path, c.req) }

// rangeStream is a Range answered in chunks.
type rangeStream struct{ req *pb.RangeRequest }

func (r rangeStream) String() string { return "RangeStream{" + show(r.req) + "}" }

func (r rangeStream) run(s *side) *answer {
	ctx, cancel := context.WithTimeout(s.ctx, callLimit)
	defer cancel()
	a := &answer{}
	req := s.prepare(r.req).(*pb.RangeRequest)
	req.KeysOnly = r.req.KeysOnly
	stream, err := pb.NewKVClient(s.conn).RangeStream(ctx, req)
	for err == nil {
		var m *pb.RangeStreamResponse
		if m, err = stream.Recv(); err == nil {
			a.msgs = append(a.msgs, m)
		}
	}
	if err != io.EOF {
		a.fail(err)
	}
	return a
}

// compact is a Compact, preceded by a wait until every watcher has what it has to get, so that none loses a race, and
// followed by one until the member has noted the hash of the compaction, which its next HashKV may answer from.
type compact struct{ req *pb.CompactionRequest }

func (c compact) String() string { return "Compact{" + show(c.req) + "}" }

func (c compact) run(s *side) *answer {
	wrong := s.caughtUp()
	req := s.resolve(c.req).(*pb.CompactionRequest)
	a := s.invoke("/etcdserverpb.KV/Compact", req)
	a.wrong = wrong
	if len(a.msgs) == 0 {
		return a
	}
	s.compacted = req.Revision
	for end := time.Now().Add(10 * time.Second); req.Revision > 0 && time.Now().Before(end); time.Sleep(time.Millisecond) {
		h := s.invoke("/etcdserverpb.Maintenance/HashKV", &pb.HashKVRequest{Revision: req.Revision})
		if len(h.msgs) == 0 || h.msgs[0].(*pb.HashKVResponse).CompactRevision != req.Revision {
			break
		}
	}
	return a
}

// snapshot takes the whole store. The files differ, and so do their sizes; how they come must not.
type snapshot struct{}

func (snapshot) String() string { return "Snapshot{}" }

const snapshotPiece = 32768

func (snapshot) run(s *side) *answer {
	ctx, cancel := context.WithTimeout(s.ctx, callLimit)
	defer cancel()
	a := &answer{}
	stream, err := pb.NewMaintenanceClient(s.conn).Snapshot(ctx, &pb.SnapshotRequest{})
	var got []*pb.SnapshotResponse
	for err == nil {
		var m *pb.SnapshotResponse
		if m, err = stream.Recv(); err == nil {
			got = append(got, m)
		}
	}
	if err != io.EOF {
		return a.fail(err)
	}
	a.wrong = snapshotWrong(got)
	a.note = fmt.Sprintf("version %q", got[0].GetVersion())
	return a
}

// snapshotWrong says what is wrong with the pieces of a snapshot, the last of which is the sum of the others.
func snapshotWrong(got []*pb.SnapshotResponse) string {
	if len(got) < 2 {
		return fmt.Sprintf("a snapshot of %d pieces", len(got))
	}
	sum := sha256.New()
	left := int64(len(got[0].Blob)) + int64(got[0].RemainingBytes)
	pieces, last := got[:len(got)-1], got[len(got)-1]
	for i, m := range pieces {
		left -= int64(len(m.Blob))
		short := len(m.Blob) != snapshotPiece && (i != len(pieces)-1 || len(m.Blob) > snapshotPiece || len(m.Blob) == 0)
		if short || int64(m.RemainingBytes) != left || m.Version != got[0].Version || m.Header != nil {
			return fmt.Sprintf("piece %d of %d has %d bytes, %d remain, version %q", i, len(got), len(m.Blob), m.RemainingBytes, m.Version)
		}
		sum.Write(m.Blob)
	}
	if left != 0 || last.RemainingBytes != 0 || !bytes.Equal(last.Blob, sum.Sum(nil)) {
		return "a snapshot that does not end with its sum"
	}
	return ""
}

// ---- leases -----------------------------------------------------------------------------------

const pickedNone = int64(-1)

// grant is a LeaseGrant; `pick` names the lease when its ID is the member's choice.
type grant struct {
	req  *pb.LeaseGrantRequest
	pick int64
}

func (g grant) String() string { return "LeaseGrant{" + show(g.req) + "}" }

func (g grant) run(s *side) *answer {
	a := s.invoke("/etcdserverpb.Lease/LeaseGrant", g.req)
	if len(a.msgs) == 0 {
		return a
	}
	m := a.msgs[0].(*pb.LeaseGrantResponse)
	if g.pick != pickedNone {
		s.picked = maps.Clone(s.picked) // answers before this one keep theirs
		s.picked[g.pick] = m.ID
		if m.ID <= 0 {
			a.wrong = fmt.Sprintf("the lease ID %d that the member picked is not positive", m.ID)
		}
	}
	s.ttl[m.ID] = m.TTL
	s.leases[m.ID] = endOf(a.asked, m.TTL)
	return a
}

// endOf is when a lease ends that was granted or renewed within `asked`.
func endOf(asked window, ttl int64) window {
	d := time.Duration(math.MaxInt64)
	if ttl < math.MaxInt64/int64(time.Second) {
		d = time.Duration(ttl) * time.Second
	}
	return window{asked.from.Add(d), asked.to.Add(d)}
}

func (s *side) expiryOf(ids ...int64) map[int64]window {
	out := map[int64]window{}
	for _, id := range ids {
		if w, ok := s.leases[id]; ok {
			out[id] = w
		}
	}
	return out
}

// ask is a question about leases, answered with times that the comparer knows to be about right.
type ask struct{ call }

func (q ask) run(s *side) *answer {
	a := s.invoke(q.path, q.req)
	if len(a.msgs) == 0 {
		return a
	}
	switch m := a.msgs[0].(type) {
	case *pb.LeaseTimeToLiveResponse:
		a.expiry = s.expiryOf(m.ID)
	case *pb.LeaseLeasesResponse:
		var ids []int64
		for _, l := range m.Leases {
			ids = append(ids, l.ID)
		}
		a.expiry = s.expiryOf(ids...)
	}
	return a
}

// renew is one request on the side's stream of renewals.
type renew struct{ req *pb.LeaseKeepAliveRequest }

func (r renew) String() string { return "LeaseKeepAlive{" + show(r.req) + "}" }

func (r renew) run(s *side) *answer {
	a := &answer{}
	if s.alive == nil {
		stream, err := pb.NewLeaseClient(s.conn).LeaseKeepAlive(s.ctx)
		if err != nil {
			return a.fail(err)
		}
		s.alive = stream
	}
	a.asked.from = time.Now()
	if err := s.alive.Send(s.resolve(r.req).(*pb.LeaseKeepAliveRequest)); err != nil {
		s.alive = nil
		return a.fail(err)
	}
	m, err := s.alive.Recv()
	if err != nil {
		s.alive = nil
		return a.fail(err)
	}
	a.asked.to = time.Now()
	if m.TTL > 0 {
		s.leases[m.ID] = endOf(a.asked, m.TTL)
	}
	a.msgs = []proto.Message{m}
	return a
}

// expire grants a short lease, puts keys with it, and waits until it has ended by itself.
type expire struct {
	id, ttl int64
	keys    []string
}

func (e expire) String() string {
	return fmt.Sprintf("Expire{ID %d, TTL %d, keys %q}", e.id, e.ttl, e.keys)
}

func (e expire) run(s *side) *answer {
	txn := &pb.TxnRequest{}
	for _, k := range e.keys {
		put := &pb.PutRequest{Key: []byte(k), Value: []byte("short"), Lease: e.id}
		txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
	}
	var granted, written *answer
	again := int64(-2)
	for try := 0; try < 20; try++ { // a slow machine may lose the lease before its keys are put
		granted = s.invoke("/etcdserverpb.Lease/LeaseGrant", &pb.LeaseGrantRequest{ID: e.id, TTL: e.ttl})
		written = s.invoke("/etcdserverpb.KV/Txn", txn)
		again += 2
		if len(granted.msgs) == 0 || len(written.msgs) != 0 {
			break
		}
	}
	out := &answer{msgs: append(granted.msgs, written.msgs...), code: written.code, text: written.text, entries: again}
	if len(granted.msgs) == 0 {
		out.code, out.text = granted.code, granted.text
		return out
	}
	for end := time.Now().Add(callLimit); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		left := s.invoke("/etcdserverpb.Lease/LeaseTimeToLive", &pb.LeaseTimeToLiveRequest{ID: e.id, Keys: true})
		if len(left.msgs) == 0 {
			out.code, out.text = left.code, left.text
			return out
		}
		if left.msgs[0].(*pb.LeaseTimeToLiveResponse).TTL == -1 {
			out.msgs = append(out.msgs, left.msgs...)
			return out
		}
	}
	out.wrong = "a lease did not end"
	return out
}

// ---- restart ----------------------------------------------------------------------------------

// restart ends the member in one of two ways and starts it with a quota.
type restart struct {
	how   syscall.Signal
	quota int64
}

func (r restart) String() string { return fmt.Sprintf("Restart{%v, quota %d}", r.how, r.quota) }

func (r restart) run(s *side) *answer {
	a := s.endStreams()
	s.disconnect()
	// Upstream's own may hang in its stop for ever, which says nothing about ours; killed, it goes on as after a kill.
	if err := s.m.stop(r.how); err != nil && s.name == "ours" {
		a.wrong = err.Error()
	}
	begun := time.Now()
	s.m.quota = r.quota
	conn, err := s.m.start(s.ctx)
	if err != nil {
		a.wrong = err.Error()
		return a
	}
	s.conn, s.raw = conn, rawClient()
	for id, ttl := range s.ttl { // every lease begins anew, with up to an election timeout on top
		s.leases[id] = endOf(window{begun, time.Now().Add(2 * time.Second)}, ttl)
	}
	return a
}

// finish ends the run: what every watcher got.
type finish struct{}

func (finish) String() string { return "the watchers' events" }

func (finish) run(s *side) *answer { return s.endStreams() }
