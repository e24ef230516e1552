package main

// The list of requests of a seed. Keys come from a small set with skew, so that they meet; revisions are now, gone, to
// come, or nonsense; every option of every request is set now and then.

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"syscall"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

type gen struct {
	r           *rand.Rand
	keys        [][]byte
	ops         []*op
	future      int // streams made for watchers that start in the future
	shorts      int64
	compactions int
	picked      int64 // leases granted so far whose ID the member picks
}

const (
	streams      = 4   // of watchers that start now or in the past
	futureStream = 100 // and on: one for each watcher that starts later
	leaseIDs     = 14
	wideBytes    = 600 * 1024
	maxTxnOps    = 128
	ownID        = uint64(13195394291058371180) // of both members, since they say that they are to be found in the same place
)

// generate gives the first n requests of a seed, and what ends a run.
func generate(seed uint64, n int) []*op {
	g := &gen{r: rand.New(rand.NewPCG(seed, 0x657463642d696e2d))}
	g.makeKeys()
	total := 0
	for _, k := range kinds {
		total += k.weight
	}
	for len(g.ops) < n {
		at := g.r.IntN(total)
		for _, k := range kinds {
			if at -= k.weight; at < 0 {
				k.make(g)
				break
			}
		}
	}
	g.ops = g.ops[:n]
	g.last()
	return g.ops
}

func (g *gen) add(kind string, act action) { g.ops = append(g.ops, &op{kind: kind, act: act}) }
func (g *gen) read(kind string, act action) {
	g.ops = append(g.ops, &op{kind: kind, act: act, read: true})
}

// one in n.
func (g *gen) one(n int) bool { return g.r.IntN(n) == 0 }

func choose[T any](g *gen, from ...T) T { return from[g.r.IntN(len(from))] }

func (g *gen) makeKeys() {
	for i := range 24 {
		g.keys = append(g.keys, fmt.Appendf(nil, "k%02d", i))
	}
	for _, k := range []string{"a", "a/", "a/b", "a/b/c", "b\x00", "b", "b\x00\x00", "\x00", "\xff", "\xff\xff", "z"} {
		g.keys = append(g.keys, []byte(k))
	}
	g.keys = append(g.keys, bytes.Repeat([]byte("wide"), 200), bytes.Repeat([]byte("k1"), 260))
	g.r.Shuffle(len(g.keys), func(i, j int) { g.keys[i], g.keys[j] = g.keys[j], g.keys[i] })
}

// key gives one of the set, the first ones far more often.
func (g *gen) key() []byte {
	if g.one(60) {
		return fmt.Appendf(nil, "bulk/%03d", g.r.IntN(100))
	}
	f := g.r.Float64()
	return g.keys[int(f*f*float64(len(g.keys)))]
}

func successor(key []byte) []byte {
	end := bytes.Clone(key)
	for i := len(end) - 1; i >= 0; i-- {
		if end[i] < 0xff {
			end[i]++
			return end[:i+1]
		}
	}
	return []byte{0}
}

// span gives a key and a range_end in every form.
func (g *gen) span() (key, end []byte) {
	key = g.key()
	switch g.r.IntN(16) {
	case 0:
		return []byte{0}, []byte{0}
	case 1:
		return key, []byte{0}
	case 2, 3:
		return key, successor(key)
	case 4, 5:
		return key, g.key()
	case 6:
		return key, append(bytes.Clone(key), 0)
	case 7:
		return key[:1], successor(key[:1])
	case 8:
		return choose(g, []byte("bulk/"), []byte("bulk/0"), []byte("k")), choose(g, []byte("bulk0"), []byte("bulk/5"), []byte("l"))
	case 9:
		return key, key
	default:
		return key, nil
	}
}

// revision is one to read at: mostly none.
func (g *gen) revision() int64 {
	switch g.r.IntN(24) {
	case 0, 1, 2, 3, 4:
		return now(-g.r.Int64N(40))
	case 5:
		return now(choose[int64](g, 1, 2, 1000))
	case 6, 7:
		return gone(g.r.Int64N(4))
	case 8:
		return gone(-1 - g.r.Int64N(3))
	case 9:
		return choose[int64](g, 1, -1, -7, 2, math.MaxInt64, math.MinInt64)
	default:
		return 0
	}
}

