package main

import (
	"bytes"
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func putOp(r *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: r}}
}

func rangeOp(r *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
}

func deleteOp(r *pb.DeleteRangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: r}}
}

func txnOp(r *pb.TxnRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: r}}
}

// txnStyle is what one Txn is made of: `apart` keeps its puts from each other, `readOnly` has ranges only.
type txnStyle struct {
	apart, readOnly bool
	taken           map[string]bool
}

func (g *gen) txnOp() {
	style := &txnStyle{apart: !g.one(4), readOnly: g.one(6), taken: map[string]bool{}}
	r := g.txnRequest(style, 1+g.r.IntN(3))
	g.ops = append(g.ops, &op{kind: "Txn", act: call{"/etcdserverpb.KV/Txn", r}, read: style.readOnly && flat(r)})
}

// flat tells whether a Txn holds ranges only, and so is a read.
func flat(r *pb.TxnRequest) bool {
	for _, ops := range [][]*pb.RequestOp{r.Success, r.Failure} {
		for _, o := range ops {
			if o.GetRequestRange() == nil {
				return false
			}
		}
	}
	return true
}

func (g *gen) txnRequest(style *txnStyle, depth int) *pb.TxnRequest {
	r := &pb.TxnRequest{}
	for range g.r.IntN(3) {
		r.Compare = append(r.Compare, g.compare())
	}
	for range g.r.IntN(5) {
		r.Success = append(r.Success, g.requestOp(style, depth))
	}
	for range g.r.IntN(3) {
		r.Failure = append(r.Failure, g.requestOp(style, depth))
	}
	return r
}

func (g *gen) compare() *pb.Compare {
	c := &pb.Compare{Result: pb.Compare_CompareResult(g.r.IntN(4)), Target: pb.Compare_CompareTarget(g.r.IntN(5)), Key: g.key()}
	if g.one(5) {
		c.Key, c.RangeEnd = g.span()
	}
	if g.one(100) {
		c.Key = nil
	}
	union := c.Target
	if g.one(15) { // a value of another target
		union = pb.Compare_CompareTarget(g.r.IntN(5))
	}
	if g.one(100) {
		c.Target = pb.Compare_CompareTarget(choose(g, 5, -1, 99))
	}
	if g.one(100) {
		c.Result = pb.Compare_CompareResult(choose(g, 4, -1, 99))
	}
	switch union {
	case pb.Compare_VERSION:
		c.TargetUnion = &pb.Compare_Version{Version: choose[int64](g, 0, 0, 1, 2, 3, 5, -1, math.MaxInt64)}
	case pb.Compare_CREATE:
		c.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: g.some()}
	case pb.Compare_MOD:
		c.TargetUnion = &pb.Compare_ModRevision{ModRevision: g.some()}
	case pb.Compare_VALUE:
		c.TargetUnion = &pb.Compare_Value{Value: g.value()}
	case pb.Compare_LEASE:
		c.TargetUnion = &pb.Compare_Lease{Lease: choose(g, 0, g.lease())}
	}
	if g.one(25) {
		c.TargetUnion = nil
	}
	return c
}

func (g *gen) requestOp(style *txnStyle, depth int) *pb.RequestOp {
	if g.one(250) {
		return &pb.RequestOp{}
	}
	if depth > 1 && g.one(5) {
		return txnOp(g.txnRequest(style, depth-1))
	}
	switch at := g.r.IntN(10); {
	case style.readOnly || at < 4:
		r := g.rangeRequest()
		if !g.one(6) {
			r.Revision = 0
		}
		return rangeOp(r)
	case at < 8:
		return g.txnPut(style)
	default:
		r := g.deleteRequest()
		if bytes.Equal(r.RangeEnd, []byte{0}) { // from a key on: our check and upstream's differ, see fromKeyTxn
			r.RangeEnd = []byte{0xff, 0xff, 0xff}
		}
		return deleteOp(r)
	}
}

func (g *gen) txnPut(style *txnStyle) *pb.RequestOp {
	r := g.putRequest()
	if g.one(2) { // most puts must be able to succeed, or no Txn of several does
		r.Lease, r.IgnoreLease, r.IgnoreValue = 0, false, false
	}
	if style.apart {
		for range 20 {
			if !style.taken[string(r.Key)] {
				break
			}
			r.Key = g.key()
		}
		style.taken[string(r.Key)] = true
	}
	return putOp(r)
}

// tooManyOps has a list over the limit, or nested ones that are too long together.
func (g *gen) tooManyOps() {
	n := choose(g, maxTxnOps, maxTxnOps+1, maxTxnOps+200)
	r := &pb.TxnRequest{}
	list := func() (ops []*pb.RequestOp) {
		for range n {
			ops = append(ops, rangeOp(&pb.RangeRequest{Key: g.key()}))
		}
		return ops
	}
	switch g.r.IntN(4) {
	case 0:
		for range n {
			r.Compare = append(r.Compare, g.compare())
		}
	case 1:
		r.Success = list()
	case 2:
		r.Failure = list()
	case 3:
		n = choose(g, maxTxnOps-1, maxTxnOps, 60)
		r.Success = []*pb.RequestOp{txnOp(&pb.TxnRequest{Failure: list()})}
	}
	g.add("Txn of too many operations", call{"/etcdserverpb.KV/Txn", r})
}

// deepTxn nests up to the default limit of operations. It changes nothing.
func (g *gen) deepTxn() {
	r := &pb.TxnRequest{Success: []*pb.RequestOp{rangeOp(&pb.RangeRequest{Key: g.key()})}}
	for range choose(g, 10, 39, 70, 127) {
		r = &pb.TxnRequest{Success: []*pb.RequestOp{txnOp(r)}}
	}
	g.add("Txn nested deep", call{"/etcdserverpb.KV/Txn", r})
}

// fromKeyTxn deletes from a key on and puts inside: ours refuses that and upstream does not; so that it does nothing
// there either, a lease that is not there is part of it.
func (g *gen) fromKeyTxn() {
	r := &pb.TxnRequest{Success: []*pb.RequestOp{
		deleteOp(&pb.DeleteRangeRequest{Key: []byte("m"), RangeEnd: []byte{0}}),
		putOp(&pb.PutRequest{Key: []byte("n"), Lease: 424242}),
	}}
	if g.one(2) {
		r.Success[0], r.Success[1] = r.Success[1], r.Success[0]
	}
	g.add("Txn deleting from a key", call{"/etcdserverpb.KV/Txn", r})
}

// tooLarge is a Put around the limit of one log entry: 1572864 bytes.
func (g *gen) tooLarge() {
	r := &pb.PutRequest{Key: []byte("L"), Value: bytes.Repeat([]byte("x"), choose(g, 1572840, 1572840, 1572841, 1600000))}
	g.add("request too large", call{"/etcdserverpb.KV/Put", r})
	if g.one(4) {
		r := &pb.PutRequest{Key: []byte("L"), Value: bytes.Repeat([]byte("x"), 1572839)}
		g.add("request too large", call{"/etcdserverpb.KV/Put", r})
		g.add("DeleteRange", call{"/etcdserverpb.KV/DeleteRange", &pb.DeleteRangeRequest{Key: []byte("L")}})
	}
}

// overReceiveLimit is above what is read at all: 1572864 + 524288 bytes.
func (g *gen) overReceiveLimit() {
	r := &pb.PutRequest{Key: []byte("L"), Value: bytes.Repeat([]byte("x"), choose(g, 2097144, 2097145, 2097146, 2200000, 2097160))}
	g.add("request over the receive limit", call{"/etcdserverpb.KV/Put", r})
}
