package main

// Differences that are meant. Each rule makes two answers alike where it applies, and only as far as what it says
// holds; each counts how often it was needed, and each has a test of its own. A rule is here for one of two reasons:
// upstream leaves the thing open (an order, a size, a moment), or the documentation says that we differ.

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
)

type rule struct {
	name, why string
	apply     func(o *op, ours, theirs *answer) // changes both; must leave alone what it does not mean
}

var rules = []rule{
	{"picked lease IDs", "a member chooses the ID of a lease that was granted with ID 0", applyPicked},
	{"time left of a lease", "whole seconds, read at two moments; each side's figure must fit its own clock", applyTimeLeft},
	{"order of leases", "soonest to end first, by clocks that differ; each side's order must fit its own clock", applyLeaseOrder},
	{"order of a lease's keys", "they come in no order", applyLeaseKeys},
	{"order of equal sort values", "the sort is not stable", applySortTies},
	{"order of alarms", "they come in no order", applyAlarmOrder},
	{"blanks in an alarm's text", "one or two, by the choice of a Go build", applyAlarmText},
	{"sizes of the store", "LMDB and bbolt fill their files in different ways", applyStoreSizes},
	{"entries applied", "upstream answers a request a moment before it counts its entry as applied", applyApplied},
	{"length of the log", "what only one of the two refuses without logging it, by other rules", applyLogLength},
	{"hash of the whole store", "it covers tables and marks of the store itself, not only what clients see", applyWholeHash},
	{"words of the protobuf parser", "they are the parser's own, and change from build to build", applyParserWords},
	{"deletion from a key on", "a txn that also puts inside is refused (doc/reference/differences.md)", applyFromKey},
	{"hash after a compaction at revision 0", "upstream answers with that compaction's hash from then on (deviations.md)", applyHashOfZero},
	{"zero byte in a string", "refused as malformed (doc/reference/differences.md)", applyZeroByte},
	{"invalid comparison", "refused; upstream gets it without a key (corrected.go)", applyInvalidCompare},
	{"leases in a stream of keys", "upstream leaves them out (doc/reference/guarantees.md)", applyStreamedLeases},
}

func one[T proto.Message](a *answer) (m T, ok bool) {
	if len(a.msgs) != 1 {
		return m, false
	}
	m, ok = a.msgs[0].(T)
	return m, ok
}

// both gives the messages when both sides sent exactly one of the kind.
func both[T proto.Message](ours, theirs *answer) (x, y T, ok bool) {
	x, okX := one[T](ours)
	y, okY := one[T](theirs)
	return x, y, okX && okY
}

// ---- leases -----------------------------------------------------------------------------------

func (a *answer) symbolOfLease(id int64) int64 {
	for k, picked := range a.picked {
		if picked == id {
			return zoneLease + k
		}
	}
	return id
}

func applyPicked(_ *op, ours, theirs *answer) {
	for _, a := range []*answer{ours, theirs} {
		for _, m := range a.msgs {
			switch m := m.(type) {
			case *pb.LeaseGrantResponse:
				m.ID = a.symbolOfLease(m.ID)
			case *pb.LeaseKeepAliveResponse:
				m.ID = a.symbolOfLease(m.ID)
			case *pb.LeaseTimeToLiveResponse:
				m.ID = a.symbolOfLease(m.ID)
			case *pb.LeaseLeasesResponse:
				for _, l := range m.Leases {
					l.ID = a.symbolOfLease(l.ID)
				}
			}
		}
	}
}

// windowOf finds when a lease ends, also when its ID was made a symbol before.
func (a *answer) windowOf(id int64) (window, bool) {
	if k, is := inZone(id, zoneLease); is {
		id = a.picked[k]
	}
	w, ok := a.expiry[id]
	return w, ok
}

const clockSlack = 1 // second: what is cut off, or counted by a coarse clock

func timeFits(a *answer, m *pb.LeaseTimeToLiveResponse) bool {
	w, known := a.windowOf(m.ID)
	if !known || m.GrantedTTL == 0 {
		return false
	}
	least := int64(math.Floor(w.from.Sub(a.asked.to).Seconds())) - clockSlack
	most := int64(math.Floor(w.to.Sub(a.asked.from).Seconds())) + clockSlack
	return m.TTL >= least && m.TTL <= most
}

func applyTimeLeft(_ *op, ours, theirs *answer) {
	x, y, ok := both[*pb.LeaseTimeToLiveResponse](ours, theirs)
	if ok && x.TTL != y.TTL && timeFits(ours, x) && timeFits(theirs, y) {
		x.TTL, y.TTL = 0, 0
	}
}

// orderFits tells whether leases may stand in this order: none after one that surely ends later.
func orderFits(a *answer, m *pb.LeaseLeasesResponse) bool {
	latest := time.Time{}
	for _, l := range m.Leases {
		w, known := a.windowOf(l.ID)
		if !known || w.to.Add(clockSlack*time.Second).Before(latest) {
			return false
		}
		if w.from.After(latest) {
			latest = w.from
		}
	}
	return true
}