// some is a revision for filters and compares: one that keys of the set may have.
func (g *gen) some() int64 {
	if g.one(12) {
		return choose[int64](g, 0, -1, 1, math.MaxInt64)
	}
	return now(-g.r.Int64N(60))
}

func (g *gen) lease() int64 {
	if g.one(30) {
		return choose[int64](g, 77777, -77777, math.MaxInt64)
	}
	return leaseID(g.r.IntN(leaseIDs))
}

func leaseID(k int) int64 {
	return []int64{1, 2, 3, 4, 5, 6, 7, 8, 9, 1 << 33, math.MaxInt64 - 1, -5, -math.MaxInt64, 0x7fffffff}[k]
}

func (g *gen) value() []byte {
	switch {
	case g.one(400):
		return bytes.Repeat([]byte{byte(g.r.IntN(256))}, g.r.IntN(wideBytes))
	case g.one(20):
		return nil
	case g.one(10):
		return bytes.Repeat([]byte{byte(g.r.IntN(256))}, g.r.IntN(3000))
	case g.one(25): // our store splits it, and compresses it unless it is of all bytes
		value, letters := make([]byte, g.r.IntN(12000)), choose(g, 4, 16, 256)
		for i := range value {
			value[i] = byte(g.r.IntN(letters))
		}
		return value
	default:
		return fmt.Appendf(nil, "v%d", g.r.IntN(6))
	}
}

// ---- kinds ------------------------------------------------------------------------------------

type kind struct {
	weight int
	make   func(*gen)
}

var kinds = []kind{
	{2500, (*gen).rangeOp}, {450, (*gen).rangeStreamOp}, {2300, (*gen).putOp}, {450, (*gen).deleteOp}, {1800, (*gen).txnOp},
	{25, (*gen).bulk}, {6, (*gen).longEpisode}, {25, (*gen).compactOp},
	{260, (*gen).grantOp}, {120, (*gen).revokeOp}, {260, (*gen).renewOp}, {260, (*gen).ttlOp}, {120, (*gen).leasesOp},
	{160, (*gen).hashKVOp}, {15, (*gen).hashOp}, {120, (*gen).statusOp}, {100, (*gen).memberListOp}, {12, (*gen).defragmentOp}, {4, (*gen).snapshotOp},
	{40, (*gen).alarmOp}, {5, (*gen).alarmEpisode},
	{80, (*gen).watchCreateOp}, {35, (*gen).watchCancelOp}, {20, (*gen).watchProgressOp}, {8, (*gen).watchOtherOp},
	{70, (*gen).healthOp}, {100, (*gen).rawOp}, {10, (*gen).tooLarge}, {6, (*gen).overReceiveLimit}, {8, (*gen).tooManyOps},
	{8, (*gen).deepTxn}, {8, (*gen).fromKeyTxn}, {4, (*gen).expireOp}, {3, (*gen).restartOp}, {3, (*gen).fullStore},
}

// everyKind names all kinds of request, for counting those that never came.
var everyKind = []string{
	"Range", "RangeStream", "Put", "DeleteRange", "Txn", "Txn of many puts", "Txn of too many operations", "Txn nested deep",
	"Txn deleting from a key", "Compact", "LeaseGrant", "LeaseRevoke", "LeaseKeepAlive", "LeaseTimeToLive", "LeaseLeases",
	"lease expiry", "HashKV", "Hash", "Status", "MemberList", "Defragment", "Snapshot", "Alarm", "WatchCreate", "WatchCancel",
	"WatchProgress", "empty WatchRequest", "Health.Check", "Health.List", "malformed call", "request too large",
	"request over the receive limit", "restart", "restart above the quota",
}

