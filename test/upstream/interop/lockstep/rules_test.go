package main

import (
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/proto"
)

func said(m ...proto.Message) *answer { return &answer{msgs: m} }

func refused(code codes.Code, text string) *answer { return &answer{code: code, text: text} }

func ttlAnswer(ttl int64, from, to time.Time, asked time.Time) *answer {
	a := said(&pb.LeaseTimeToLiveResponse{ID: 1, TTL: ttl, GrantedTTL: 600})
	a.expiry = map[int64]window{1: {from, to}}
	a.asked = window{asked, asked}
	return a
}

func leaseList(begin time.Time, ids ...int64) *answer {
	m := &pb.LeaseLeasesResponse{}
	a := said(m)
	a.expiry = map[int64]window{}
	for _, id := range ids {
		m.Leases = append(m.Leases, &pb.LeaseStatus{ID: id})
		end := begin.Add(time.Duration(id) * 300 * time.Millisecond)
		a.expiry[id] = window{end, end}
	}
	return a
}

func rows(more bool, keysAndVersions ...any) *pb.RangeResponse {
	m := &pb.RangeResponse{More: more}
	for i := 0; i < len(keysAndVersions); i += 2 {
		kv := &mvccpb.KeyValue{Key: []byte(keysAndVersions[i].(string)), Version: int64(keysAndVersions[i+1].(int))}
		m.Kvs = append(m.Kvs, kv)
	}
	return m
}

func byVersion() *pb.RangeRequest {
	return &pb.RangeRequest{SortOrder: pb.RangeRequest_ASCEND, SortTarget: pb.RangeRequest_VERSION}
}

func inTxn(m *pb.RangeResponse) *pb.TxnResponse {
	inner := &pb.ResponseOp{Response: &pb.ResponseOp_ResponseRange{ResponseRange: m}}
	nested := &pb.TxnResponse{Succeeded: true, Responses: []*pb.ResponseOp{inner}}
	outer := &pb.ResponseOp{Response: &pb.ResponseOp_ResponseTxn{ResponseTxn: nested}}
	return &pb.TxnResponse{Responses: []*pb.ResponseOp{outer}}
}

func statusAnswer(change func(*pb.StatusResponse)) *answer {
	m := &pb.StatusResponse{DbSize: 10, DbSizeInUse: 5, RaftIndex: 7, RaftAppliedIndex: 7}
	change(m)
	return said(m)
}

// pair is two answers to one op, and whether they count as the same.
type pair struct {
	about        string
	o            *op
	ours, theirs *answer
	same         bool
}

func unary(path string, req proto.Message) *op { return &op{kind: "x", act: call{path, req}} }

