package main

// The requests of the concurrent form.
//
// The keys are numbered. The stable ones always exist, so that a transaction of a hundred puts with
// ignore_value succeeds; the volatile ones are deleted, and expire with their leases. A few hot keys
// and a few keys for large values lie before them.

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

const (
	keyPrefix, keyPrefixEnd = "ns/", "ns0"

	hotKeys       = 16
	firstStable   = 32 // the keys between these two have large values
	firstVolatile = 20000
	keyCount      = 26000
	wideRange     = 5000

	bigLease        = 1 // has thousands of stable keys, and is never revoked
	firstLongLease  = 1000
	firstShortLease = int64(1) << 20 // these expire; no client revokes them
	shortTTL        = 2
	longTTL         = 1000000
)

// keyspace is what the clients of all rounds know about the store.
type keyspace struct {
	revision, compacted     atomic.Int64 // the highest that was seen, and that was requested
	longLeases, shortLeases atomic.Int64 // how many were requested
}

func raise(a *atomic.Int64, to int64) {
	for old := a.Load(); old < to && !a.CompareAndSwap(old, to); old = a.Load() {
	}
}

func numberedKey(i int) []byte { return fmt.Appendf(nil, "%s%05d", keyPrefix, i) }

// drawer makes the requests of one client.
type drawer struct {
	*rand.Rand
	shared     *keyspace
	namespaced bool
}

func (d *drawer) one(n int) bool { return d.IntN(n) == 0 }

// scale returns a number from 1 to limit; each order of magnitude is about as likely.
func (d *drawer) scale(limit int) int {
	for limit > 3 && d.IntN(5) < 3 {
		limit /= 4
	}
	return 1 + d.IntN(limit)
}

func (d *drawer) keyNumber() int {
	switch d.IntN(8) {
	case 0, 1:
		return d.IntN(hotKeys)
	case 2, 3, 4:
		return d.volatile()
	}
	return d.IntN(keyCount)
}

func (d *drawer) stable() int   { return firstStable + d.IntN(firstVolatile-firstStable) }
func (d *drawer) volatile() int { return firstVolatile + d.IntN(keyCount-firstVolatile) }

// span returns one key, a range of up to `limit` keys, or rarely all keys from one on.
func (d *drawer) span(limit int) (key, end []byte) {
	first := d.keyNumber()
	switch {
	case d.one(4):
		return numberedKey(first), nil
	case d.one(30) && first > keyCount-limit && d.namespaced:
		return numberedKey(first), []byte(keyPrefixEnd)
	case d.one(30) && first > keyCount-limit && !d.namespaced:
		return numberedKey(first), []byte{0}
	}
	return numberedKey(first), numberedKey(first + d.scale(limit))
}

// spoil sometimes returns an empty key, or a range that ends at or before its key.
func (d *drawer) spoil(key, end []byte) ([]byte, []byte) {
	switch {
	case d.one(200):
		return nil, end
	case len(end) > len(keyPrefixEnd) && d.one(40):
		return end, [][]byte{key, key, end}[d.IntN(3)]
	}
	return key, end
}

// revision is mostly recent, and sometimes near the compacted one or in the future.
func (d *drawer) revision() int64 {
	if d.one(3) {
		return max(1, d.shared.compacted.Load()+d.Int64N(5)-1)
	}
	return max(1, d.shared.revision.Load()+3-int64(d.scale(300)))
}

func (d *drawer) value(key int) []byte {
	size := d.IntN(40)
	if key >= hotKeys && key < firstStable {
		size = d.scale(200 << 10)
	} else if key >= firstStable && d.one(100) {
		size = d.scale(8 << 10)
	}
	value := make([]byte, size)
	letters := []int{2, 256}[d.IntN(2)] // the store compresses only the first kind
	for i := range value {
		value[i] = byte('a' + d.IntN(letters))
	}
	return value
}

func (d *drawer) longLease() int64 {
	return firstLongLease + max(0, d.shared.longLeases.Load()-d.Int64N(8))
}

