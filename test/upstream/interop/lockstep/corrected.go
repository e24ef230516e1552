package main

// Upstream's faults that we correct (doc/reference/guarantees.md).
//
// Masking a wrong answer would leave ours unchecked. So upstream gets a request of the same meaning
// that it answers correctly, and the two answers must then be equal.

import (
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
)

// spelledOut returns the request that upstream gets in place of `request`, which stays as it is.
func spelledOut(request proto.Message) proto.Message {
	switch q := request.(type) {
	case *pb.RangeRequest:
		q = proto.CloneOf(q)
		spellRange(q)
		return q
	case *pb.TxnRequest:
		q = proto.CloneOf(q)
		spellTxn(q)
		return q
	case *pb.HashKVRequest:
		q = proto.CloneOf(q)
		q.Revision = max(q.Revision, 0)
		return q
	}
	return request
}

// spellRange states the order and the revision. It asks for the values, since upstream gives leases
// only with them; dropValues takes them out again.
func spellRange(q *pb.RangeRequest) {
	if q.SortOrder == pb.RangeRequest_NONE && q.SortTarget != pb.RangeRequest_KEY {
		q.SortOrder = pb.RangeRequest_ASCEND
	}
	q.Revision, q.KeysOnly = max(q.Revision, 0), false
}

// spellTxn also takes the key from each invalid comparison, so that upstream refuses the request at
// the same step of its checks. It returns whether there was one.
func spellTxn(q *pb.TxnRequest) (invalid bool) {
	for _, c := range q.Compare {
		if len(c.Key) != 0 && !isValid(c) {
			c.Key, invalid = nil, true
		}
	}
	for _, ops := range [][]*pb.RequestOp{q.Success, q.Failure} {
		for _, o := range ops {
			if r := o.GetRequestRange(); r != nil {
				spellRange(r)
			} else if t := o.GetRequestTxn(); t != nil && spellTxn(t) {
				invalid = true
			}
		}
	}
	return invalid
}

func isValid(c *pb.Compare) bool {
	given := map[pb.Compare_CompareTarget]bool{pb.Compare_VERSION: c.GetVersion() != 0,
		pb.Compare_CREATE: c.GetCreateRevision() != 0, pb.Compare_MOD: c.GetModRevision() != 0,
		pb.Compare_VALUE: len(c.GetValue()) != 0 && string(c.GetValue()) != "0", pb.Compare_LEASE: c.GetLease() != 0}
	for target, has := range given {
		if has && target != c.Target {
			return false
		}
	}
	_, knownTarget := given[c.Target]
	_, knownResult := pb.Compare_CompareResult_name[int32(c.Result)]
	return knownTarget && knownResult
}

// dropValues turns the response to spelledOut(request) into the response to `request`.
func dropValues(request, response proto.Message) {
	switch q := request.(type) {
	case *pb.RangeRequest:
		m, _ := response.(*pb.RangeResponse)
		for i := 0; q.GetKeysOnly() && i < len(m.GetKvs()); i++ {
			m.Kvs[i].Value = nil
		}
	case *pb.TxnRequest:
		m, _ := response.(*pb.TxnResponse)
		ops := q.GetFailure()
		if m.GetSucceeded() {
			ops = q.GetSuccess()
		}
		for i, r := range m.GetResponses()[:min(len(ops), len(m.GetResponses()))] {
			dropValues(ops[i].GetRequestRange(), r.GetResponseRange())
			dropValues(ops[i].GetRequestTxn(), r.GetResponseTxn())
		}
	}
}

func applyInvalidCompare(o *op, ours, theirs *answer) {
	c, _ := o.act.(call)
	q, is := c.req.(*pb.TxnRequest)
	refused := ours.code == codes.InvalidArgument && strings.HasPrefix(ours.text, "etcdserver: comparison has ")
	if is && refused && theirs.text == rpctypes.ErrorDesc(rpctypes.ErrGRPCEmptyKey) && spellTxn(proto.CloneOf(q)) {
		agree(ours, theirs)
	}
}

// applyStreamedLeases is for a RangeStream, whose chunks would be others with the values.
func applyStreamedLeases(o *op, ours, _ *answer) {
	if stream, is := o.act.(rangeStream); !is || !stream.req.KeysOnly {
		return
	}
	for _, m := range ours.msgs {
		for _, kv := range m.(*pb.RangeStreamResponse).GetRangeResponse().GetKvs() {
			kv.Lease = 0
		}
	}
}