func pairsOfRules() map[string][]pair {
	t0 := time.Now()
	t600 := t0.Add(600 * time.Second)
	none := unary("", &pb.StatusRequest{})
	picked := func(id int64, k int64) *answer {
		a := said(&pb.LeaseGrantResponse{ID: id, TTL: 60})
		a.picked = map[int64]int64{k: id}
		return a
	}
	leased := func(lease int64) *answer {
		return said(&pb.RangeStreamResponse{RangeResponse: &pb.RangeResponse{Kvs: []*mvccpb.KeyValue{{Lease: lease}}}})
	}
	stream := func(keysOnly bool) *op { return &op{act: rangeStream{&pb.RangeRequest{KeysOnly: keysOnly}}} }
	comparing := func(version int64) *op {
		c := &pb.Compare{Key: []byte("k"), Target: pb.Compare_MOD, TargetUnion: &pb.Compare_Version{Version: version}}
		return unary("", &pb.TxnRequest{Failure: []*pb.RequestOp{txnOp(&pb.TxnRequest{Compare: []*pb.Compare{c}})}})
	}
	operand := refused(codes.InvalidArgument, "etcdserver: comparison has the operand of another target")
	noKey := refused(codes.InvalidArgument, "etcdserver: key is not provided")
	alarms := func(ids ...uint64) *answer {
		m := &pb.AlarmResponse{}
		for _, id := range ids {
			m.Alarms = append(m.Alarms, &pb.AlarmMember{MemberID: id, Alarm: pb.AlarmType_NOSPACE})
		}
		return said(m)
	}
	texts := func(text ...string) *answer { return statusAnswer(func(m *pb.StatusResponse) { m.Errors = text }) }
	ahead := func(a *answer, by int64) *answer { a.logLead = by; return a }
	parser := "grpc: error unmarshalling request: "
	below := &pb.TxnRequest{Success: []*pb.RequestOp{
		deleteOp(&pb.DeleteRangeRequest{Key: []byte("m"), RangeEnd: []byte{0}}), putOp(&pb.PutRequest{Key: []byte("n")})}}
	above := &pb.TxnRequest{Success: []*pb.RequestOp{
		deleteOp(&pb.DeleteRangeRequest{Key: []byte("m"), RangeEnd: []byte{0}}), putOp(&pb.PutRequest{Key: []byte("a")})}}
	duplicate := func() *answer {
		return refused(codes.InvalidArgument, "etcdserver: duplicate key given in txn request")
	}
	noLease := func() *answer { return refused(codes.NotFound, "etcdserver: requested lease not found") }
	hash := func(hash uint32, compacted, at int64) *answer {
		return said(&pb.HashKVResponse{Header: &pb.ResponseHeader{Revision: 9}, Hash: hash, CompactRevision: compacted, HashRevision: at})
	}
	check := func(service string) *op {
		return unary("/grpc.health.v1.Health/Check", &healthpb.HealthCheckRequest{Service: service})
	}
	return map[string][]pair{
		"picked lease IDs": {
			{"the same lease", none, picked(77, 2), picked(88, 2), true},
			{"two leases", none, picked(77, 1), picked(88, 2), false},
			{"IDs that were not picked", none, said(&pb.LeaseGrantResponse{ID: 1}), said(&pb.LeaseGrantResponse{ID: 2}), false},
		},
		"time left of a lease": {
			{"each by its clock", none, ttlAnswer(590, t600, t600, t0.Add(10*time.Second)), ttlAnswer(580, t600, t600, t0.Add(20*time.Second)), true},
			{"ours is too long", none, ttlAnswer(597, t600, t600, t0.Add(10*time.Second)), ttlAnswer(580, t600, t600, t0.Add(20*time.Second)), false},
			{"theirs is too short", none, ttlAnswer(590, t600, t600, t0.Add(10*time.Second)), ttlAnswer(570, t600, t600, t0.Add(20*time.Second)), false},
			{"unknown to one", none, ttlAnswer(590, t600, t600, t0.Add(10*time.Second)), said(&pb.LeaseTimeToLiveResponse{ID: 1, TTL: -1}), false},
		},
		"order of leases": {
			{"too near to tell", none, leaseList(t0, 1, 2, 30), leaseList(t0, 2, 1, 30), true},
			{"one that ends later stands first", none, leaseList(t0, 30, 1, 2), leaseList(t0, 1, 2, 30), false},
			{"another lease", none, leaseList(t0, 1, 2), leaseList(t0, 1, 3), false},
		},
		"order of a lease's keys": {
			{"another order", none, said(&pb.LeaseTimeToLiveResponse{Keys: [][]byte{{1}, {2}}}), said(&pb.LeaseTimeToLiveResponse{Keys: [][]byte{{2}, {1}}}), true},
			{"another key", none, said(&pb.LeaseTimeToLiveResponse{Keys: [][]byte{{1}, {2}}}), said(&pb.LeaseTimeToLiveResponse{Keys: [][]byte{{1}, {3}}}), false},
		},
		"order of equal sort values": {
			{"equal ones swapped", unary("", byVersion()), said(rows(false, "a", 1, "b", 1, "c", 2)), said(rows(false, "b", 1, "a", 1, "c", 2)), true},
			{"unequal ones swapped", unary("", byVersion()), said(rows(false, "a", 1, "c", 2, "b", 1)), said(rows(false, "a", 1, "b", 1, "c", 2)), false},
			{"another row", unary("", byVersion()), said(rows(false, "a", 1, "b", 1)), said(rows(false, "a", 1, "x", 1)), false},
			{"another row where the limit cuts", unary("", byVersion()), said(rows(true, "a", 1, "b", 2)), said(rows(true, "a", 1, "x", 2)), true},
			{"another row before it", unary("", byVersion()), said(rows(true, "a", 1, "b", 2)), said(rows(true, "x", 1, "b", 2)), false},
			{"sorted by key", unary("", &pb.RangeRequest{}), said(rows(false, "a", 1, "b", 1)), said(rows(false, "b", 1, "a", 1)), false},
			{"in a nested txn", unary("", &pb.TxnRequest{Failure: []*pb.RequestOp{txnOp(&pb.TxnRequest{Success: []*pb.RequestOp{rangeOp(byVersion())}})}}),
				said(inTxn(rows(false, "a", 1, "b", 1))), said(inTxn(rows(false, "b", 1, "a", 1))), true},
			{"in a nested txn that is not sorted", unary("", &pb.TxnRequest{Failure: []*pb.RequestOp{txnOp(&pb.TxnRequest{Success: []*pb.RequestOp{rangeOp(&pb.RangeRequest{})}})}}),
				said(inTxn(rows(false, "a", 1, "b", 1))), said(inTxn(rows(false, "b", 1, "a", 1))), false},
		},
		"order of alarms": {
			{"another order", none, alarms(1, 2), alarms(2, 1), true},
			{"another alarm", none, alarms(1, 2), alarms(1, 3), false},
			{"texts", none, texts("a", "b"), texts("b", "a"), true},
		},
		"blanks in an alarm's text": {
			{"two", none, texts("memberID:5 alarm:NOSPACE"), texts("memberID:5  alarm:NOSPACE"), true},
			{"three", none, texts("memberID:5 alarm:NOSPACE"), texts("memberID:5   alarm:NOSPACE"), false},
			{"another member", none, texts("memberID:5 alarm:NOSPACE"), texts("memberID:6  alarm:NOSPACE"), false},
		},
		"sizes of the store": {
			{"another size", none, statusAnswer(func(m *pb.StatusResponse) { m.DbSize = 6 }), statusAnswer(func(m *pb.StatusResponse) {}), true},
			{"more in use than there is", none, statusAnswer(func(m *pb.StatusResponse) { m.DbSize = 4 }), statusAnswer(func(m *pb.StatusResponse) {}), false},
			{"another quota", none, statusAnswer(func(m *pb.StatusResponse) { m.DbSizeQuota = 4 }), statusAnswer(func(m *pb.StatusResponse) {}), false},
		},
		"entries applied": {
			{"one behind", none, statusAnswer(func(m *pb.StatusResponse) {}), statusAnswer(func(m *pb.StatusResponse) { m.RaftAppliedIndex = 6 }), true},
			{"two behind", none, statusAnswer(func(m *pb.StatusResponse) {}), statusAnswer(func(m *pb.StatusResponse) { m.RaftAppliedIndex = 5 }), false},
		},
		"length of the log": {
			{"as explained", none, ahead(statusAnswer(func(m *pb.StatusResponse) {}), 2), statusAnswer(func(m *pb.StatusResponse) { m.RaftIndex, m.RaftAppliedIndex = 9, 9 }), true},
			{"not explained", none, ahead(statusAnswer(func(m *pb.StatusResponse) {}), 1), statusAnswer(func(m *pb.StatusResponse) { m.RaftIndex, m.RaftAppliedIndex = 9, 9 }), false},
		},
		"hash of the whole store": {
			{"another hash", none, said(&pb.HashResponse{Hash: 1}), said(&pb.HashResponse{Hash: 2}), true},
			{"another revision", none, said(&pb.HashResponse{Header: &pb.ResponseHeader{Revision: 1}}), said(&pb.HashResponse{Header: &pb.ResponseHeader{Revision: 2}}), false},
			{"HashKV", none, said(&pb.HashKVResponse{Hash: 1}), said(&pb.HashKVResponse{Hash: 2}), false},
		},
		"words of the protobuf parser": {
			{"other words", none, refused(codes.Internal, parser+"a"), refused(codes.Internal, parser+"b"), true},
			{"another code", none, refused(codes.Internal, parser+"a"), refused(codes.Unknown, parser+"a"), false},
			{"another error", none, refused(codes.Internal, "a"), refused(codes.Internal, "b"), false},
			{"no words", none, refused(codes.Internal, parser), refused(codes.Internal, parser+"b"), false},
		},
		"deletion from a key on": {
			{"a put inside", unary("", below), duplicate(), noLease(), true},
			{"no put inside", unary("", above), duplicate(), noLease(), false},
			{"taken by theirs", unary("", below), duplicate(), said(&pb.TxnResponse{}), false},
			{"taken by ours", unary("", below), said(&pb.TxnResponse{}), noLease(), false},
		},
		"hash after a compaction at revision 0": {
			{"theirs is that one's", unary("", &pb.HashKVRequest{}), hash(1, 0, 9), hash(2, -1, 0), true},
			{"at the compacted revision", unary("", &pb.HashKVRequest{Revision: gone(0)}), hash(1, 0, 9), hash(2, -1, 0), true},
			{"theirs is not", unary("", &pb.HashKVRequest{}), hash(1, 0, 9), hash(2, 0, 9), false},
			{"at a revision", unary("", &pb.HashKVRequest{Revision: 9}), hash(1, 0, 9), hash(2, -1, 0), false},
			{"ours is not of the present", unary("", &pb.HashKVRequest{}), hash(1, 0, 8), hash(2, -1, 0), false},
		},
		"invalid comparison": {
			{"another target's operand", comparing(1), operand, noKey, true},
			{"an operand of zero", comparing(0), operand, noKey, false},
			{"taken by ours", comparing(1), said(&pb.TxnResponse{}), noKey, false},
			{"refused earlier by theirs", comparing(1), operand, duplicate(), false},
		},
		"leases in a stream of keys": {
			{"left out", stream(true), leased(7), leased(0), true},
			{"another lease", stream(true), leased(7), leased(8), false},
			{"with values", stream(false), leased(7), leased(0), false},
		},
		"zero byte in a string": {
			{"a zero byte", check("a\x00b"), refused(codes.Internal, "x"), refused(codes.NotFound, "unknown service"), true},
			{"none", check("ab"), refused(codes.Internal, "x"), refused(codes.NotFound, "unknown service"), false},
			{"taken by ours", check("a\x00b"), said(&healthpb.HealthCheckResponse{}), refused(codes.NotFound, "unknown service"), false},
		},
	}
}

