package main

// Replays a round on upstream's member.
//
// A write must have upstream's response at its position in the log. A read has no position, but a
// window: after the writes that had returned when it was sent, and before those that were sent
// after it returned. It must have upstream's response somewhere in that window.

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
)

type oracle struct {
	seen   *counts
	member *member
	link   *link
	stream pb.Watch_WatchClient // of all keys, with previous values
	events []*mvccpb.Event      // of the round

	watched, revision int64
	authRevision      uint64
	rules             int // counts the compactions and changes of auth, which decide about errors
	leases            int // counts the grants and revocations
}

func (o *oracle) start(ctx context.Context, s *concurrent) (err error) {
	if o.member, err = s.newMember(s.peer, "theirs"); err != nil {
		return err
	}
	withJWT, err := authFlags(1, s.folder)
	if err != nil {
		return err
	}
	o.member.flags = slices.Concat(o.member.flags, withJWT,
		[]string{"--compaction-batch-limit=100000", "--snapshot-count=10000", "--max-wals=2"})
	conn, err := o.member.start(ctx)
	if err != nil {
		return err
	}
	o.link, o.watched, o.revision = &link{conn: conn}, 1, 1
	if o.stream, err = pb.NewWatchClient(conn).Watch(ctx); err != nil {
		return err
	}
	all := &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, PrevKv: true}
	if err = o.stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: all}}); err == nil {
		_, err = o.stream.Recv()
	}
	return err
}

func (o *oracle) stop() {
	if o.link != nil {
		o.link.conn.Close()
	}
	if o.member != nil {
		_ = o.member.stop(syscall.SIGKILL)
	}
}

// asCaller signs a token with the key of authFlags(). Upstream's entry then has the same user and
// auth revision as ours, also if that revision was already old when the entry was applied.
func asCaller(ctx context.Context, user string, authRevision uint64) context.Context {
	encoded := base64.RawURLEncoding.EncodeToString
	claims := fmt.Appendf(nil, `{"username":%q,"revision":%d,"exp":%d}`, user, authRevision, time.Now().Unix()+3600)
	token := encoded([]byte(`{"alg":"HS256","typ":"JWT"}`)) + "." + encoded(claims)
	signature := hmac.New(sha256.New, []byte(signingKey))
	signature.Write([]byte(token))
	return metadata.AppendToOutgoingContext(ctx, "token", token+"."+encoded(signature.Sum(nil)))
}

func (o *oracle) ask(ctx context.Context, c *record) outcome {
	return outcomeOf(o.invoke(asCaller(ctx, c.user, o.authRevision), c.path, c.request))
}

func (o *oracle) invoke(ctx context.Context, path string, request proto.Message) (proto.Message, error) {
	response, err := o.link.invoke(ctx, path, spelledOut(request))
	dropValues(request, response)
	return response, err
}

// drain receives the events up to the current revision.
func (o *oracle) drain() error {
	for o.watched < o.revision {
		m, err := o.stream.Recv()
		if err != nil || m.Canceled {
			return fmt.Errorf("upstream's watch has ended: %v {%s}", err, show(m))
		}
		o.events = append(o.events, m.Events...)
		if len(m.Events) != 0 {
			o.watched = m.Events[len(m.Events)-1].Kv.ModRevision
		}
	}
	return nil
}

// apply sends the entry's request. No lease expires here by itself: the log has the revocations.
func (o *oracle) apply(ctx context.Context, e *entry) (outcome, error) {
	user, authRevision := e.header.GetUsername(), e.header.GetAuthRevision()
	if user == "" {
		user, authRevision = root, o.authRevision
	}
	request, path := e.request, pathOf(e.request)
	grant, grants := request.(*pb.LeaseGrantRequest)
	if grants && grant.TTL == shortTTL {
		request = &pb.LeaseGrantRequest{ID: grant.ID, TTL: longTTL}
	}
	response, err := o.invoke(asCaller(ctx, user, authRevision), path, request)
	if grants && err == nil && grant.TTL == shortTTL {
		response.(*pb.LeaseGrantResponse).TTL = shortTTL
	}
	theirs := outcomeOf(response, err)
	o.revision = max(o.revision, theirs.revision)
	switch {
	case strings.HasPrefix(path, authService):
		o.rules++
		m, err := pb.NewAuthClient(o.link.conn).AuthStatus(asCaller(ctx, root, o.authRevision), &pb.AuthStatusRequest{})
		if err != nil {
			return theirs, err
		}
		o.authRevision = m.AuthRevision
	case strings.HasSuffix(path, "/Compact"):
		o.rules++
	case strings.Contains(path, ".Lease/"):
		o.leases++
	}
	return theirs, o.drain() // before a compaction can take the previous values
}

// match gives each write its position, and returns the write of each entry; nil for an expiry.
func match(r *round, entries []*entry) ([]*record, error) {
	calls := make([]*record, len(entries))
	for i, e := range entries {
		c := r.writes[identity(e.request)]
		revoke, _ := e.request.(*pb.LeaseRevokeRequest)
		switch user := e.header.GetUsername(); {
		case revoke.GetID() >= firstShortLease:
			r.cluster.seen.add("expired leases", 1)
			continue
		case c == nil:
			return nil, fmt.Errorf("no client has sent entry %d: %s {%s}", e.index, pathOf(e.request), show(e.request))
		case c.position != 0:
			return nil, fmt.Errorf("entry %d repeats %v", e.index, c)
		case user != "" && user != c.user:
			return nil, fmt.Errorf("entry %d has the user %s for %v", e.index, user, c)
		}
		c.position, calls[i] = i+1, c
	}
	return calls, nil
}