func applyLeaseOrder(_ *op, ours, theirs *answer) {
	x, y, ok := both[*pb.LeaseLeasesResponse](ours, theirs)
	if !ok || !orderFits(ours, x) || !orderFits(theirs, y) {
		return
	}
	byID := func(a, b *pb.LeaseStatus) int { return cmp.Compare(a.ID, b.ID) }
	slices.SortFunc(x.Leases, byID)
	slices.SortFunc(y.Leases, byID)
}

func applyLeaseKeys(_ *op, ours, theirs *answer) {
	for _, a := range []*answer{ours, theirs} {
		for _, m := range a.msgs {
			if m, is := m.(*pb.LeaseTimeToLiveResponse); is {
				slices.SortFunc(m.Keys, bytes.Compare)
			}
		}
	}
}

// ---- ranges -----------------------------------------------------------------------------------

// sortValue is what a row is sorted by, in a form that compares.
func sortValue(r *pb.RangeRequest, kv *mvccpb.KeyValue) string {
	switch r.SortTarget {
	case pb.RangeRequest_VERSION:
		return fmt.Sprintf("%020d", kv.Version)
	case pb.RangeRequest_CREATE:
		return fmt.Sprintf("%020d", kv.CreateRevision)
	case pb.RangeRequest_MOD:
		return fmt.Sprintf("%020d", kv.ModRevision)
	case pb.RangeRequest_VALUE:
		if r.KeysOnly {
			return "" // the values are not in the answer
		}
		return string(kv.Value)
	default:
		return string(kv.Key)
	}
}

// alikeSorted makes two answers to one sorted Range alike if they have the same sort values row by row, and the same
// rows for each value but the last one: there a limit may have cut another choice of rows.
func alikeSorted(r *pb.RangeRequest, x, y *pb.RangeResponse, cutOff bool) {
	if r == nil || x == nil || y == nil || len(x.Kvs) != len(y.Kvs) || r.SortTarget == pb.RangeRequest_KEY {
		return
	}
	n := len(x.Kvs)
	for i := range n {
		if sortValue(r, x.Kvs[i]) != sortValue(r, y.Kvs[i]) {
			return
		}
	}
	sortGroups(r, x.Kvs)
	sortGroups(r, y.Kvs)
	if !cutOff || n == 0 {
		return
	}
	cut := firstOf(r, x.Kvs, sortValue(r, x.Kvs[n-1]))
	for _, m := range []*pb.RangeResponse{x, y} {
		for _, kv := range m.Kvs[cut:] {
			kv.Reset()
		}
	}
}

// firstOf is where the rows of the last value begin.
func firstOf(r *pb.RangeRequest, kvs []*mvccpb.KeyValue, last string) int {
	i := len(kvs)
	for i > 0 && sortValue(r, kvs[i-1]) == last {
		i--
	}
	return i
}

// sortGroups sorts rows of equal sort value by key.
func sortGroups(r *pb.RangeRequest, kvs []*mvccpb.KeyValue) {
	for i := 0; i < len(kvs); {
		j := i + 1
		for j < len(kvs) && sortValue(r, kvs[j]) == sortValue(r, kvs[i]) {
			j++
		}
		slices.SortFunc(kvs[i:j], func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Key, b.Key) })
		i = j
	}
}

func applySortTies(o *op, ours, theirs *answer) {
	c, is := o.act.(call)
	if !is {
		return
	}
	switch req := c.req.(type) {
	case *pb.RangeRequest:
		if x, y, ok := both[*pb.RangeResponse](ours, theirs); ok {
			alikeSorted(req, x, y, x.More && y.More)
		}
	case *pb.TxnRequest:
		if x, y, ok := both[*pb.TxnResponse](ours, theirs); ok {
			alikeTxn(req, x, y)
		}
	}
}

func alikeTxn(req *pb.TxnRequest, x, y *pb.TxnResponse) {
	if req == nil || x.GetSucceeded() != y.GetSucceeded() {
		return
	}
	ops := req.Failure
	if x.GetSucceeded() {
		ops = req.Success
	}
	if len(x.GetResponses()) != len(ops) || len(y.GetResponses()) != len(ops) {
		return
	}
	for i, o := range ops {
		rx, ry := x.Responses[i].GetResponseRange(), y.Responses[i].GetResponseRange()
		alikeSorted(o.GetRequestRange(), rx, ry, rx.GetMore() && ry.GetMore())
		if o.GetRequestTxn() != nil {
			alikeTxn(o.GetRequestTxn(), x.Responses[i].GetResponseTxn(), y.Responses[i].GetResponseTxn())
		}
	}
}

// ---- maintenance ------------------------------------------------------------------------------

func applyAlarmOrder(_ *op, ours, theirs *answer) {
	for _, a := range []*answer{ours, theirs} {
		for _, m := range a.msgs {
			switch m := m.(type) {
			case *pb.AlarmResponse:
				slices.SortFunc(m.Alarms, func(a, b *pb.AlarmMember) int {
					return cmp.Or(cmp.Compare(a.MemberID, b.MemberID), cmp.Compare(a.Alarm, b.Alarm))
				})
			case *pb.StatusResponse:
				slices.Sort(m.Errors)
			}
		}
	}
}