// Each rule makes alike what it means, nothing else, and nothing without it.
func TestRules(t *testing.T) {
	pairs := pairsOfRules()
	for _, r := range rules {
		if len(pairs[r.name]) == 0 {
			t.Errorf("rule %q has no test", r.name)
		}
		for _, p := range pairs[r.name] {
			c := &comparer{tally: newTally(), rules: []rule{r}, logLead: p.ours.logLead}
			if left := c.compare(p.o, p.ours.clone(), p.theirs.clone()); (left == "") != p.same {
				t.Errorf("%s: %s: same should be %v: %s", r.name, p.about, p.same, left)
			}
			if hits := c.tally.rules[r.name]; (hits == 1) != p.same {
				t.Errorf("%s: %s: %d hits", r.name, p.about, hits)
			}
			if left := (&comparer{tally: newTally()}).compare(p.o, p.ours.clone(), p.theirs.clone()); left == "" {
				t.Errorf("%s: %s: no difference without the rule", r.name, p.about)
			}
		}
		delete(pairs, r.name)
	}
	for name := range pairs {
		t.Errorf("a test for %q, which is no rule", name)
	}
}

// What a rule does not mean differs under all of them together, too.
func TestRulesTogether(t *testing.T) {
	for name, pairs := range pairsOfRules() {
		for _, p := range pairs {
			c := &comparer{tally: newTally(), rules: rules, logLead: p.ours.logLead}
			if left := c.compare(p.o, p.ours.clone(), p.theirs.clone()); (left == "") != p.same {
				t.Errorf("%s: %s: same should be %v: %s", name, p.about, p.same, left)
			}
		}
	}
}