// placedRead is a call without an entry that has not yet been seen to agree with upstream.
type placedRead struct {
	*record
	first, last int      // the window, in numbers of applied entries
	tried       [3]int64 // the state at the last try, as far as it can matter
	difference  string
}

func isLinearizable(request proto.Message) bool {
	switch q := request.(type) {
	case *pb.RangeRequest:
		return !q.Serializable
	case *pb.TxnRequest:
		return len(q.Success)+len(q.Failure) == 0 || !allRanges(q, (*pb.RangeRequest).GetSerializable)
	case *pb.LeaseTimeToLiveRequest, *pb.LeaseLeasesRequest:
		return true
	}
	return false
}

// reportsLeaseGone is true for a renewal with a TTL of 0, which must be current. Any other may come
// from a leader that has yet to apply a revocation.
func (c *record) reportsLeaseGone() bool {
	return c.path == keepAlivePath && c.code == codes.OK &&
		c.decode(c.outcome).msgs[0].(*pb.LeaseKeepAliveResponse).TTL == 0
}

// place returns the decided calls without an entry, by the start of their windows. Among them are
// the writes that were refused before they were proposed, which upstream must refuse too.
func place(r *round, calls []*record) (reads []*placedRead, err error) {
	for _, c := range slices.Concat(r.reads, slices.Collect(maps.Values(r.writes))) {
		if c.undecided || c.position != 0 {
			continue
		}
		if !isRead(c.request) && c.code == codes.OK {
			return nil, fmt.Errorf("the log lacks an acknowledged write: %v", c)
		}
		if r.cluster.proxy != nil && !isLinearizable(c.request) && c.revision != 0 && c.revision <= r.before {
			r.cluster.seen.add("not compared: possibly cached in an earlier round", 1)
			continue
		}
		read := &placedRead{record: c, last: len(calls), difference: "its revision is outside that window"}
		// The proxy shares a renewal that is in flight.
		current := isLinearizable(c.request) || r.cluster.proxy == nil && c.reportsLeaseGone()
		for _, w := range calls {
			if w != nil && w.sent > c.done {
				read.last = min(read.last, w.position-1)
			} else if w != nil && !w.undecided && w.done < c.sent && current {
				read.first = w.position
			}
		}
		reads = append(reads, read)
	}
	slices.SortFunc(reads, func(a, b *placedRead) int { return cmp.Compare(a.first, b.first) })
	return reads, nil
}

// try returns true if the read agrees with upstream's current state.
func (o *oracle) try(ctx context.Context, read *placedRead) bool {
	state := [3]int64{int64(o.rules) + 1}
	switch read.request.(type) {
	case *pb.LeaseLeasesRequest, *pb.LeaseKeepAliveRequest:
		state[1] = int64(o.leases)
	case *pb.LeaseTimeToLiveRequest:
		state[1], state[2] = int64(o.leases), o.revision
	case *pb.TxnRequest:
		state[2] = o.revision // the comparisons decide which branch can fail
	}
	if state == read.tried || read.revision != 0 && read.revision != o.revision {
		return false
	}
	// As upstream's, a stream ends if a compaction passes the revision at which it began.
	if read.partial && read.text == rpctypes.ErrorDesc(rpctypes.ErrGRPCCompacted) && read.tried[0] != 0 {
		return true
	}
	read.tried = state
	read.difference = read.differsFrom(o.ask(ctx, read.record))
	return read.difference == ""
}

// tryAll returns the reads that are still open after `position` entries.
func (o *oracle) tryAll(ctx context.Context, reads []*placedRead, position int) ([]*placedRead, error) {
	open := reads[:0]
	for _, read := range reads {
		switch {
		case read.first <= position && o.try(ctx, read):
			o.count("compared reads", read.record)
		case read.last <= position:
			return nil, fmt.Errorf("%v, at revision %d, has no place after %d to %d entries of the round (revision %d): %s",
				read.record, read.revision, read.first, read.last, o.revision, read.difference)
		default:
			open = append(open, read)
		}
	}
	return open, nil
}

func (o *oracle) count(kind string, c *record) {
	o.seen.add(kind, 1)
	if c.code != codes.OK {
		o.seen.add("compared errors: "+c.text, 1)
	}
}

func (o *oracle) replay(ctx context.Context, r *round, entries []*entry) error {
	calls, err := match(r, entries)
	if err != nil {
		return err
	}
	reads, err := place(r, calls)
	if err != nil {
		return err
	}
	o.events = nil
	for i, e := range entries {
		if reads, err = o.tryAll(ctx, reads, i); err != nil {
			return err
		}
		theirs, err := o.apply(ctx, e)
		if err != nil {
			return err
		}
		if c := calls[i]; c != nil && !c.undecided {
			if difference := c.differsFrom(theirs); difference != "" {
				return fmt.Errorf("entry %d, %v: %s", e.index, c, difference)
			}
			o.count("compared writes", c)
		}
	}
	if _, err = o.tryAll(ctx, reads, len(entries)); err != nil {
		return err
	}
	if err := o.compareHashes(ctx, r); err != nil {
		return err
	}
	return o.compareWatchers(r)
}

func (o *oracle) compareHashes(ctx context.Context, r *round) error {
	c := &record{path: hashKVPath, request: &pb.HashKVRequest{Revision: r.final.Load()}, user: root}
	theirs := o.ask(ctx, c)
	for i, hash := range r.hashes {
		c.outcome = outcomeOf(hash, nil)
		if difference := c.differsFrom(theirs); difference != "" {
			return fmt.Errorf("the hash of member %d: %s", i, difference)
		}
		o.seen.add("compared hashes", 1)
	}
	return nil
}
