package main

// One round of load, and the record of its calls.

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// Ann may always use all keys with the prefix. Bob's permissions change all the time.
const root, ann, bob = "root", "ann", "bob"

var allUsers = []string{root, ann, bob}

const slowClients = 2 // in each round, beside those of the mix

// record is one call to our side.
type record struct {
	path       string
	request    proto.Message
	user       string
	sent, done int64 // by the round's clock
	outcome
	undecided bool // the error says nothing about the request, which may still take effect
	position  int  // of its entry in the round's log, from 1; 0: it has none
}

func (c *record) String() string {
	return fmt.Sprintf("%s by %s {%s}", c.path, c.user, show(c.request))
}

type round struct {
	cluster *ourCluster
	shared  *keyspace
	number  int
	mix     mix
	before  int64 // the revision of the previous round's marker

	clock    atomic.Int64
	recorded atomic.Int64 // bytes
	end      time.Time
	abort    context.CancelCauseFunc
	final    atomic.Int64 // the marker's revision, once it is known

	mutex    sync.Mutex
	writes   map[string]*record // by identity
	reads    []*record
	watchers []*watchRecord

	marker    *record // the put that ends the round
	hashes    []*pb.HashKVResponse
	installed []bool // by member: it has received a snapshot or restarted
}

func newRound(c *ourCluster, shared *keyspace, number int, previous *round) *round {
	r := &round{cluster: c, shared: shared, number: number, mix: mix{name: "setup"}, before: 1,
		writes: map[string]*record{}}
	if previous == nil {
		return r
	}
	r.mix = mixes[(c.settings.seed+uint64(number))%uint64(len(mixes))]
	r.before = previous.final.Load()
	for id, call := range previous.writes {
		if call.undecided && call.position == 0 && call.sent != 0 {
			r.writes[id] = &record{path: call.path, request: call.request, user: call.user, undecided: true}
		}
	}
	return r
}

func (r *round) drawer(stream int) *drawer {
	source := rand.NewPCG(r.cluster.settings.seed, uint64(r.number)<<32|uint64(stream))
	return &drawer{rand.New(source), r.shared, r.cluster.settings.via == viaNamespace}
}

func (r *round) isOver(ctx context.Context) bool {
	return ctx.Err() != nil || time.Now().After(r.end) || r.recorded.Load() > roundBytes
}

// identity is equal for a request and for its raft entry.
func identity(request proto.Message) string {
	switch q := request.(type) {
	case *pb.LeaseGrantRequest:
		if q.TTL >= longTTL {
			request = &pb.LeaseGrantRequest{TTL: q.TTL}
		}
	case *pb.AuthUserAddRequest:
		request = &pb.AuthUserAddRequest{Name: q.Name}
	}
	return string(proto.MessageName(request)) + " " + string(encode(request))
}

func isRead(request proto.Message) bool {
	switch q := request.(type) {
	case *pb.RangeRequest, *pb.HashKVRequest, *pb.LeaseTimeToLiveRequest, *pb.LeaseLeasesRequest,
		*pb.LeaseKeepAliveRequest:
		return true
	case *pb.TxnRequest:
		return allRanges(q, func(*pb.RangeRequest) bool { return true })
	}
	return false
}

func allRanges(q *pb.TxnRequest, fits func(*pb.RangeRequest) bool) bool {
	for _, branch := range [][]*pb.RequestOp{q.Success, q.Failure} {
		for _, o := range branch {
			if o.GetRequestRange() == nil || !fits(o.GetRequestRange()) {
				return false
			}
		}
	}
	return true
}

// isUndecided is true for the errors that a change of leader, a limit or a restart may cause.
func (r *round) isUndecided(err error) bool {
	st, fromServer := status.FromError(err)
	switch {
	case !fromServer:
		return r.mix.restarts && !errors.Is(err, context.DeadlineExceeded)
	case st.Code() == codes.Unavailable, st.Code() == codes.Canceled:
		return true
	}
	return errors.Is(err, rpctypes.ErrGRPCInvalidAuthToken) ||
		errors.Is(err, rpctypes.ErrGRPCRequestTooManyRequests) || st.Message() == "raft proposal dropped"
}

// tally counts a try for counts.enough().
func (r *round) tally(result, kind string) {
	if r.number > 0 && !r.mix.restarts {
		r.cluster.seen.add(result+kind, 1)
	}
}

// recover prepares the next call after an undecided one.
func (r *round) recover(ctx context.Context, user string, err error) {
	if errors.Is(err, rpctypes.ErrGRPCInvalidAuthToken) {
		_ = r.cluster.login(ctx, user)
	}
	reason, _, _ := strings.Cut(status.Convert(err).Message(), "127.0.0.1")
	r.cluster.seen.add(fmt.Sprintf("not compared: %.70s", reason), 1)
	time.Sleep(20 * time.Millisecond)
}

// call sends a request and records the outcome. It returns nil for a write that the round has
// already sent, because the log could not tell the two apart.
func (r *round) call(ctx context.Context, l *link, user, path string, request proto.Message) *record {
	c := &record{path: path, request: request, user: user}
	if !r.enter(c) {
		return nil
	}
	c.sent = r.clock.Add(1)
	response, err := l.invoke(r.cluster.as(ctx, user), path, request)
	c.done = r.clock.Add(1)
	c.outcome = outcomeOf(response, err)
	raise(&r.shared.revision, c.revision)
	r.recorded.Add(int64(len(c.response)))
	if c.undecided = err != nil && r.isUndecided(err); c.undecided {
		r.tally(undecided, l.kind(path))
		r.recover(ctx, user, err)
	} else {
		r.tally(served, l.kind(path))
	}
	return c
}