func (d *drawer) leaseFor(key int) int64 {
	switch {
	case key < firstVolatile:
		return bigLease
	case d.one(2):
		return firstShortLease + d.shared.shortLeases.Load()
	}
	return d.longLease()
}

func (d *drawer) put(key int) *pb.PutRequest {
	p := &pb.PutRequest{Key: numberedKey(key), PrevKv: d.one(4)}
	mayIgnore := key < firstVolatile || d.one(10)
	p.IgnoreValue, p.IgnoreLease = mayIgnore && d.one(3), mayIgnore && d.one(3)
	if !p.IgnoreValue {
		p.Value = d.value(key)
	}
	if !p.IgnoreLease && d.one(4) {
		p.Lease = d.leaseFor(key)
	}
	return p
}

// oddPut may have no key.
func (d *drawer) oddPut(key int) *pb.PutRequest {
	p := d.put(key)
	p.Key, _ = d.spoil(p.Key, nil)
	return p
}

func (d *drawer) deletion(limit int) (q *pb.DeleteRangeRequest, first, end int) {
	first = d.volatile()
	q = &pb.DeleteRangeRequest{Key: numberedKey(first), PrevKv: d.one(2)}
	if d.one(3) {
		return q, first, first + 1
	}
	end = first + d.scale(limit)
	q.Key, q.RangeEnd = d.spoil(q.Key, numberedKey(end))
	return q, first, end
}

// plainRange has only the options that RangeStream supports.
func (d *drawer) plainRange(limit int) *pb.RangeRequest {
	q := &pb.RangeRequest{Serializable: d.one(3), KeysOnly: d.one(4), CountOnly: d.one(10)}
	q.Key, q.RangeEnd = d.spoil(d.span(limit))
	if d.one(3) {
		q.Limit = int64(d.scale(limit))
	}
	if d.one(5) {
		q.Revision = d.revision()
	}
	return q
}

func (d *drawer) anyRange(limit int) *pb.RangeRequest {
	q := d.plainRange(limit)
	if d.one(2) {
		q.SortOrder = pb.RangeRequest_SortOrder(d.IntN(len(pb.RangeRequest_SortOrder_name)))
		q.SortTarget = pb.RangeRequest_SortTarget(d.IntN(len(pb.RangeRequest_SortTarget_name)))
	}
	for _, bound := range []*int64{&q.MinModRevision, &q.MaxModRevision, &q.MinCreateRevision, &q.MaxCreateRevision} {
		if d.one(10) {
			*bound = d.revision()
		}
	}
	return q
}

func (d *drawer) compare() *pb.Compare {
	c := &pb.Compare{Result: pb.Compare_CompareResult(d.IntN(len(pb.Compare_CompareResult_name))),
		Target: pb.Compare_CompareTarget(d.IntN(len(pb.Compare_CompareTarget_name)))}
	c.Key, c.RangeEnd = d.spoil(d.span(wideRange))
	switch c.Target {
	case pb.Compare_VERSION:
		c.TargetUnion = &pb.Compare_Version{Version: d.Int64N(4)}
	case pb.Compare_CREATE:
		c.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: d.revision()}
	case pb.Compare_MOD:
		c.TargetUnion = &pb.Compare_ModRevision{ModRevision: d.revision()}
	case pb.Compare_VALUE:
		c.TargetUnion = &pb.Compare_Value{Value: d.value(0)}
	case pb.Compare_LEASE:
		c.TargetUnion = &pb.Compare_Lease{Lease: d.Int64N(2) * bigLease}
	}
	return c
}

// changes has the intervals of keys that a transaction changes; it may change each key only once.
type changes [][2]int

func (c *changes) claim(first, end int) bool {
	if slices.ContainsFunc(*c, func(o [2]int) bool { return first < o[1] && o[0] < end }) {
		return false
	}
	*c = append(*c, [2]int{first, end})
	return true
}

