// What clientv3 builds upon watches and leases: the packages concurrency, namespace, ordering, leasing and mirror. Each
// case is at work while the member is restarted: by the caller, at the line "now"; the answer on standard input tells that it
// serves again. Run as `go-client ENDPOINT packages` nothing is restarted.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math/rand"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/client/v3/leasing"
	"go.etcd.io/etcd/client/v3/mirror"
	"go.etcd.io/etcd/client/v3/namespace"
	"go.etcd.io/etcd/client/v3/ordering"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

var restarts bool
var answers = bufio.NewReader(os.Stdin)

// restart asks for one and returns at once; the channel is closed when the member serves again.
func restart() <-chan struct{} {
	back := make(chan struct{})
	if !restarts {
		close(back)
		return back
	}
	fmt.Println("now")
	go func() {
		_, _ = answers.ReadString('\n')
		close(back)
	}()
	return back
}

// persist repeats what a restart may break off.
func persist(ctx context.Context, run func(context.Context) error) error {
	for {
		inner, cancel := context.WithTimeout(ctx, 20*time.Second)
		err := run(inner)
		cancel()
		code := status.Code(err)
		if errors.Is(err, context.DeadlineExceeded) || code == codes.Unavailable || code == codes.DeadlineExceeded {
			if ctx.Err() == nil {
				time.Sleep(20 * time.Millisecond)
				continue
			}
		}
		return err
	}
}

// together runs count workers until each is done, restarts the member when half of the rounds are over, and gives the first error.
func together(count, rounds int, work func(worker, round int) error) error {
	var group sync.WaitGroup
	var done atomic.Int64
	failed := make(chan error, count)
	half := make(chan struct{})
	for w := 0; w < count; w++ {
		w := w
		group.Add(1)
		go func() {
			defer group.Done()
			for r := 0; r < rounds; r++ {
				if err := work(w, r); err != nil {
					failed <- fmt.Errorf("worker %d, round %d: %w", w, r, err)
					return
				}
				if done.Add(1) == int64(count*rounds/2) {
					close(half)
				}
			}
		}()
	}
	ended := make(chan struct{})
	go func() { group.Wait(); close(ended) }()
	select {
	case <-half:
		<-restart()
	case <-ended:
	}
	<-ended
	select {
	case err := <-failed:
		return err
	default:
		return nil
	}
}

func place(name string) string { return fmt.Sprintf("packages/%s/%d/", name, rand.Int63()) }