func (g *gen) rangeRequest() *pb.RangeRequest {
	r := &pb.RangeRequest{Revision: g.revision(), Serializable: g.one(2), KeysOnly: g.one(8), CountOnly: g.one(8)}
	r.Key, r.RangeEnd = g.span()
	if g.one(150) {
		r.Key = nil
	}
	if g.one(3) {
		r.Limit = choose[int64](g, 1, 1, 2, 3, 5, 12, 40, 1000, -1, math.MaxInt64, math.MaxInt64-1)
	}
	if g.one(3) {
		r.SortOrder = pb.RangeRequest_SortOrder(g.r.IntN(3))
		r.SortTarget = pb.RangeRequest_SortTarget(g.r.IntN(5))
	}
	if g.one(100) {
		r.SortOrder = pb.RangeRequest_SortOrder(choose(g, 3, -1, 77))
	}
	if g.one(100) {
		r.SortTarget = pb.RangeRequest_SortTarget(choose(g, 5, -1, 77))
	}
	if g.one(5) {
		for _, field := range []*int64{&r.MinModRevision, &r.MaxModRevision, &r.MinCreateRevision, &r.MaxCreateRevision} {
			if g.one(3) {
				*field = g.some()
			}
		}
	}
	return r
}

func (g *gen) rangeOp() { g.read("Range", call{"/etcdserverpb.KV/Range", g.rangeRequest()}) }

func (g *gen) rangeStreamOp() {
	r := g.rangeRequest()
	if !g.one(6) {
		r.SortOrder, r.SortTarget = pb.RangeRequest_SortOrder(g.r.IntN(2)), pb.RangeRequest_KEY
		r.MinModRevision, r.MaxModRevision, r.MinCreateRevision, r.MaxCreateRevision = 0, 0, 0, 0
	}
	g.read("RangeStream", rangeStream{r})
}

func (g *gen) putRequest() *pb.PutRequest {
	r := &pb.PutRequest{Key: g.key(), Value: g.value(), PrevKv: g.one(4)}
	if g.one(200) {
		r.Key = nil
	}
	if g.one(5) {
		r.Lease = g.lease()
	}
	if g.one(15) {
		r.IgnoreValue = true
		if !g.one(4) {
			r.Value = nil
		}
	}
	if g.one(15) {
		r.IgnoreLease = true
		if !g.one(4) {
			r.Lease = 0
		}
	}
	return r
}

func (g *gen) putOp() { g.add("Put", call{"/etcdserverpb.KV/Put", g.putRequest()}) }

func (g *gen) deleteRequest() *pb.DeleteRangeRequest {
	r := &pb.DeleteRangeRequest{PrevKv: g.one(3)}
	r.Key, r.RangeEnd = g.span()
	if !g.one(4) && len(r.RangeEnd) != 0 { // or the store is always empty
		r.RangeEnd = append(bytes.Clone(r.Key), 0)
	}
	if g.one(80) {
		r.Key = nil
	}
	return r
}

func (g *gen) deleteOp() {
	g.add("DeleteRange", call{"/etcdserverpb.KV/DeleteRange", g.deleteRequest()})
}

// bulk fills a prefix, for streams of more than one chunk and sorts of many rows.
func (g *gen) bulk() {
	r := &pb.TxnRequest{}
	size := choose(g, 10, 10, 10, 30000)
	first := g.r.IntN(20)
	if size > 10 {
		first = 70
	}
	for i := range 100 - first {
		put := &pb.PutRequest{Key: fmt.Appendf(nil, "bulk/%03d", first+i), Value: bytes.Repeat([]byte{byte('a' + g.r.IntN(6))}, size)}
		r.Success = append(r.Success, putOp(put))
	}
	g.add("Txn of many puts", call{"/etcdserverpb.KV/Txn", r})
}

func (g *gen) compactOp() {
	r := &pb.CompactionRequest{Revision: now(-g.r.Int64N(30)), Physical: g.one(2)}
	switch g.r.IntN(8) {
	case 0:
		r.Revision = gone(-g.r.Int64N(3))
	case 1:
		r.Revision = now(choose[int64](g, 1, 100))
	case 2:
		r.Revision = choose[int64](g, 0, -1, math.MinInt64, math.MaxInt64)
	}
	if g.compactions++; g.compactions == 1 && g.one(3) {
		r.Revision = 0 // only the first one of a store may be
	}
	g.add("Compact", compact{r})
}

func (g *gen) grantOp() {
	r := &pb.LeaseGrantRequest{ID: g.lease(), TTL: choose[int64](g, 600, 601, 1000, 3600, 86400, 9000000000)}
	pick := pickedNone
	if g.one(20) {
		r.ID, pick = 0, g.picked
		g.picked++
	} else if g.one(20) {
		r.TTL = choose[int64](g, 9000000001, math.MaxInt64)
	}
	g.add("LeaseGrant", grant{r, pick})
}