// operation is a range if `changed` is nil.
func (d *drawer) operation(changed *changes, depth int) *pb.RequestOp {
	switch kind := d.IntN(10); {
	case changed == nil:
	case kind < 5:
		if key := d.keyNumber(); changed.claim(key, key+1) || d.one(20) {
			return putOp(d.oddPut(key))
		}
	case kind == 5:
		if q, first, end := d.deletion(300); changed.claim(first, end) {
			return deleteOp(q)
		}
	case kind == 6 && depth < 3:
		return txnOp(d.txn(changed, depth+1))
	}
	return rangeOp(d.anyRange(wideRange / 4))
}

func (d *drawer) txn(changed *changes, depth int) *pb.TxnRequest {
	q := &pb.TxnRequest{}
	for range d.IntN(3) {
		q.Compare = append(q.Compare, d.compare())
	}
	if changed == nil && d.one(4) { // as a program checks that it holds a lock
		return q
	}
	for _, branch := range []*[]*pb.RequestOp{&q.Success, &q.Failure} {
		for range d.scale(16 >> depth) {
			*branch = append(*branch, d.operation(changed, depth))
		}
	}
	return q
}

// The kinds of requests. Each returns the method's path and the request.

const (
	putPath    = "/etcdserverpb.KV/Put"
	txnPath    = "/etcdserverpb.KV/Txn"
	grantPath  = "/etcdserverpb.Lease/LeaseGrant"
	hashKVPath = "/etcdserverpb.Maintenance/HashKV"
)

func (d *drawer) onePut() (string, proto.Message) { return putPath, d.oddPut(d.keyNumber()) }

func (d *drawer) oneDeletion() (string, proto.Message) {
	q, _, _ := d.deletion(wideRange / 2)
	return "/etcdserverpb.KV/DeleteRange", q
}

func (d *drawer) oneRange() (string, proto.Message) { return rangePath, d.anyRange(2 * wideRange) }

func (d *drawer) oneStream() (string, proto.Message) {
	return rangeStreamPath, d.plainRange(2 * wideRange)
}

func (d *drawer) mixedTxn() (string, proto.Message) { return txnPath, d.txn(&changes{}, 0) }

func (d *drawer) readOnlyTxn() (string, proto.Message) { return txnPath, d.txn(nil, 2) }

// scatteredPuts makes the member read a hundred old rows while it writes.
func (d *drawer) scatteredPuts() (string, proto.Message) {
	q, changed := &pb.TxnRequest{}, &changes{}
	for range 100 {
		if key := d.stable(); changed.claim(key, key+1) {
			q.Success = append(q.Success, putOp(d.put(key)))
		}
	}
	return txnPath, q
}

// refill writes a run of volatile keys, often with one lease.
func (d *drawer) refill() (string, proto.Message) {
	q, first := &pb.TxnRequest{}, d.volatile()
	lease := d.Int64N(2) * d.leaseFor(first)
	for key := range min(d.scale(1500), keyCount-first) {
		p := &pb.PutRequest{Key: numberedKey(first + key), Value: d.value(0), Lease: lease}
		q.Success = append(q.Success, putOp(p))
	}
	return txnPath, q
}

// slowPut is a small write whose entry takes many slices to apply.
func (d *drawer) slowPut() (string, proto.Message) {
	first := d.stable() % (firstVolatile - wideRange)
	key, end := numberedKey(first), numberedKey(first+wideRange)
	q := &pb.TxnRequest{Success: []*pb.RequestOp{putOp(d.put(d.stable()))}}
	if d.one(2) {
		q.Compare = []*pb.Compare{{Key: key, RangeEnd: end, Result: pb.Compare_GREATER}}
	} else {
		q.Success = append(q.Success, rangeOp(&pb.RangeRequest{Key: key, RangeEnd: end, Limit: 20,
			SortOrder: pb.RangeRequest_DESCEND, SortTarget: pb.RangeRequest_MOD}))
	}
	return txnPath, q
}

// grant makes each long TTL unique, since it identifies the request if the member picks the ID.
func (d *drawer) grant() (string, proto.Message) {
	if d.one(2) {
		id := firstShortLease + d.shared.shortLeases.Add(1)
		return grantPath, &pb.LeaseGrantRequest{ID: id, TTL: shortTTL}
	}
	n := d.shared.longLeases.Add(1)
	if d.one(20) {
		return grantPath, &pb.LeaseGrantRequest{TTL: longTTL + n}
	}
	return grantPath, &pb.LeaseGrantRequest{ID: firstLongLease + n, TTL: longTTL + n}
}

