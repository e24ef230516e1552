package main

import (
	"bytes"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/proto"
)

const rangePath = "/etcdserverpb.KV/Range"

func (g *gen) healthOp() {
	if g.one(4) {
		g.read("Health.List", call{"/grpc.health.v1.Health/List", &healthpb.HealthListRequest{}})
		return
	}
	service := choose(g, "", "", "x", "etcdserverpb.KV", "zero\x00byte", strings.Repeat("s", 300))
	g.read("Health.Check", call{"/grpc.health.v1.Health/Check", &healthpb.HealthCheckRequest{Service: service}})
}

func (g *gen) rawOp() {
	good, _ := proto.Marshal(&pb.RangeRequest{Key: []byte("k00"), Serializable: true})
	r := raw{path: rangePath, body: frame(0, good)}
	set := func(name, value string) { r.fields = append(r.fields, [2]string{name, value}) }
	switch g.r.IntN(18) {
	case 0:
		set("client-api-version", choose(g, "\xff\xfe", "3.5\xc3"))
	case 1:
		r.path = choose(g, "/etcdserverpb.KV/Nope", "/etcdserverpb.Lease/", "/grpc.health.v1.Health/Nope")
	case 2:
		r.path = choose(g, "/etcdserverpb.Nope/Range", "/a.b.C/D", "/x/y/z", "//")
	case 3:
		r.path = choose(g, "/foo", "/", "/etcdserverpb.KV")
	case 4, 5:
		r.body = frame(0, choose(g, []byte{0x0a}, []byte{0x0a, 5, 'x'}, []byte{0xff}, []byte{0x0b}, []byte{0x18, 0xff},
			bytes.Repeat([]byte{0xff}, 20), []byte{0x07}, []byte{0x00}))
	case 6:
		r.body = frame(1, good)
		set("grpc-encoding", choose(g, "snappy", "x"))
	case 7:
		r.body = frame(1, good)
		if g.one(2) {
			set("grpc-encoding", "identity")
		}
	case 8:
		r.body = frame(choose[byte](g, 2, 77, 255), good)
	case 9, 10:
		r.body = choose(g, r.body[:len(r.body)-1], r.body[:5], r.body[:3], nil)
	case 11, 12:
		set("grpc-timeout", choose(g, "5x", "x", "5", "", "-5S", "123456789S", "S", "1 S"))
	case 13: // an unknown field, and one of another type
		more := choose(g, []byte{0xf8, 0x3f, 1}, []byte{0xfa, 0x3f, 1, 'x'}, []byte{0x0d, 1, 2, 3, 4}, []byte{0x10, 5}, []byte{0x1a, 1, 'x'})
		r.body = frame(0, append(bytes.Clone(good), more...))
	case 14: // twice the same field: the last one counts
		r.body = frame(0, append(bytes.Clone(good), []byte{0x0a, 1, 'a', 0x18, 5, 0x18, 0}...))
	case 15:
		set("client-api-version", choose(g, "3.5", "", "x"))
	case 16:
		set("content-type", choose(g, "application/grpc+proto", "application/grpc+x", "application/grpc;x"))
	case 17:
		set("hasleader", choose(g, "true", "false", "x"))
	}
	g.add("malformed call", r)
}