// An entry that only their log has is remembered for the next Status.
func TestLogLead(t *testing.T) {
	c := &comparer{tally: newTally(), rules: rules}
	both := unary("", &pb.TxnRequest{Success: []*pb.RequestOp{
		deleteOp(&pb.DeleteRangeRequest{Key: []byte("m"), RangeEnd: []byte{0}}),
		putOp(&pb.PutRequest{Key: []byte("n")})}})
	duplicate := refused(codes.InvalidArgument, "etcdserver: duplicate key given in txn request")
	if left := c.compare(both, duplicate, refused(codes.NotFound, "x")); left != "" {
		t.Fatal(left)
	}
	behind := statusAnswer(func(m *pb.StatusResponse) { m.RaftIndex, m.RaftAppliedIndex = 6, 6 })
	same := func(*pb.StatusResponse) {}
	if left := c.compare(unary("", &pb.StatusRequest{}), behind, statusAnswer(same)); left != "" {
		t.Error(left)
	}
	if left := c.compare(unary("", &pb.StatusRequest{}), statusAnswer(same), statusAnswer(same)); left == "" {
		t.Error("a log that is as long as theirs is one entry too long")
	}
	if slices.Contains(everyKind, "x") {
		t.Error("the tests' kind is one of the generator's")
	}
}
