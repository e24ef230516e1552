// The mode "waits": every kind of waiting call at every endpoint, with and without requiring a
// leader. Lock, Campaign, Observe and one watch use plain gRPC, which repeats nothing. The other
// watches and the renewals use etcd's client, with one endpoint and with all.
//
// It prints "ready" once all calls wait. A line of input names the endpoints that serve after the
// mishap. It then causes what each call waits for, and prints the outcomes as JSON: "kept",
// "stuck", or the error. A Lock or Campaign that has failed also reports whether its key is left.
package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
)

const (
	waitsPatience = 20 * time.Second
	// With a renewal every 6 s, a lease outlasts a mishap of 7 s, and none of 20 s.
	waitsLeaseTTL  = 18
	roamingClients = 12
	awaitedKey     = "waits/key"
	awaitedValue   = "the awaited value"
	observed       = "waits/election"
)

// The messages of the Lock and Election services are in the server's module.
type bytesCodec struct{}

func (bytesCodec) Name() string                  { return "proto" }
func (bytesCodec) Marshal(v any) ([]byte, error) { return v.([]byte), nil }
func (bytesCodec) Unmarshal(data []byte, v any) error {
	*v.(*string) = string(data)
	return nil
}

func nameField(name string) []byte {
	return append(binary.AppendUvarint([]byte{1<<3 | 2}, uint64(len(name))), name...)
}

type waiters struct {
	admin    *clientv3.Client
	released chan struct{}
	running  sync.WaitGroup
	mutex    sync.Mutex
	outcomes map[string]string
	queues   map[string]string // the prefix of each Lock and Campaign
}

func (w *waiters) note(cell, outcome string) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	w.outcomes[cell] = outcome
}

func (w *waiters) await(cell string, wait func() error) {
	w.note(cell, "stuck")
	w.running.Add(1)
	go func() {
		defer w.running.Done()
		if err := wait(); err == nil {
			w.note(cell, "kept")
		} else if s, ok := status.FromError(err); ok {
			w.note(cell, fmt.Sprintf("%v: %s", s.Code(), s.Message()))
		} else {
			w.note(cell, "final: "+err.Error())
		}
	}()
}

func (w *waiters) count(prefix string) int64 {
	return orExit(w.admin.Get(w.admin.Ctx(), prefix, clientv3.WithPrefix())).Count
}

func (w *waiters) contend(ctx context.Context, conn *grpc.ClientConn, cell, method string) {
	name := "waits/" + cell
	lease := orExit(w.admin.Grant(ctx, 3600)).ID
	orExit(w.admin.Put(ctx, name+"/holder", ""))
	w.queues[cell] = name + "/"
	request := binary.AppendUvarint(append(nameField(name), 2<<3), uint64(lease))
	w.await(cell, func() error {
		return conn.Invoke(ctx, method, request, new(string), grpc.ForceCodec(bytesCodec{}))
	})
	for w.count(name+"/") < 2 {
		time.Sleep(10 * time.Millisecond)
	}
}

func (w *waiters) observe(ctx context.Context, conn *grpc.ClientConn, cell string) {
	stream := orExit(conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true},
		"/v3electionpb.Election/Observe", grpc.ForceCodec(bytesCodec{})))
	var response string
	orExit(0, stream.SendMsg(nameField(observed)))
	orExit(0, stream.RecvMsg(&response))
	w.await(cell, func() (err error) {
		for err == nil && !strings.Contains(response, awaitedValue) {
			err = stream.RecvMsg(&response)
		}
		return err
	})
}

func (w *waiters) watchPlainly(ctx context.Context, conn *grpc.ClientConn, cell string) {
	stream := orExit(pb.NewWatchClient(conn).Watch(ctx))
	create := &pb.WatchCreateRequest{Key: []byte(awaitedKey)}
	orExit(0, stream.Send(&pb.WatchRequest{
		RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}))
	orExit(stream.Recv())
	w.await(cell, func() error {
		response, err := stream.Recv()
		if err == nil && len(response.Events) == 0 {
			return errors.New("canceled: " + response.CancelReason)
		}
		return err
	})
}

