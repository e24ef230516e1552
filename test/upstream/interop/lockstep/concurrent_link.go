package main

// A client's connection in the concurrent form: over gRPC or JSON, inside a namespace, or slow.

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

const (
	rangeStreamPath = "/etcdserverpb.KV/RangeStream"
	keepAlivePath   = "/etcdserverpb.Lease/LeaseKeepAlive"
	slowWindow      = 1 << 16
	promptWindow    = 1 << 24
	stallEvery      = 256 << 10 // bytes, on average
	stallLimit      = 300 * time.Millisecond
)

// link takes and returns whole keys, also if the proxy behind it has a namespace.
type link struct {
	conn       *grpc.ClientConn
	web        *http.Transport
	namespaced bool
	slow       bool
}

// kind names the calls of a method over this link.
func (l *link) kind(path string) string {
	method := path[strings.LastIndex(path, "/")+1:]
	if l.slow {
		return method + " of slow clients"
	}
	return method
}

// slowConn stops reading now and then.
type slowConn struct{ net.Conn }

func (c slowConn) Read(into []byte) (int, error) {
	n, err := c.Conn.Read(into)
	if rand.IntN(stallEvery) < n {
		time.Sleep(rand.N(stallLimit))
	}
	return n, err
}

func dial(address, via string, slow bool) (*link, error) {
	connect := func(ctx context.Context, _ string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil || !slow {
			return conn, err
		}
		return slowConn{conn}, conn.(*net.TCPConn).SetReadBuffer(2 * slowWindow)
	}
	window := int32(promptWindow)
	if slow {
		window = slowWindow
	}
	quick := backoff.Config{BaseDelay: 20 * time.Millisecond, Multiplier: 1, MaxDelay: time.Second}
	options := []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(connect),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<31 - 1)),
		grpc.WithInitialWindowSize(window), grpc.WithInitialConnWindowSize(4 * window),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: quick, MinConnectTimeout: callLimit})}
	l := &link{namespaced: via == viaNamespace, slow: slow, web: &http.Transport{MaxIdleConnsPerHost: 64,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			conn, err := connect(ctx, "")
			if err != nil {
				return nil, err
			}
			return watched(conn), nil
		}}}
	if via == viaGateway {
		options = append(options, gatewayOptionsOver(address, l.web)...)
	}
	var err error
	l.conn, err = grpc.NewClient("passthrough:///"+address, options...)
	return l, err
}

func (l *link) close() {
	l.conn.Close()
	l.web.CloseIdleConnections()
}

// eachMessage visits m and all messages inside it.
func eachMessage(m protoreflect.Message, visit func(protoreflect.Message)) {
	visit(m)
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		if f.Message() != nil && f.IsList() {
			for i := range v.List().Len() {
				eachMessage(v.List().Get(i).Message(), visit)
			}
		} else if f.Message() != nil {
			eachMessage(v.Message(), visit)
		}
		return true
	})
}

func changeKeys(m proto.Message, change func([]byte) []byte) {
	eachMessage(m.ProtoReflect(), func(m protoreflect.Message) {
		for _, name := range []protoreflect.Name{"key", "range_end"} {
			if f := m.Descriptor().Fields().ByName(name); f != nil && m.Has(f) {
				m.Set(f, protoreflect.ValueOfBytes(change(m.Get(f).Bytes())))
			}
		}
		if lease, is := m.Interface().(*pb.LeaseTimeToLiveResponse); is {
			for i, key := range lease.Keys {
				lease.Keys[i] = change(key)
			}
		}
	})
}

// outward returns the request as it is sent.
func (l *link) outward(request proto.Message) proto.Message {
	if !l.namespaced {
		return request
	}
	request = proto.Clone(request)
	changeKeys(request, func(key []byte) []byte {
		if string(key) == keyPrefixEnd {
			return []byte{0}
		}
		return bytes.TrimPrefix(key, []byte(keyPrefix))
	})
	return request
}

// inward gives the keys of a response their prefix back.
func (l *link) inward(response proto.Message) {
	if l.namespaced {
		changeKeys(response, func(key []byte) []byte { return append([]byte(keyPrefix), key...) })
	}
}

func (l *link) renew(ctx context.Context, request *pb.LeaseKeepAliveRequest) (proto.Message, error) {
	stream, err := pb.NewLeaseClient(l.conn).LeaseKeepAlive(ctx)
	if err != nil {
		return nil, err
	}
	_ = stream.Send(request) // Recv reports the error
	return stream.Recv()
}

// invoke returns the chunks of a RangeStream as one RangeResponse, also beside an error.
func (l *link) invoke(ctx context.Context, path string, request proto.Message) (proto.Message, error) {
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	if path == keepAlivePath {
		return l.renew(ctx, request.(*pb.LeaseKeepAliveRequest))
	}
	if path != rangeStreamPath {
		response := responses[path]()
		err := l.conn.Invoke(ctx, path, l.outward(request), response)
		l.inward(response)
		return response, err
	}
	whole := &pb.RangeResponse{}
	stream, err := pb.NewKVClient(l.conn).RangeStream(ctx, l.outward(request).(*pb.RangeRequest))
	for err == nil {
		var chunk *pb.RangeStreamResponse
		if chunk, err = stream.Recv(); err == nil {
			proto.Merge(whole, chunk.RangeResponse)
		}
	}
	if l.inward(whole); err == io.EOF {
		err = nil
	}
	return whole, err
}
