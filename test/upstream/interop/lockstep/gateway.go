package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

var gatewayRoutes = map[string]string{
	"/etcdserverpb.KV/Range":               "kv/range",
	"/etcdserverpb.KV/Put":                 "kv/put",
	"/etcdserverpb.KV/DeleteRange":         "kv/deleterange",
	"/etcdserverpb.KV/Txn":                 "kv/txn",
	"/etcdserverpb.KV/Compact":             "kv/compaction",
	"/etcdserverpb.Watch/Watch":            "watch",
	"/etcdserverpb.Lease/LeaseGrant":       "lease/grant",
	"/etcdserverpb.Lease/LeaseRevoke":      "lease/revoke",
	"/etcdserverpb.Lease/LeaseKeepAlive":   "lease/keepalive",
	"/etcdserverpb.Lease/LeaseTimeToLive":  "lease/timetolive",
	"/etcdserverpb.Lease/LeaseLeases":      "lease/leases",
	"/etcdserverpb.Cluster/MemberList":     "cluster/member/list",
	"/etcdserverpb.Maintenance/Alarm":      "maintenance/alarm",
	"/etcdserverpb.Maintenance/Status":     "maintenance/status",
	"/etcdserverpb.Maintenance/Defragment": "maintenance/defragment",
	"/etcdserverpb.Maintenance/Hash":       "maintenance/hash",
	"/etcdserverpb.Maintenance/HashKV":     "maintenance/hashkv",
	"/etcdserverpb.Maintenance/Snapshot":   "maintenance/snapshot",
}

// gateway diverts the calls of a gRPC connection to the member's JSON gateway. Methods without a
// route still use gRPC. Go's protojson, which upstream's gateway is built on, does the mapping.
type gateway struct {
	url    string
	client *http.Client
}

func gatewayOptions(address string) []grpc.DialOption {
	return gatewayOptionsOver(address, &http.Transport{MaxIdleConnsPerHost: readsAtOnce})
}

// watchedConn has a context that ends when the transport closes the connection.
type watchedConn struct {
	net.Conn
	open context.Context
	end  context.CancelFunc
}

func watched(conn net.Conn) net.Conn {
	open, end := context.WithCancel(context.Background())
	return watchedConn{conn, open, end}
}

func (c watchedConn) Close() error {
	c.end()
	return c.Conn.Close()
}

func gatewayOptionsOver(address string, transport *http.Transport) []grpc.DialOption {
	g := gateway{"http://" + address + "/v3/", &http.Client{Transport: transport}}
	return []grpc.DialOption{
		grpc.WithUnaryInterceptor(g.unary),
		grpc.WithStreamInterceptor(g.stream),
	}
}

type gatewayError struct {
	Code    codes.Code
	Message string
}

func (g gateway) post(ctx context.Context, route string, body io.Reader) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, g.url+route, body)
	if err != nil {
		return nil, err
	}
	if sent, _ := metadata.FromOutgoingContext(ctx); len(sent["token"]) != 0 {
		request.Header.Set("Authorization", sent["token"][0])
	}
	return g.client.Do(request)
}

func (g gateway) unary(ctx context.Context, method string, request, reply any,
	conn *grpc.ClientConn, next grpc.UnaryInvoker, options ...grpc.CallOption) error {
	route, ok := gatewayRoutes[method]
	if !ok {
		return next(ctx, method, request, reply, conn, options...)
	}
	body, err := protojson.Marshal(request.(proto.Message))
	if err != nil {
		return err
	}
	response, err := g.post(ctx, route, bytes.NewReader(body))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if body, err = io.ReadAll(response.Body); err != nil {
		return err
	}
	if response.StatusCode == http.StatusOK {
		return protojson.Unmarshal(body, reply.(proto.Message))
	}
	var failure gatewayError
	if err := json.Unmarshal(body, &failure); err != nil {
		return err
	}
	return status.Error(failure.Code, failure.Message)
}

// gatewayStream sends its requests in a chunked body while it reads the lines of the response.
type gatewayStream struct {
	grpc.ClientStream // nil: the generated clients use only the methods below
	requests          *io.PipeWriter
	begun             chan struct{} // closed when lines or err is set
	lines             *bufio.Reader
	err               error
}

func (g gateway) stream(ctx context.Context, kind *grpc.StreamDesc, conn *grpc.ClientConn,
	method string, next grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
	route, ok := gatewayRoutes[method]
	if !ok {
		return next(ctx, kind, conn, method, options...)
	}
	body, requests := io.Pipe()
	s := &gatewayStream{requests: requests, begun: make(chan struct{})}
	context.AfterFunc(ctx, func() { requests.CloseWithError(ctx.Err()) })
	// net/http reports a lost connection only once the body has ended.
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) {
		if c, is := got.Conn.(watchedConn); is {
			context.AfterFunc(c.open, func() { requests.CloseWithError(net.ErrClosed) })
		}
	}})
	go func() {
		defer close(s.begun)
		var response *http.Response
		if response, s.err = g.post(traced, route, body); s.err == nil {
			s.lines = bufio.NewReader(response.Body)
		}
	}()
	return s, nil
}

func (s *gatewayStream) SendMsg(m any) error {
	request, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(m.(proto.Message))
	if err == nil {
		_, err = s.requests.Write(request)
	}
	return err
}

func (s *gatewayStream) CloseSend() error { return s.requests.Close() }

func (s *gatewayStream) RecvMsg(m any) error {
	if <-s.begun; s.err != nil {
		return s.err
	}
	text, err := s.lines.ReadBytes('\n')
	if err != nil {
		return err
	}
	var line struct {
		Result json.RawMessage
		Error  *gatewayError
	}
	if err := json.Unmarshal(text, &line); err != nil {
		return err
	}
	if line.Error != nil {
		return status.Error(line.Error.Code, line.Error.Message)
	}
	return protojson.Unmarshal(line.Result, m.(proto.Message))
}
