package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
)

// Both members say that they are to be found here. Nobody looks, since there is no other member; so both have the same
// member and cluster ID, and those can be compared like everything else.
const (
	advertisedPeer   = "http://127.0.0.1:2380"
	advertisedClient = "http://127.0.0.1:2379"
	startLimit       = 60 * time.Second
	largeQuota       = int64(8) << 30
)

// member is one etcd on loopback with a data directory of its own.
type member struct {
	program, folder string
	client, peer    int
	quota           int64
	flags           []string
	gateway         bool // calls go through the JSON gateway
	child           *exec.Cmd
	ended           chan error
}

func newMember(program, folder string) (*member, error) {
	m := &member{program: program, folder: folder, quota: largeQuota}
	if err := os.MkdirAll(folder, 0o700); err != nil {
		return nil, err
	}
	ports, err := freePorts(2)
	if err != nil {
		return nil, err
	}
	m.client, m.peer = ports[0], ports[1]
	return m, nil
}

func freePorts(n int) ([]int, error) {
	var ports []int
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close()
		ports = append(ports, l.Addr().(*net.TCPAddr).Port)
	}
	return ports, nil
}

func (m *member) address() string { return "127.0.0.1:" + strconv.Itoa(m.client) }

func (m *member) logPath() string { return filepath.Join(m.folder, "log") }

func (m *member) spawn() error {
	return m.spawnWith(append([]string{"--name=m", "--data-dir=" + filepath.Join(m.folder, "data"),
		"--listen-client-urls=http://" + m.address(), "--advertise-client-urls=" + advertisedClient,
		fmt.Sprintf("--listen-peer-urls=http://127.0.0.1:%d", m.peer), "--initial-advertise-peer-urls=" + advertisedPeer,
		"--initial-cluster=m=" + advertisedPeer, "--log-level=warn", "--unsafe-no-fsync", "--snapshot-count=1000",
		fmt.Sprintf("--quota-backend-bytes=%d", m.quota), "--watch-progress-notify-interval=500ms"}, m.flags...))
}

func (m *member) spawnWith(arguments []string) error {
	log, err := os.OpenFile(m.logPath(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	m.child = exec.Command(m.program, arguments...)
	m.child.Stdout, m.child.Stderr = log, log
	m.child.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := m.child.Start(); err != nil {
		return err
	}
	m.ended = make(chan error, 1)
	go func(child *exec.Cmd, ended chan error) { ended <- child.Wait() }(m.child, m.ended)
	return nil
}

// start gives a connection to a member that serves, leads and has settled on its versions.
func (m *member) start(ctx context.Context) (*grpc.ClientConn, error) {
	if err := m.spawn(); err != nil {
		return nil, err
	}
	quick := backoff.Config{BaseDelay: 10 * time.Millisecond, Multiplier: 1.2, MaxDelay: 100 * time.Millisecond}
	var options []grpc.DialOption
	if m.gateway {
		options = gatewayOptions(m.address())
	}
	options = append(options, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<31-1), grpc.MaxCallSendMsgSize(1<<31-1)),
		grpc.WithInitialWindowSize(1<<24), grpc.WithInitialConnWindowSize(1<<26),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: quick, MinConnectTimeout: time.Second}))
	conn, err := grpc.NewClient("passthrough:///"+m.address(), options...)
	if err != nil {
		return nil, err
	}
	for end := time.Now().Add(startLimit); time.Now().Before(end); {
		if m.settled(ctx, conn) {
			return conn, nil
		}
		select {
		case err := <-m.ended:
			m.ended <- err
			return nil, fmt.Errorf("%s ended: %v; see %s", m.program, err, m.logPath())
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(10 * time.Millisecond):
		}
	}
	return nil, fmt.Errorf("%s does not serve; see %s", m.program, m.logPath())
}

func (m *member) settled(ctx context.Context, conn *grpc.ClientConn) bool {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	st, err := pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{}, grpc.WaitForReady(true))
	if err != nil || st.Leader == 0 || st.StorageVersion != "3.7.0" {
		return false
	}
	_, err = pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte("x")})
	return err == nil
}

func (m *member) stop(how syscall.Signal) error {
	if m.child == nil {
		return nil
	}
	_ = m.child.Process.Signal(how)
	select {
	case <-m.ended:
	case <-time.After(startLimit):
		_ = m.child.Process.Kill()
		<-m.ended
		return fmt.Errorf("%s did not end within %v of signal %v", m.program, startLimit, how)
	}
	m.child = nil
	return nil
}