func (r *round) enter(c *record) bool {
	id := ""
	if !isRead(c.request) {
		id = identity(c.request)
	}
	r.mutex.Lock()
	defer r.mutex.Unlock()
	switch {
	case id == "":
		r.reads = append(r.reads, c)
	case r.writes[id] != nil:
		return false
	default:
		r.writes[id] = c
	}
	return true
}

// client sends requests over its links until the round is over. A slow one only reads.
func (r *round) client(ctx context.Context, d *drawer, links []*link, slow bool) {
	var lastRead *record
	for !r.isOver(ctx) {
		path, request := d.request(r.mix)
		if lastRead != nil && d.one(20) { // for the proxy's cache
			path, request = lastRead.path, lastRead.request
		}
		if slow && !isRead(request) {
			continue
		}
		if c := r.call(ctx, links[d.IntN(len(links))], d.sender(request), path, request); isRead(request) {
			lastRead = c
		}
	}
}

// spawn runs `work` in the group, and ends the round if it fails.
func (r *round) spawn(group *sync.WaitGroup, work func() error) {
	group.Go(func() {
		if err := work(); err != nil {
			r.abort(err)
		}
	})
}

// spawnClients starts `count` clients that share one connection to each member.
func (r *round) spawnClients(ctx context.Context, group *sync.WaitGroup, first, count int, slow bool) {
	r.spawn(group, func() error {
		var links []*link
		for i := range r.cluster.members {
			l, err := r.cluster.connect(i, slow)
			if err != nil {
				return err
			}
			defer l.close()
			links = append(links, l)
		}
		var clients sync.WaitGroup
		for i := range count {
			clients.Go(func() { r.client(ctx, r.drawer(first+i), links, slow) })
		}
		clients.Wait()
		return nil
	})
}

func (r *round) run(ctx context.Context) error {
	ctx, r.abort = context.WithCancelCause(ctx)
	defer r.abort(nil)
	installs, err := r.countInstalls()
	if err != nil {
		return err
	}
	var load, watchers sync.WaitGroup
	r.end = time.Now().Add(roundTime)
	if r.number == 0 {
		r.spawn(&load, func() error { return r.setUp(ctx) })
	} else {
		r.spawnWatchers(ctx, &watchers)
		r.spawnClients(ctx, &load, 0, r.mix.clients, false)
		r.spawnClients(ctx, &load, r.mix.clients, slowClients, true)
		r.spawnMaintenance(ctx, &load)
	}
	load.Wait()
	r.spawn(&watchers, func() error { return r.finish(ctx) })
	watchers.Wait()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	after, err := r.countInstalls()
	for i := range after {
		r.installed = append(r.installed, r.mix.restarts || after[i] != installs[i])
		r.cluster.seen.add("snapshots installed", max(0, after[i]-installs[i]))
	}
	return err
}

func (r *round) countInstalls() (all []int, err error) {
	for i := range r.cluster.members {
		n, err := r.cluster.installs(i)
		if err != nil {
			return nil, err
		}
		all = append(all, n)
	}
	return all, nil
}

// finish writes the marker, and gets each member's hash at the marker's revision.
func (r *round) finish(ctx context.Context) error {
	err := await(ctx, func() error {
		value := fmt.Appendf(nil, "%d %d", r.number, r.clock.Load())
		r.marker = r.call(ctx, r.cluster.direct[0], root, putPath, &pb.PutRequest{Key: []byte("round"), Value: value})
		return r.marker.err()
	})
	if err != nil {
		return fmt.Errorf("no write succeeds after the load: %w", err)
	}
	r.final.Store(r.marker.revision)
	if err := r.cluster.loginAll(ctx); err != nil {
		return err
	}
	for i, l := range r.cluster.direct {
		var hash proto.Message
		err := await(ctx, func() (err error) {
			hash, err = l.invoke(r.cluster.as(ctx, root), hashKVPath, &pb.HashKVRequest{Revision: r.marker.revision})
			if errors.Is(err, rpctypes.ErrGRPCInvalidAuthToken) {
				_ = r.cluster.login(ctx, root)
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("member %d has no hash of revision %d: %w", i, r.marker.revision, err)
		}
		r.hashes = append(r.hashes, hash.(*pb.HashKVResponse))
	}
	return nil
}

// setUp creates the keys, with a neighbor on each side of the namespace, and the users.
func (r *round) setUp(ctx context.Context) error {
	d := r.drawer(0)
	requests := []proto.Message{&pb.LeaseGrantRequest{ID: bigLease, TTL: longTTL},
		&pb.PutRequest{Key: []byte("ns")}, &pb.PutRequest{Key: []byte(keyPrefixEnd)}}
	for first := 0; first < keyCount; first += 1000 {
		q := &pb.TxnRequest{}
		for key := first; key < first+1000; key++ {
			p := &pb.PutRequest{Key: numberedKey(key), Value: d.value(key)}
			if key < firstVolatile && d.one(4) {
				p.Lease = bigLease
			}
			q.Success = append(q.Success, putOp(p))
		}
		requests = append(requests, q)
	}
	if r.cluster.settings.users {
		for _, user := range allUsers {
			requests = append(requests, &pb.AuthUserAddRequest{Name: user, Password: user},
				&pb.AuthRoleAddRequest{Name: user}, &pb.AuthUserGrantRoleRequest{User: user, Role: user})
		}
		all := &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte(keyPrefix), RangeEnd: []byte{0}}
		requests = append(requests, &pb.AuthRoleGrantPermissionRequest{Name: ann, Perm: all}, &pb.AuthEnableRequest{})
	}
	for _, q := range requests {
		if err := r.call(ctx, r.cluster.direct[0], root, pathOf(q), q).err(); err != nil {
			return fmt.Errorf("%s: %w", pathOf(q), err)
		}
	}
	return r.cluster.loginAll(ctx)
}
