package main

// Long answers: thousands of small keys for a while, read with limits around the sizes at which a member goes on to another
// slice, window or chunk.

import (
	"bytes"
	"fmt"
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const longPrefix, longEnd = "long/", "long0"

func longKey(i int) []byte { return fmt.Appendf(nil, "%s%05d", longPrefix, i) }

// longEpisode makes the keys, rewrites and deletes some, compacts now and then, reads in between, and deletes all.
func (g *gen) longEpisode() {
	n := choose(g, 1100, 3000, 5200, 9000)
	for at := 0; at < n; at += maxTxnOps {
		g.putLong(at, min(at+maxTxnOps, n), 1)
	}
	for range 2 + g.r.IntN(3) {
		for range 6 {
			choose(g, (*gen).longRange, (*gen).longRange, (*gen).longStream, (*gen).longTxn)(g, n)
		}
		switch at := g.r.IntN(n); g.r.IntN(4) {
		case 0:
			g.putLong(at, min(at+maxTxnOps*3, n), 3)
		case 1:
			g.deleteLong(longKey(at), longKey(at+g.r.IntN(n/2)))
		case 2:
			g.compactOp()
		default:
			g.putOp()
		}
	}
	g.deleteLong([]byte(longPrefix), []byte(longEnd))
	g.longRange(n)
}

// putLong puts each step-th key from `from` on.
func (g *gen) putLong(from, to, step int) {
	r := &pb.TxnRequest{}
	for i := from; i < to; i += step {
		put := &pb.PutRequest{Key: longKey(i), Value: bytes.Repeat([]byte{byte('a' + g.r.IntN(6))}, g.r.IntN(40))}
		r.Success = append(r.Success, putOp(put))
	}
	g.add("Txn of many puts", call{"/etcdserverpb.KV/Txn", r})
}

func (g *gen) deleteLong(key, end []byte) {
	g.add("DeleteRange", call{"/etcdserverpb.KV/DeleteRange", &pb.DeleteRangeRequest{Key: key, RangeEnd: end, PrevKv: g.one(2)}})
}

func (g *gen) longLimit(n int) int64 {
	near := choose(g, 1, 16, 256, 512, 1024, 2048, 4096, n/2, n)
	return choose(g, int64(near-1), int64(near), int64(near+1), int64(near+2), 0, 0, math.MaxInt64)
}

func (g *gen) longRequest(n int) *pb.RangeRequest {
	r := g.rangeRequest()
	if g.one(2) {
		r.Revision = 0
	}
	r.CountOnly, r.Limit = g.one(12), g.longLimit(n)
	switch g.r.IntN(6) {
	case 0:
		r.Key, r.RangeEnd = []byte{0}, []byte{0}
	case 1:
		r.Key, r.RangeEnd = longKey(g.r.IntN(n)), []byte{0}
	case 2:
		r.Key, r.RangeEnd = longKey(g.r.IntN(n)), longKey(g.r.IntN(n+1))
	default:
		r.Key, r.RangeEnd = []byte(longPrefix), []byte(longEnd)
	}
	return r
}

func (g *gen) longRange(n int) { g.read("Range", call{"/etcdserverpb.KV/Range", g.longRequest(n)}) }

func (g *gen) longStream(n int) {
	r := g.longRequest(n)
	r.SortOrder, r.SortTarget = pb.RangeRequest_NONE, pb.RangeRequest_KEY
	r.MinModRevision, r.MaxModRevision, r.MinCreateRevision, r.MaxCreateRevision = 0, 0, 0, 0
	g.read("RangeStream", rangeStream{r})
}

// longTxn reads two long ranges at once.
func (g *gen) longTxn(n int) {
	r := &pb.TxnRequest{Success: []*pb.RequestOp{rangeOp(g.longRequest(n)), rangeOp(g.longRequest(n))}}
	g.ops = append(g.ops, &op{kind: "Txn", act: call{"/etcdserverpb.KV/Txn", r}, read: true})
}