// anyLease is one of the set or one that a member picked.
func (g *gen) anyLease() int64 {
	if g.one(10) {
		return zoneLease + max(0, g.picked-g.r.Int64N(5))
	}
	return g.lease()
}

func (g *gen) revokeOp() {
	g.add("LeaseRevoke", call{"/etcdserverpb.Lease/LeaseRevoke", &pb.LeaseRevokeRequest{ID: g.anyLease()}})
}

func (g *gen) renewOp() { g.add("LeaseKeepAlive", renew{&pb.LeaseKeepAliveRequest{ID: g.anyLease()}}) }

func (g *gen) ttlOp() {
	r := &pb.LeaseTimeToLiveRequest{ID: g.anyLease(), Keys: g.one(2)}
	g.read("LeaseTimeToLive", ask{call{"/etcdserverpb.Lease/LeaseTimeToLive", r}})
}

func (g *gen) leasesOp() {
	g.read("LeaseLeases", ask{call{"/etcdserverpb.Lease/LeaseLeases", &pb.LeaseLeasesRequest{}}})
}

func (g *gen) hashKVOp() {
	g.read("HashKV", call{"/etcdserverpb.Maintenance/HashKV", &pb.HashKVRequest{Revision: g.revision()}})
}

func (g *gen) hashOp() { g.read("Hash", call{"/etcdserverpb.Maintenance/Hash", &pb.HashRequest{}}) }

func (g *gen) statusOp() {
	g.read("Status", call{"/etcdserverpb.Maintenance/Status", &pb.StatusRequest{}})
}

func (g *gen) memberListOp() {
	g.read("MemberList", call{"/etcdserverpb.Cluster/MemberList", &pb.MemberListRequest{Linearizable: g.one(2)}})
}

func (g *gen) defragmentOp() {
	g.add("Defragment", call{"/etcdserverpb.Maintenance/Defragment", &pb.DefragmentRequest{}})
}

func (g *gen) snapshotOp() { g.add("Snapshot", snapshot{}) }

func (g *gen) alarm(action pb.AlarmRequest_AlarmAction, id uint64, alarm pb.AlarmType) {
	g.add("Alarm", call{"/etcdserverpb.Maintenance/Alarm", &pb.AlarmRequest{Action: action, MemberID: id, Alarm: alarm}})
}

func (g *gen) alarmOp() {
	id := choose[uint64](g, 0, 5, 7, math.MaxUint64)
	switch g.r.IntN(4) {
	case 0: // one that hinders nothing
		g.alarm(pb.AlarmRequest_ACTIVATE, id, choose[pb.AlarmType](g, 0, 9, -3))
	case 1:
		g.alarm(pb.AlarmRequest_DEACTIVATE, id, choose[pb.AlarmType](g, 0, 1, 2, 9, -3))
	default:
		g.alarm(pb.AlarmRequest_GET, id, choose[pb.AlarmType](g, 0, 0, 1, 2, 9))
	}
}

// alarmEpisode raises one or two alarms, sends requests, and ends them.
func (g *gen) alarmEpisode() {
	raised := map[pb.AlarmType]uint64{}
	for range 1 + g.r.IntN(2) {
		kind, id := choose(g, pb.AlarmType_NOSPACE, pb.AlarmType_CORRUPT), choose[uint64](g, 1, 99, math.MaxUint64)
		if _, is := raised[kind]; !is {
			g.alarm(pb.AlarmRequest_ACTIVATE, id, kind)
			raised[kind] = id
		}
	}
	for range 6 + g.r.IntN(12) {
		choose(g, (*gen).putOp, (*gen).txnOp, (*gen).deleteOp, (*gen).grantOp, (*gen).revokeOp, (*gen).rangeOp, (*gen).statusOp,
			(*gen).renewOp, (*gen).alarmOp)(g)
	}
	g.alarm(pb.AlarmRequest_GET, 0, 0)
	for _, kind := range []pb.AlarmType{pb.AlarmType_NOSPACE, pb.AlarmType_CORRUPT} {
		if id, is := raised[kind]; is {
			g.alarm(pb.AlarmRequest_DEACTIVATE, id, kind)
		}
	}
}