func newSessions(c *clientv3.Client, count, ttl int) ([]*concurrency.Session, error) {
	all := make([]*concurrency.Session, count)
	for i := range all {
		var err error
		if all[i], err = concurrency.NewSession(c, concurrency.WithTTL(ttl)); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// alone fails when two are between its begin and its end.
type alone struct{ inside atomic.Int64 }

func (a *alone) begin() error {
	if n := a.inside.Add(1); n != 1 {
		return fmt.Errorf("%d hold what one may hold", n)
	}
	return nil
}
func (a *alone) end() { a.inside.Add(-1) }

func mutexes(ctx context.Context, c *clientv3.Client) error {
	const workers, rounds = 6, 20
	p := place("mutex")
	owners, err := newSessions(c, workers, 30)
	if err != nil {
		return err
	}
	var held alone
	err = together(workers, rounds, func(w, r int) error {
		m := concurrency.NewMutex(owners[w], p+"lock/")
		if err := persist(ctx, m.Lock); err != nil {
			return err
		}
		if err := held.begin(); err != nil {
			return err
		}
		mark := fmt.Sprintf("%sdone/%d/%d", p, w, r)
		err := persist(ctx, func(ctx context.Context) error {
			done, err := c.Txn(ctx).If(m.IsOwner()).Then(clientv3.OpPut(mark, m.Key())).Commit()
			if err == nil && !done.Succeeded {
				return fmt.Errorf("%s is not the owner any more", m.Key())
			}
			return err
		})
		held.end()
		return firstError(err, persist(ctx, m.Unlock))
	})
	if err != nil {
		return err
	}
	return wantCount(ctx, c, p+"done/", workers*rounds)
}

func wantCount(ctx context.Context, c *clientv3.Client, prefix string, want int64) error {
	get, err := c.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
	if err == nil && get.Count != want {
		return fmt.Errorf("expected %d keys below %s, seen %d", want, prefix, get.Count)
	}
	return err
}

// A lock that was asked for without waiting is refused while another holds it, also after a restart.
func tryLocks(ctx context.Context, c *clientv3.Client) error {
	owners, err := newSessions(c, 2, 30)
	if err != nil {
		return err
	}
	p := place("trylock")
	first, second := concurrency.NewMutex(owners[0], p), concurrency.NewMutex(owners[1], p)
	if err := first.Lock(ctx); err != nil {
		return err
	}
	refused := func() error {
		if err := persist(ctx, second.TryLock); !errors.Is(err, concurrency.ErrLocked) {
			return fmt.Errorf("expected %v, seen %v", concurrency.ErrLocked, err)
		}
		return nil
	}
	if err := refused(); err != nil {
		return err
	}
	<-restart()
	return firstError(refused(), persist(ctx, first.Unlock), persist(ctx, second.TryLock))
}

func elections(ctx context.Context, c *clientv3.Client) error {
	const workers, rounds = 4, 10
	p := place("election")
	candidates, err := newSessions(c, workers+1, 30)
	if err != nil {
		return err
	}
	var leads alone
	watching, stop := context.WithCancel(ctx)
	defer stop()
	last, wrong := int64(0), atomic.Value{}
	go func() {
		for r := range concurrency.NewElection(candidates[workers], p).Observe(watching) {
			if revision := r.Kvs[0].CreateRevision; revision < last { // of the leader's key
				wrong.Store(fmt.Errorf("an observer saw the leader of revision %d after that of %d", revision, last))
			} else {
				last = revision
			}
		}
	}()
	err = together(workers, rounds, func(w, r int) error {
		e := concurrency.NewElection(candidates[w], p)
		value := fmt.Sprintf("%d.%d", w, r)
		if err := persist(ctx, func(ctx context.Context) error { return e.Campaign(ctx, value) }); err != nil {
			return err
		}
		if err := leads.begin(); err != nil {
			return err
		}
		err := persist(ctx, func(ctx context.Context) error { return e.Proclaim(ctx, value+"!") })
		if err == nil {
			err = persist(ctx, func(ctx context.Context) error {
				now, err := e.Leader(ctx)
				if err == nil && string(now.Kvs[0].Value) != value+"!" {
					return fmt.Errorf("expected the leader %s!, seen %s", value, now.Kvs[0].Value)
				}
				return err
			})
		}
		leads.end()
		return firstError(err, persist(ctx, e.Resign))
	})
	if seen := wrong.Load(); seen != nil {
		return seen.(error)
	}
	return err
}

// A leader that vanishes loses its place when its lease ends, and not before.
func vanishedLeader(ctx context.Context, c *clientv3.Client) error {
	const ttl = 3
	p := place("vanished")
	candidates, err := newSessions(c, 2, ttl)
	if err != nil {
		return err
	}
	if err := concurrency.NewElection(candidates[0], p).Campaign(ctx, "first"); err != nil {
		return err
	}
	candidates[0].Orphan()
	start := time.Now()
	back := restart()
	second := concurrency.NewElection(candidates[1], p)
	if err := persist(ctx, func(ctx context.Context) error { return second.Campaign(ctx, "second") }); err != nil {
		return err
	}
	<-back
	if took := time.Since(start); took < (ttl-2)*time.Second {
		return fmt.Errorf("a leader with a lease of %d s was followed after %v", ttl, took)
	}
	return nil
}

// Money moves between accounts, at each level of isolation that forbids a lost update.
func transfers(ctx context.Context, c *clientv3.Client) error {
	const accounts, start = 8, 100
	levels := []concurrency.Isolation{concurrency.SerializableSnapshot, concurrency.Serializable, concurrency.RepeatableReads}
	p := place("stm")
	for i := 0; i < accounts; i++ {
		if err := put(ctx, c, p+strconv.Itoa(i), strconv.Itoa(start)); err != nil {
			return err
		}
	}
	err := together(len(levels), 60, func(w, r int) error {
		from, to := p+strconv.Itoa((w+r)%accounts), p+strconv.Itoa((w*3+r*5+1)%accounts)
		return persist(ctx, func(ctx context.Context) error {
			_, err := concurrency.NewSTM(c, func(s concurrency.STM) error {
				a, err := strconv.Atoi(s.Get(from))
				if err != nil {
					return err
				}
				s.Put(from, strconv.Itoa(a-1))
				b, err := strconv.Atoi(s.Get(to)) // its own write, when they are one
				if err != nil {
					return err
				}
				s.Put(to, strconv.Itoa(b+1))
				return nil
			}, concurrency.WithIsolation(levels[w]), concurrency.WithAbortContext(ctx), concurrency.WithPrefetch(from))
			return err
		})
	})
	if err != nil {
		return err
	}
	get, err := c.Get(ctx, p, clientv3.WithPrefix())
	if err != nil {
		return err
	}
	sum := 0
	for _, kv := range get.Kvs {
		n, _ := strconv.Atoi(string(kv.Value))
		sum += n
	}
	if sum != accounts*start || len(get.Kvs) != accounts {
		return fmt.Errorf("expected %d in %d accounts, seen %d in %d", accounts*start, accounts, sum, len(get.Kvs))
	}
	return nil
}

func keptSession(ctx context.Context, c *clientv3.Client) error {
	const ttl = 4
	s, err := concurrency.NewSession(c, concurrency.WithTTL(ttl))
	if err != nil {
		return err
	}
	key := place("session") + "key"
	if _, err = c.Put(ctx, key, "1", clientv3.WithLease(s.Lease())); err != nil {
		return err
	}
	<-restart()
	for end := time.Now().Add(2 * ttl * time.Second); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		left, err := c.TimeToLive(ctx, s.Lease())
		if err != nil {
			return err
		}
		if left.TTL < 0 || left.TTL > ttl || left.GrantedTTL != ttl {
			return fmt.Errorf("expected 0 to %d s of %d, seen %d of %d", ttl, ttl, left.TTL, left.GrantedTTL)
		}
	}
	select {
	case <-s.Done():
		return errors.New("the session ended")
	default:
	}
	return firstError(wantCount(ctx, c, key, 1), s.Close(), wantCount(ctx, c, key, 0))
}

func namespaces(ctx context.Context, c *clientv3.Client) error {
	const puts = 100
	p := place("namespace")
	kv, watcher, lease := namespace.NewKV(c, p), namespace.NewWatcher(c, p), namespace.NewLease(c, p)
	watching, stop := context.WithCancel(ctx)
	defer stop()
	first, err := kv.Put(ctx, "0", "0")
	if err != nil {
		return err
	}
	events := watcher.Watch(watching, "", clientv3.WithPrefix(), clientv3.WithRev(first.Header.Revision))
	granted, err := lease.Grant(ctx, 60)
	if err != nil {
		return err
	}
	err = together(1, puts, func(_, r int) error {
		return persist(ctx, func(ctx context.Context) error {
			_, err := kv.Txn(ctx).If(clientv3.Compare(clientv3.Version(strconv.Itoa(r+1)), "=", 0)).
				Then(clientv3.OpPut(strconv.Itoa(r+1), "x", clientv3.WithLease(granted.ID))).Commit()
			return err
		})
	})
	for next := 0; err == nil && next <= puts; {
		r, ok := <-events
		if !ok || r.Err() != nil {
			return fmt.Errorf("the watch ended after %d: %v", next, r.Err())
		}
		for _, e := range r.Events {
			if string(e.Kv.Key) != strconv.Itoa(next) {
				return fmt.Errorf("expected key %d, seen %s", next, e.Kv.Key)
			}
			next++
		}
	}
	if err != nil {
		return err
	}
	left, err := lease.TimeToLive(ctx, granted.ID, clientv3.WithAttachedKeys())
	if err != nil {
		return err
	}
	if len(left.Keys) != puts || string(left.Keys[0]) != "1" {
		return fmt.Errorf("expected %d keys without the prefix, seen %q", puts, left.Keys)
	}
	gone, err := kv.Delete(ctx, "", clientv3.WithPrefix())
	if err == nil && gone.Deleted != puts+1 {
		return fmt.Errorf("expected %d deleted keys, seen %d", puts+1, gone.Deleted)
	}
	return firstError(err, wantCount(ctx, c, p, 0))
}

// No answer may be older than one before it: neither of several readers, nor after a restart.
func ordered(ctx context.Context, c *clientv3.Client) error {
	p := place("ordering")
	kv := ordering.NewKV(c, func(op clientv3.Op, resp clientv3.OpResponse, previous int64) error {
		return fmt.Errorf("an answer older than revision %d", previous)
	})
	return together(4, 100, func(w, r int) error {
		return persist(ctx, func(ctx context.Context) error {
			if _, err := c.Put(ctx, p+"a", strconv.Itoa(r)); err != nil {
				return err
			}
			if _, err := kv.Get(ctx, p+"a"); err != nil {
				return err
			}
			if _, err := kv.Get(ctx, p+"a", clientv3.WithSerializable()); err != nil {
				return err
			}
			_, err := kv.Txn(ctx).Then(clientv3.OpGet(p + "a")).Commit()
			return err
		})
	})
}

// Two who cache what they lease see each other's writes at once.
func leased(ctx context.Context, c *clientv3.Client) error {
	p := place("leasing")
	var kvs [2]clientv3.KV
	for i := range kvs {
		kv, closed, err := leasing.NewKV(c, p+"lease/", concurrency.WithTTL(20))
		if err != nil {
			return err
		}
		defer closed()
		kvs[i] = kv
	}
	hits := 0
	err := together(1, 60, func(_, r int) error {
		key, value := p+strconv.Itoa(r%5), strconv.Itoa(r)
		writer, reader := kvs[r%2], kvs[(r+1)%2]
		if err := persist(ctx, func(ctx context.Context) error { _, err := writer.Put(ctx, key, value); return err }); err != nil {
			return err
		}
		for i := 0; i < 3; i++ {
			err := persist(ctx, func(ctx context.Context) error {
				get, err := reader.Get(ctx, key)
				if err == nil && (len(get.Kvs) != 1 || string(get.Kvs[0].Value) != value) {
					return fmt.Errorf("expected %s of %s, seen %v", value, key, get.Kvs)
				}
				return err
			})
			if err != nil {
				return err
			}
			hits++
		}
		return nil
	})
	if err != nil {
		return err
	}
	_, err = kvs[0].Delete(ctx, p+"0", clientv3.WithRange(p+"5"))
	return firstError(err, wantCount(ctx, c, p+"0", 0))
}

// What a syncer has gathered, first all, then each update, is what the member holds.
func mirrored(ctx context.Context, c *clientv3.Client) error {
	const base, updates = 2500, 400
	p := place("mirror")
	for i := 0; i < base; i += 100 {
		ops := make([]clientv3.Op, 100)
		for k := range ops {
			ops[k] = clientv3.OpPut(fmt.Sprintf("%s%05d", p, i+k), "base")
		}
		if _, err := c.Txn(ctx).Then(ops...).Commit(); err != nil {
			return err
		}
	}
	held := map[string]string{}
	s := mirror.NewSyncer(c, p, 0)
	first, failed := s.SyncBase(ctx)
	for r := range first {
		for _, kv := range r.Kvs {
			held[string(kv.Key)] = string(kv.Value)
		}
	}
	if err := <-failed; err != nil {
		return err
	}
	if len(held) != base {
		return fmt.Errorf("expected %d keys at first, seen %d", base, len(held))
	}
	watching, stop := context.WithCancel(ctx)
	defer stop()
	events := s.SyncUpdates(watching)
	err := together(2, updates, func(w, r int) error {
		key := fmt.Sprintf("%s%05d", p, (r*7+w*13)%base)
		return persist(ctx, func(ctx context.Context) error {
			if r%4 == 3 {
				_, err := c.Delete(ctx, key)
				return err
			}
			_, err := c.Put(ctx, key, fmt.Sprintf("%d.%d", w, r))
			return err
		})
	})
	if err != nil {
		return err
	}
	if err := put(ctx, c, p+"end", "end"); err != nil {
		return err
	}
	for held[p+"end"] == "" {
		r, ok := <-events
		if !ok || r.Err() != nil {
			return fmt.Errorf("the updates ended: %v", r.Err())
		}
		for _, e := range r.Events {
			if e.Type == clientv3.EventTypeDelete {
				delete(held, string(e.Kv.Key))
			} else {
				held[string(e.Kv.Key)] = string(e.Kv.Value)
			}
		}
	}
	get, err := c.Get(ctx, p, clientv3.WithPrefix())
	if err != nil {
		return err
	}
	if int(get.Count) != len(held) {
		return fmt.Errorf("expected %d keys at last, seen %d", get.Count, len(held))
	}
	for _, kv := range get.Kvs {
		if held[string(kv.Key)] != string(kv.Value) {
			return fmt.Errorf("expected %s of %s, seen %s", kv.Value, kv.Key, held[string(kv.Key)])
		}
	}
	return nil
}

// One stream keeps many leases; none of them ends, and none gets more time than it was granted.
func keptLeases(ctx context.Context, c *clientv3.Client) error {
	const count, ttl = 200, 5
	keeping, stop := context.WithCancel(ctx)
	defer stop()
	ids := make([]clientv3.LeaseID, count)
	for i := range ids {
		lease, err := c.Grant(ctx, ttl)
		if err != nil {
			return err
		}
		kept, err := c.KeepAlive(keeping, lease.ID)
		if err != nil {
			return err
		}
		ids[i] = lease.ID
		go func() {
			for range kept {
			}
		}()
	}
	<-restart()
	if err := outlive(ctx, c, ttl+2); err != nil {
		return err
	}
	for _, id := range ids {
		left, err := c.TimeToLive(ctx, id)
		if err != nil {
			return err
		}
		if left.TTL < 0 || left.TTL > ttl {
			return fmt.Errorf("expected at most %d s of lease %x, seen %d", ttl, id, left.TTL)
		}
	}
	for _, id := range ids {
		if _, err := c.Revoke(ctx, id); err != nil {
			return err
		}
	}
	return nil
}

func packageTests() []test {
	return []test{{"concurrency: mutexes", mutexes}, {"concurrency: a lock that does not wait", tryLocks},
		{"concurrency: elections", elections}, {"concurrency: a leader that vanishes", vanishedLeader},
		{"concurrency: transfers by STM", transfers}, {"concurrency: a session is kept", keptSession},
		{"namespace", namespaces}, {"ordering", ordered}, {"leasing", leased}, {"mirror", mirrored},
		{"many leases are kept", keptLeases}}
}