func (d *drawer) revoke() (string, proto.Message) {
	return "/etcdserverpb.Lease/LeaseRevoke", &pb.LeaseRevokeRequest{ID: d.longLease() - 4}
}

func (d *drawer) leaseQuery() (string, proto.Message) {
	if d.one(4) {
		return "/etcdserverpb.Lease/LeaseLeases", &pb.LeaseLeasesRequest{}
	}
	q := &pb.LeaseTimeToLiveRequest{ID: bigLease, Keys: !d.one(8)}
	if d.one(2) {
		q.ID = d.longLease()
	}
	return "/etcdserverpb.Lease/LeaseTimeToLive", q
}

// renewal leaves the short leases to expire. Its lease may be revoked, or not yet granted.
func (d *drawer) renewal() (string, proto.Message) {
	return keepAlivePath, &pb.LeaseKeepAliveRequest{ID: d.longLease() + 1}
}

type drawFunc func(*drawer) (string, proto.Message)

var usualRequests = []struct {
	weight int
	draw   drawFunc
}{
	{20, (*drawer).onePut}, {4, (*drawer).oneDeletion}, {15, (*drawer).oneRange},
	{4, (*drawer).oneStream}, {25, (*drawer).mixedTxn}, {6, (*drawer).readOnlyTxn},
	{8, (*drawer).scatteredPuts}, {6, (*drawer).refill}, {3, (*drawer).slowPut},
	{4, (*drawer).grant}, {2, (*drawer).revoke}, {3, (*drawer).leaseQuery}, {4, (*drawer).renewal},
}

// mix is the character of a round.
type mix struct {
	name     string
	clients  int
	favorite drawFunc // three requests in four; may be nil
	lag      int      // compactions stay up to so many revisions behind the newest
	restarts bool
}

var mixes = []mix{
	{"puts that read old rows", 8, (*drawer).scatteredPuts, 200, false},
	{"small puts, compacted at once", 2, (*drawer).onePut, 1, false},
	{"all requests and a restart", 16, nil, 100, true},
	{"a backlog of slow entries", 64, (*drawer).slowPut, 20, false},
	{"all requests, a long history", 24, nil, 3000, false},
}

func (d *drawer) request(m mix) (string, proto.Message) {
	if m.favorite != nil && !d.one(4) {
		return m.favorite(d)
	}
	for {
		if kind := usualRequests[d.IntN(len(usualRequests))]; d.IntN(25) < kind.weight {
			return kind.draw(d)
		}
	}
}

// sender picks the user. For anyone but root, upstream checks each key of a put's lease, which takes
// it milliseconds for each put.
func (d *drawer) sender(request proto.Message) string {
	switch request.(type) {
	case *pb.LeaseTimeToLiveRequest, *pb.LeaseLeasesRequest, *pb.LeaseKeepAliveRequest:
		return root
	}
	costly := 0
	eachMessage(request.ProtoReflect(), func(m protoreflect.Message) {
		if p, is := m.Interface().(*pb.PutRequest); is && p.Lease != 0 {
			costly++
		}
	})
	if !d.one(1 + costly*costly) {
		return root
	}
	return []string{root, ann, ann, ann, bob}[d.IntN(5)]
}

func (d *drawer) watchRequest(oldest int64) *pb.WatchCreateRequest {
	q := &pb.WatchCreateRequest{PrevKv: d.one(2), Fragment: d.one(2), ProgressNotify: d.one(2),
		WatchId: d.Int64N(3)}
	if q.Key, q.RangeEnd = d.span(wideRange); d.one(3) {
		q.Key, q.RangeEnd = numberedKey(0), []byte(keyPrefixEnd)
	}
	if d.one(4) {
		q.Filters = []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_FilterType(d.IntN(2))}
	}
	if d.one(2) {
		q.StartRevision = max(oldest, min(d.revision(), d.shared.revision.Load()))
	}
	return q
}