var alarmBlanks = regexp.MustCompile(`^(memberID:\d+) {1,2}(alarm:\S+) ?$`)

func applyAlarmText(_ *op, ours, theirs *answer) {
	for _, a := range []*answer{ours, theirs} {
		if m, is := one[*pb.StatusResponse](a); is {
			for i := range m.Errors {
				m.Errors[i] = alarmBlanks.ReplaceAllString(m.Errors[i], "$1 $2")
			}
			slices.Sort(m.Errors)
		}
	}
}

func applyStoreSizes(_ *op, ours, theirs *answer) {
	x, y, ok := both[*pb.StatusResponse](ours, theirs)
	sane := func(m *pb.StatusResponse) bool { return m.DbSizeInUse > 0 && m.DbSize >= m.DbSizeInUse }
	if ok && sane(x) && sane(y) {
		x.DbSize, x.DbSizeInUse, y.DbSize, y.DbSizeInUse = 0, 0, 0, 0
	}
}

func applyApplied(_ *op, ours, theirs *answer) {
	for _, a := range []*answer{ours, theirs} {
		if m, is := one[*pb.StatusResponse](a); is && m.RaftAppliedIndex+1 == m.RaftIndex {
			m.RaftAppliedIndex = m.RaftIndex
		}
	}
}

// applyLogLength: after what only one side logged the two logs differ by just so many entries.
func applyLogLength(_ *op, ours, theirs *answer) {
	x, y, ok := both[*pb.StatusResponse](ours, theirs)
	if ok && y.RaftIndex == x.RaftIndex+uint64(ours.logLead) && y.RaftAppliedIndex == x.RaftAppliedIndex+uint64(ours.logLead) {
		x.RaftIndex, x.RaftAppliedIndex = y.RaftIndex, y.RaftAppliedIndex
	}
}

func applyWholeHash(_ *op, ours, theirs *answer) {
	if x, y, ok := both[*pb.HashResponse](ours, theirs); ok {
		x.Hash, y.Hash = 0, 0
	}
}

var parserWords = regexp.MustCompile(`^(grpc: (?:error unmarshalling request|failed to unmarshal the received message): ).+`)

func applyParserWords(_ *op, ours, theirs *answer) {
	for _, a := range []*answer{ours, theirs} {
		if a.code == codes.Internal {
			a.text = parserWords.ReplaceAllString(a.text, "${1}*")
		}
	}
}

// ---- doc/reference/differences.md -----------------------------------------------------------------------

// agree takes their answer for ours.
func agree(ours, theirs *answer) {
	ours.code, ours.text, ours.details, ours.note, ours.msgs = theirs.code, theirs.text, theirs.details, theirs.note, theirs.msgs
}

// putsBelowDeletion tells whether a list of operations deletes from a key on and puts inside, nested ones included.
func putsBelowDeletion(ops []*pb.RequestOp) bool {
	for _, d := range ops {
		r := d.GetRequestDeleteRange()
		if r != nil && bytes.Equal(r.RangeEnd, []byte{0}) && slices.ContainsFunc(ops, func(o *pb.RequestOp) bool {
			return o.GetRequestPut() != nil && bytes.Compare(o.GetRequestPut().Key, r.Key) >= 0
		}) {
			return true
		}
	}
	return false
}

func applyFromKey(o *op, ours, theirs *answer) {
	c, is := o.act.(call)
	if !is {
		return
	}
	r, is := c.req.(*pb.TxnRequest)
	refused := ours.code == codes.InvalidArgument && strings.Contains(ours.text, "duplicate key")
	if is && refused && theirs.code == codes.NotFound && (putsBelowDeletion(r.Success) || putsBelowDeletion(r.Failure)) {
		agree(ours, theirs)
		theirs.entries++
	}
}

func applyHashOfZero(o *op, ours, theirs *answer) {
	c, is := o.act.(call)
	if !is {
		return
	}
	r, is := c.req.(*pb.HashKVRequest)
	x, y, ok := both[*pb.HashKVResponse](ours, theirs)
	if !is || !ok {
		return
	}
	_, maybe := inZone(r.Revision, zoneGone) // which is 0 then
	if (r.Revision <= 0 || maybe) && y.HashRevision == 0 && y.CompactRevision == -1 && x.HashRevision == x.Header.GetRevision() {
		x.Hash, x.HashRevision, x.CompactRevision = y.Hash, y.HashRevision, y.CompactRevision
	}
}

func applyZeroByte(o *op, ours, theirs *answer) {
	c, is := o.act.(call)
	if is && ours.code == codes.Internal && theirs.code == codes.NotFound && strings.Contains(c.String(), `\x00`) &&
		strings.HasPrefix(c.path, "/grpc.health.v1.") {
		agree(ours, theirs)
	}
}