func (w *waiters) watch(ctx context.Context, c *clientv3.Client, cell string) {
	responses := c.Watch(ctx, awaitedKey, clientv3.WithRev(1), clientv3.WithCreatedNotify())
	<-responses
	w.await(cell, func() error {
		for response := range responses {
			if response.Err() != nil || len(response.Events) > 0 {
				return response.Err()
			}
		}
		return errors.New("the channel is closed")
	})
}

func (w *waiters) keepAlive(ctx context.Context, c *clientv3.Client, cell string) {
	responses := orExit(c.KeepAlive(ctx, orExit(w.admin.Grant(ctx, waitsLeaseTTL)).ID))
	<-responses
	w.await(cell, func() error {
		for range responses {
			select {
			case <-w.released:
				return nil
			default:
			}
		}
		return errors.New("the channel is closed")
	})
}

// A client has one stream for all its renewals, so each context gets clients of its own.
func (w *waiters) begin(ctx context.Context, endpoints, trait string) {
	all := strings.Split(endpoints, ",")
	for i, endpoint := range all {
		where := fmt.Sprintf("%s at m%d", trait, i+1)
		conn := orExit(grpc.Dial(endpoint, grpc.WithTransportCredentials(insecure.NewCredentials())))
		w.contend(ctx, conn, "Lock"+where, "/v3lockpb.Lock/Lock")
		w.contend(ctx, conn, "Campaign"+where, "/v3electionpb.Election/Campaign")
		w.observe(ctx, conn, "Observe"+where)
		w.watchPlainly(ctx, conn, "watch"+where)
		c := dial(endpoint)
		w.watch(ctx, c, "Go's watch"+where)
		w.keepAlive(ctx, c, "Go's keep-alive"+where)
	}
	// These learn the other endpoints only once their streams are open. A client's own choice
	// could leave a member without any of them.
	for i := 0; i < roamingClients; i++ {
		c, where := dial(all[i%len(all)]), fmt.Sprintf("%s anywhere #%d", trait, i)
		w.watch(ctx, c, "Go's watch"+where)
		w.keepAlive(ctx, c, "Go's keep-alive"+where)
		c.SetEndpoints(all...)
	}
}

func (w *waiters) insist(write func(context.Context) error) {
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(w.admin.Ctx(), 2*time.Second)
		err := write(ctx)
		cancel()
		if err == nil || time.Since(began) > time.Minute {
			orExit(0, err)
			return
		}
	}
}

func (w *waiters) release() {
	w.insist(func(ctx context.Context) error {
		operations := []clientv3.Op{clientv3.OpPut(awaitedKey, ""),
			clientv3.OpPut(observed+"/leader", awaitedValue)}
		for _, prefix := range w.queues {
			operations = append(operations, clientv3.OpDelete(prefix+"holder"))
		}
		_, err := w.admin.Txn(ctx).Then(operations...).Commit()
		return err
	})
	close(w.released)
}

func (w *waiters) report() {
	ended := make(chan struct{})
	go func() {
		w.running.Wait()
		close(ended)
	}()
	select {
	case <-ended:
	case <-time.After(waitsPatience):
	}
	w.mutex.Lock()
	for cell, prefix := range w.queues {
		if w.outcomes[cell] != "kept" && w.count(prefix) > 0 {
			w.outcomes[cell] += ", and its key is left"
		}
	}
	fmt.Println(string(orExit(json.Marshal(w.outcomes))))
}

func runWaits(endpoints string) {
	w := &waiters{admin: dial(endpoints), released: make(chan struct{}),
		outcomes: map[string]string{}, queues: map[string]string{}}
	ctx := context.Background()
	orExit(w.admin.Put(ctx, observed+"/leader", ""))
	w.begin(ctx, endpoints, "")
	w.begin(clientv3.WithRequireLeader(ctx), endpoints, " with leader")
	fmt.Println("ready")
	w.admin = dial(strings.TrimSpace(orExit(bufio.NewReader(os.Stdin).ReadString('\n'))))
	w.release()
	w.report()
}