func (g *gen) watchCreateOp() {
	r := &pb.WatchCreateRequest{PrevKv: g.one(3), Fragment: g.one(4), ProgressNotify: g.one(4)}
	r.Key, r.RangeEnd = g.span()
	if g.one(3) {
		r.Key, r.RangeEnd = []byte{0}, []byte{0}
	}
	if g.one(30) {
		r.Key = nil
	}
	if g.one(4) {
		r.Filters = append(r.Filters, choose[pb.WatchCreateRequest_FilterType](g, 0, 1, 1, 7))
	}
	if g.one(12) {
		r.Filters = append(r.Filters, choose[pb.WatchCreateRequest_FilterType](g, 0, 1))
	}
	if g.one(3) {
		r.WatchId = choose[int64](g, 1, 2, 3, 5, -3, math.MaxInt64, math.MinInt64)
	}
	slot := g.r.IntN(streams)
	switch g.r.IntN(10) {
	case 0, 1, 2:
		r.StartRevision = now(-g.r.Int64N(60))
	case 3:
		r.StartRevision = gone(g.r.Int64N(3))
	case 4:
		r.StartRevision = gone(-1 - g.r.Int64N(5))
	case 5:
		r.StartRevision = choose[int64](g, -1, math.MinInt64)
	case 6:
		r.StartRevision = now(choose[int64](g, 1, 2, 20, 300))
		slot = futureStream + g.future
		g.future++
	}
	g.add("WatchCreate", watchCreate{slot, r})
}

func (g *gen) watchCancelOp() {
	g.add("WatchCancel", watchCancel{g.r.IntN(streams), choose[int64](g, 0, 0, 1, 2, 3, 4, 5, 6, -3, 77)})
}

func (g *gen) watchProgressOp() { g.add("WatchProgress", watchProgress{g.r.IntN(streams)}) }

func (g *gen) watchOtherOp() { g.add("empty WatchRequest", watchOther{g.r.IntN(streams)}) }

func (g *gen) expireOp() {
	g.shorts++
	e := expire{id: 5000 + g.shorts, ttl: choose[int64](g, -5, 0, 1, 2)}
	seen := map[string]bool{}
	for range g.r.IntN(6) {
		if k := string(g.key()); !seen[k] {
			e.keys, seen[k] = append(e.keys, k), true
		}
	}
	g.add("lease expiry", e)
}

func (g *gen) restartOp() {
	g.add("restart", restart{choose(g, syscall.SIGTERM, syscall.SIGKILL), largeQuota})
}

// fullStore gives both members a quota that they are above of, for a while: what grows the store is refused before it
// is logged, with an alarm that stays until it is cleared.
func (g *gen) fullStore() {
	g.add("restart above the quota", restart{syscall.SIGTERM, 1})
	for range 15 + g.r.IntN(25) {
		choose(g, (*gen).putOp, (*gen).txnOp, (*gen).deleteOp, (*gen).grantOp, (*gen).revokeOp, (*gen).rangeOp, (*gen).statusOp,
			(*gen).renewOp, (*gen).alarmOp, (*gen).clearNoSpace, (*gen).compactOp, (*gen).tooLarge)(g)
	}
	g.add("restart", restart{syscall.SIGKILL, largeQuota})
	g.rangeOp()
	g.putOp()
	g.clearNoSpace()
}

// clearNoSpace ends the alarm of the member itself.
func (g *gen) clearNoSpace() { g.alarm(pb.AlarmRequest_DEACTIVATE, ownID, pb.AlarmType_NOSPACE) }

// last looks at the whole state, and at the watchers.
func (g *gen) last() {
	all := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}
	for _, revision := range []int64{0, gone(0), gone(1), now(-10), now(-3)} {
		at := proto.Clone(all).(*pb.RangeRequest)
		at.Revision = revision
		g.read("Range", call{"/etcdserverpb.KV/Range", at})
		g.read("HashKV", call{"/etcdserverpb.Maintenance/HashKV", &pb.HashKVRequest{Revision: revision}})
	}
	for k := range leaseIDs {
		r := &pb.LeaseTimeToLiveRequest{ID: leaseID(k), Keys: true}
		g.read("LeaseTimeToLive", ask{call{"/etcdserverpb.Lease/LeaseTimeToLive", r}})
	}
	g.add("end", finish{})
}
