// A crowd of leases: as many as LEASES says, granted by many at once, counted, renewed, and some of them ended.
package main

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	crowdWorkers = 512
	crowdTTL     = 3600
	crowdRenewed = 10000
	crowdBrief   = 2000
)

func crowd() int64 { return modelNumber("LEASES", 100000) }

// grantCrowd grants leases 1 to count; every thousandth holds a key.
func grantCrowd(ctx context.Context, c *clientv3.Client, count int64) error {
	leases := pb.NewLeaseClient(c.ActiveConnection())
	var next atomic.Int64
	return together(crowdWorkers, 1, func(_, _ int) error {
		for id := next.Add(1); id <= count; id = next.Add(1) {
			if _, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: id, TTL: crowdTTL}); err != nil {
				return fmt.Errorf("lease %d: %w", id, err)
			}
			if id%1000 != 0 {
				continue
			}
			if _, err := c.Put(ctx, fmt.Sprintf("crowd/%d", id), "", clientv3.WithLease(clientv3.LeaseID(id))); err != nil {
				return err
			}
		}
		return nil
	})
}

// wantCrowd wants exactly the leases 1 to count, with time left, and their keys.
func wantCrowd(ctx context.Context, c *clientv3.Client, count int64) error {
	all, err := c.Leases(ctx)
	if err != nil {
		return err
	}
	seen := make([]bool, count+1)
	for _, l := range all.Leases {
		if l.ID < 1 || int64(l.ID) > count || seen[l.ID] {
			return fmt.Errorf("lease %d is not wanted, or there twice", l.ID)
		}
		seen[l.ID] = true
	}
	if int64(len(all.Leases)) != count {
		return fmt.Errorf("expected %d leases, seen %d", count, len(all.Leases))
	}
	for id := clientv3.LeaseID(1000); int64(id) <= count; id += 10000 {
		left, err := c.TimeToLive(ctx, id, clientv3.WithAttachedKeys())
		if err != nil {
			return err
		}
		// After a start, what would run out together is spread to 750 in a second.
		if left.TTL <= 0 || left.TTL > crowdTTL+count/750+1 || left.GrantedTTL != crowdTTL || len(left.Keys) != 1 {
			return fmt.Errorf("lease %d: %d of %d s, %d keys", id, left.TTL, left.GrantedTTL, len(left.Keys))
		}
	}
	return nil
}

// renewCrowd renews leases from all over the crowd, far more at a time than are answered.
func renewCrowd(ctx context.Context, c *clientv3.Client, count int64) error {
	stream, err := pb.NewLeaseClient(c.ActiveConnection()).LeaseKeepAlive(ctx)
	if err != nil {
		return err
	}
	id := func(i int64) int64 { return i*7919%count + 1 }
	go func() {
		for i := int64(0); i < crowdRenewed; i++ {
			if stream.Send(&pb.LeaseKeepAliveRequest{ID: id(i)}) != nil {
				return
			}
		}
	}()
	for i := int64(0); i < crowdRenewed; i++ {
		answer, err := stream.Recv()
		if err != nil {
			return err
		}
		if answer.ID != id(i) || answer.TTL != crowdTTL {
			return fmt.Errorf("renewal of %d: %v", id(i), answer)
		}
	}
	return nil
}

// endSome lets leases of one second run out beside the crowd, and only those.
func endSome(ctx context.Context, c *clientv3.Client, count int64) error {
	err := together(crowdWorkers, 1, func(worker, _ int) error {
		for id := count + 1 + int64(worker); id <= count+crowdBrief; id += crowdWorkers {
			if _, err := pb.NewLeaseClient(c.ActiveConnection()).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: id, TTL: 1}); err != nil {
				return err
			}
		}
		return nil
	})
	for err == nil {
		var all *clientv3.LeaseLeasesResponse
		if all, err = c.Leases(ctx); err == nil && int64(len(all.Leases)) == count {
			return wantCrowd(ctx, c, count)
		}
		time.Sleep(100 * time.Millisecond)
	}
	return err
}

func timed(what string, run func(context.Context, *clientv3.Client, int64) error) test {
	return test{"a crowd of leases: " + what, func(ctx context.Context, c *clientv3.Client) error {
		begun := time.Now()
		err := run(ctx, c, crowd())
		fmt.Printf("# %s: %.2f s\n", what, time.Since(begun).Seconds())
		return err
	}}
}

func crowdTests() []test {
	return []test{timed("granted", grantCrowd), timed("counted", wantCrowd), timed("renewed", renewCrowd), timed("some end", endSome)}
}

func crowdAgain() []test {
	return []test{timed("counted again", wantCrowd), timed("renewed again", renewCrowd)}
}
