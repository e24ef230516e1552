package main

import (
	"bufio"
	"context"
	"net"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestAStreamOverTheGatewayEndsWithItsMember(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go func() {
		if conn, err := listener.Accept(); err == nil {
			_, _ = bufio.NewReader(conn).ReadBytes('}') // the end of the first message
			conn.Close()
		}
	}()
	l, err := dial(listener.Addr().String(), viaGateway, false)
	if err != nil {
		t.Fatal(err)
	}
	defer l.close()
	ctx, cancel := context.WithTimeout(context.Background(), callLimit)
	defer cancel()
	if _, err := l.renew(ctx, &pb.LeaseKeepAliveRequest{ID: 1}); err == nil || ctx.Err() != nil {
		t.Fatalf("the renewal ended with %v, and its context with %v", err, ctx.Err())
	}
}
