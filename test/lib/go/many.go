// Thousands of requests at once on one connection: more than the store has read transactions, and than a window lets in.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func atOnce(count int, each func(i int) error) error {
	seen := make([]error, count)
	var group sync.WaitGroup
	for i := range seen {
		i := i
		spawn(&group, func() { seen[i] = each(i) })
	}
	group.Wait()
	return firstError(seen...)
}

// No request is tried again: the client's own retries would hide a refusal.
func manyReads(ctx context.Context, c *clientv3.Client) error {
	const keys = 3000
	if err := atOnce(keys, func(i int) error { return put(ctx, c, fmt.Sprintf("many/%04d", i), fmt.Sprint(i%7)) }); err != nil {
		return err
	}
	// Commits, so that rows come from the file.
	stored, err := pb.NewMaintenanceClient(c.ActiveConnection()).Hash(ctx, &pb.HashRequest{})
	if err != nil {
		return err
	}
	kv := clientv3.NewKVFromKVClient(pb.NewKVClient(c.ActiveConnection()), c)
	list := clientv3.OpGet("many/", clientv3.WithPrefix(), clientv3.WithKeysOnly(), clientv3.WithLimit(1500), clientv3.WithRev(stored.Header.Revision))
	sorted := clientv3.OpGet("many/", clientv3.WithPrefix(), clientv3.WithLimit(1), clientv3.WithSort(clientv3.SortByValue, clientv3.SortDescend))
	same := []clientv3.Cmp{clientv3.Compare(clientv3.Value("many/0001"), "=", "1")}
	for _, op := range []clientv3.Op{list, sorted, clientv3.OpTxn(same, []clientv3.Op{list, sorted}, nil),
		clientv3.OpTxn(same, []clientv3.Op{list, clientv3.OpPut("many", "x")}, nil)} {
		if err := atOnce(2000, func(int) error { _, err := kv.Do(ctx, op); return err }); err != nil {
			return err
		}
	}
	if _, err = kv.Get(ctx, "many", clientv3.WithRev(math.MaxInt64)); !errors.Is(err, rpctypes.ErrFutureRev) {
		return fmt.Errorf("expected %v, seen %v", rpctypes.ErrFutureRev, err)
	}
	return nil
}

func manyLargePuts(ctx context.Context, c *clientv3.Client) error {
	value := strings.Repeat("v", 70000)
	return atOnce(1000, func(int) error { return put(ctx, c, "many", value) })
}

// The store is larger than what a client takes unasked, so none of them ends.
func manySnapshots(ctx context.Context, c *clientv3.Client) error {
	inner, cancel := context.WithCancel(ctx)
	defer cancel()
	for open := 0; open <= 32; open++ {
		stream, err := pb.NewMaintenanceClient(c.ActiveConnection()).Snapshot(inner, &pb.SnapshotRequest{})
		if err == nil {
			_, err = stream.Recv()
		}
		if refused := err != nil && strings.Contains(err.Error(), "too many requests"); refused != (open == 32) {
			return fmt.Errorf("expected 32 snapshots at once and no more, seen %v beside %d", err, open)
		}
	}
	return nil
}

func manyCancelled(ctx context.Context, c *clientv3.Client) error {
	open := func(ctx context.Context) (pb.Lease_LeaseKeepAliveClient, error) {
		return pb.NewLeaseClient(c.ActiveConnection()).LeaseKeepAlive(ctx)
	}
	ask := func(s pb.Lease_LeaseKeepAliveClient, err error) error {
		if err == nil {
			err = s.Send(&pb.LeaseKeepAliveRequest{ID: 1})
		}
		if err == nil || err == io.EOF {
			_, err = s.Recv()
		}
		return err
	}
	other, err := open(ctx)
	for i := 0; i < 3000 && err == nil; i++ {
		inner, cancel := context.WithCancel(ctx)
		err = ask(open(inner))
		cancel()
	}
	return ask(other, err)
}

var manyTests = []test{
	{"many at once: reads", manyReads},
	{"many at once: large puts", manyLargePuts},
	{"many at once: snapshots", manySnapshots},
	{"many at once: streams that are cancelled", manyCancelled},
}
