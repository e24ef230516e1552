package main

// The processes of ours in the concurrent form: the members, and the proxy if there is one.

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"
)

const txnOpsFlag = "--max-txn-ops=2048"

type ourCluster struct {
	settings *concurrent
	seen     *counts
	members  []*member
	proxy    *member // or nil
	direct   []*link // to each member, over gRPC
	mutex    sync.Mutex
	tokens   map[string]string // by user; empty while auth is off
}

// newMember returns a member that has not started, and advertises its real addresses.
func (s *concurrent) newMember(program, name string) (*member, error) {
	m := &member{program: program, folder: filepath.Join(s.folder, name), quota: largeQuota}
	for _, port := range []*int{&m.client, &m.peer} {
		text, err := exec.Command(s.ports).Output()
		if err == nil {
			*port, err = strconv.Atoi(strings.TrimSpace(string(text)))
		}
		if err != nil {
			return nil, fmt.Errorf("no port from %q: %w", s.ports, err)
		}
	}
	m.flags = []string{"--name=" + name, "--advertise-client-urls=http://" + m.address(),
		"--initial-advertise-peer-urls=" + peerURL(m), "--initial-cluster=" + name + "=" + peerURL(m),
		txnOpsFlag, "--bcrypt-cost=4", "--auth-token-ttl=86400"}
	return m, os.MkdirAll(m.folder, 0o700)
}

func peerURL(m *member) string { return fmt.Sprintf("http://127.0.0.1:%d", m.peer) }

func (c *ourCluster) start(ctx context.Context) error {
	var peers, endpoints []string
	for i := range c.settings.members {
		name := fmt.Sprint("ours", i)
		m, err := c.settings.newMember(c.settings.ours, name)
		if err != nil {
			return err
		}
		c.members = append(c.members, m)
		peers, endpoints = append(peers, name+"="+peerURL(m)), append(endpoints, m.address())
	}
	for _, m := range c.members {
		// A member that is away for a moment then needs a snapshot.
		m.flags = append(m.flags, "--initial-cluster="+strings.Join(peers, ","),
			"--snapshot-count=100", "--snapshot-catchup-entries=50", "--max-wals=3")
		if err := m.spawn(); err != nil {
			return err
		}
	}
	for _, m := range c.members {
		l, err := dial(m.address(), viaGRPC, false)
		if err != nil {
			return err
		}
		c.direct = append(c.direct, l)
		if err := awaitHealth(ctx, m); err != nil {
			return err
		}
	}
	if via := c.settings.via; via == viaProxy || via == viaNamespace {
		return c.startProxy(ctx, endpoints)
	}
	return nil
}

func (c *ourCluster) startProxy(ctx context.Context, endpoints []string) (err error) {
	if c.proxy, err = c.settings.newMember(c.settings.ours, "proxy"); err != nil {
		return err
	}
	arguments := []string{"grpc-proxy", "start", "--listen-addr=" + c.proxy.address(),
		"--advertise-client-url=" + c.proxy.address(), "--endpoints=" + strings.Join(endpoints, ",")}
	if c.settings.via == viaNamespace {
		arguments = append(arguments, "--namespace="+keyPrefix)
	}
	if err := c.proxy.spawnWith(arguments); err != nil {
		return err
	}
	return awaitHealth(ctx, c.proxy)
}

func (c *ourCluster) processes() []*member {
	if c.proxy == nil {
		return c.members
	}
	return append([]*member{c.proxy}, c.members...)
}

func (c *ourCluster) stop() {
	for _, l := range c.direct {
		l.close()
	}
	for _, m := range c.processes() {
		_ = m.stop(syscall.SIGKILL)
	}
}

// connect returns a new connection on the run's way to member i, or to the proxy.
func (c *ourCluster) connect(i int, slow bool) (*link, error) {
	if c.proxy != nil {
		return dial(c.proxy.address(), c.settings.via, slow)
	}
	return dial(c.members[i].address(), c.settings.via, slow)
}

// await repeats `try` until it succeeds, and otherwise returns its last error.
func await(ctx context.Context, try func() error) error {
	for end := time.Now().Add(callLimit); ; time.Sleep(20 * time.Millisecond) {
		if err := try(); err == nil || ctx.Err() != nil || time.Now().After(end) {
			return err
		}
	}
}

func httpGet(m *member, path string) ([]byte, error) {
	client := http.Client{Timeout: callLimit, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get("http://" + m.address() + path)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s of %s: %s; see %s", path, m.address(), body, m.logPath())
	}
	return body, err
}

func exited(m *member) error {
	select {
	case err := <-m.ended:
		m.ended <- err
		return fmt.Errorf("a process has exited: %v; see %s", err, m.logPath())
	default:
		return nil
	}
}

func awaitHealth(ctx context.Context, m *member) error {
	err := await(ctx, func() error {
		if exited(m) != nil {
			return nil
		}
		_, err := httpGet(m, "/health")
		return err
	})
	if err != nil {
		return err
	}
	return exited(m)
}

var errorLine = regexp.MustCompile(`(?m)^\{"level":"(error|panic|fatal)".*`)

// check fails if a process has exited or logged an error. A member that repairs its store gives
// right responses again, so only its log output shows that it took the store for damaged.
func (c *ourCluster) check() error {
	for _, m := range c.processes() {
		text, err := os.ReadFile(m.logPath())
		if err != nil {
			return err
		}
		if line := errorLine.Find(text); line != nil {
			return fmt.Errorf("%s has %s", m.logPath(), line)
		}
		if err := exited(m); err != nil {
			return err
		}
	}
	return nil
}

// installs returns how many snapshots member i has received since its start.
func (c *ourCluster) installs(i int) (int, error) {
	text, err := httpGet(c.members[i], "/metrics")
	total := 0
	for line := range bytes.Lines(text) {
		if bytes.HasPrefix(line, []byte("etcd_network_snapshot_receive_success{")) {
			n, _ := strconv.Atoi(string(bytes.Fields(line)[1]))
			total += n
		}
	}
	return total, err
}

// as returns a context whose calls carry the user's token, if there is one.
func (c *ourCluster) as(ctx context.Context, user string) context.Context {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if token := c.tokens[user]; token != "" {
		return metadata.AppendToOutgoingContext(ctx, "token", token)
	}
	return ctx
}

// login gets a new token. A member forgets simple tokens when it restarts or installs a snapshot.
func (c *ourCluster) login(ctx context.Context, user string) (err error) {
	for _, l := range c.direct {
		var m *pb.AuthenticateResponse
		request := &pb.AuthenticateRequest{Name: user, Password: user}
		if m, err = pb.NewAuthClient(l.conn).Authenticate(ctx, request); err == nil {
			c.mutex.Lock()
			defer c.mutex.Unlock()
			c.tokens[user] = m.Token
			break
		}
	}
	return err
}

func (c *ourCluster) loginAll(ctx context.Context) (err error) {
	for i := 0; c.settings.users && i < len(allUsers) && err == nil; i++ {
		err = await(ctx, func() error { return c.login(ctx, allUsers[i]) })
	}
	return err
}
