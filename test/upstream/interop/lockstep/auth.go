package main

// Requests with an identity, logins, and the stored rows of users and roles.

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	bolt "go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoregistry"
)

const authService = "/etcdserverpb.Auth/"

const signingKey = "shared" // of the JWTs

func init() {
	methods := pb.File_rpc_proto.Services().ByName("Auth").Methods()
	for i := range methods.Len() {
		output := methods.Get(i).Output().FullName()
		responses[authService+string(methods.Get(i).Name())] = func() proto.Message {
			kind, _ := protoregistry.GlobalTypes.FindMessageByName(output)
			return kind.New().Interface()
		}
	}
}

// authFlags returns the flags of both members for a run with users: JWTs with an odd seed, else
// simple tokens.
func authFlags(seed uint64, folder string) ([]string, error) {
	flags := []string{"--bcrypt-cost=4", "--auth-token-ttl=86400", "--log-level=fatal"}
	if seed%2 == 0 {
		return flags, nil
	}
	key := filepath.Join(folder, fmt.Sprintf("key-%d", seed))
	flags = append(flags, "--auth-token=jwt,sign-method=HS256,ttl=24h,priv-key="+key)
	return flags, os.WriteFile(key, []byte(signingKey), 0o600)
}

// identify makes the side's calls carry the last token of `user`, if it has one, until the returned
// function is called.
func (s *side) identify(user string) func() {
	before := s.ctx
	if token, has := s.tokens[user]; has {
		s.ctx = metadata.AppendToOutgoingContext(before, "token", token)
	}
	ctx, cancel := context.WithCancel(s.ctx)
	s.ctx, s.alive = ctx, nil // a stream keeps the token that it began with
	return func() {
		cancel()
		s.ctx, s.alive = before, nil
	}
}

// login gets a token. Tokens differ between the sides, so only their form is compared.
type login struct{ user, password string }

func (l login) String() string { return fmt.Sprintf("Authenticate{%q %q}", l.user, l.password) }

func (l login) run(s *side) *answer {
	a := s.invoke(authService+"Authenticate",
		&pb.AuthenticateRequest{Name: l.user, Password: l.password})
	if m, is := one[*pb.AuthenticateResponse](a); is {
		s.tokens[l.user] = m.Token
		parts := strings.Split(m.Token, ".")
		m.Token = fmt.Sprintf("%d parts, the first of %d bytes", len(parts), len(parts[0]))
	}
	return a
}

func isJWT(token string) bool { return strings.Count(token, ".") == 2 }

// forgetJWT drops a JWT whose password may have ended. Ours refuses it for every request, and
// upstream only for keys (doc/reference/differences.md).
type forgetJWT struct{ user string }

func (f forgetJWT) String() string { return fmt.Sprintf("forget the JWT of %q", f.user) }

func (f forgetJWT) run(s *side) *answer {
	if isJWT(s.tokens[f.user]) {
		delete(s.tokens, f.user)
	}
	return &answer{}
}

// tryWatch creates a watch on a stream of its own and returns the first response.
type tryWatch struct{ req *pb.WatchCreateRequest }

func (w tryWatch) String() string { return "Watch{" + show(w.req) + "}" }

func (w tryWatch) run(s *side) *answer {
	a := &answer{}
	// Ours starts a watch with a JWT that is too old for a read (deviations.md).
	_, err := pb.NewKVClient(s.conn).Range(s.ctx, &pb.RangeRequest{Key: []byte("-")})
	if err != nil && strings.Contains(err.Error(), "revision of auth store is old") {
		return a.fail(err)
	}
	stream, err := pb.NewWatchClient(s.conn).Watch(s.ctx)
	if err == nil {
		create := &pb.WatchRequest_CreateRequest{CreateRequest: w.req}
		err = stream.Send(&pb.WatchRequest{RequestUnion: create})
	}
	if err != nil {
		return a.fail(err)
	}
	m, err := stream.Recv()
	if err != nil {
		return a.fail(err)
	}
	a.msgs = []proto.Message{m}
	return a
}

// authRows reads the three auth buckets from a snapshot, byte for byte but for the salted hashes.
type authRows struct{}

func (authRows) String() string { return "the stored auth rows" }

var saltedHash = regexp.MustCompile(`\$2a\$04\$[./A-Za-z0-9]{53}`)

func (authRows) run(s *side) *answer {
	a := &answer{}
	var content []byte
	stream, err := pb.NewMaintenanceClient(s.conn).Snapshot(s.ctx, &pb.SnapshotRequest{})
	for err == nil {
		var m *pb.SnapshotResponse
		if m, err = stream.Recv(); err == nil {
			content = append(content, m.Blob...)
		}
	}
	if err != io.EOF {
		return a.fail(err)
	}
	if a.note, err = readAuthRows(filepath.Join(s.m.folder, "rows.db"), content); err != nil {
		a.wrong = err.Error()
	}
	return a
}

func readAuthRows(path string, content []byte) (string, error) {
	if err := os.WriteFile(path, content, 0o600); err != nil {
		return "", err
	}
	db, err := bolt.Open(path, 0o600, &bolt.Options{ReadOnly: true})
	if err != nil {
		return "", err
	}
	defer db.Close()
	var rows strings.Builder
	err = db.View(func(tx *bolt.Tx) error {
		for _, name := range []string{"auth", "authRoles", "authUsers"} {
			cursor := tx.Bucket([]byte(name)).Cursor()
			for k, v := cursor.First(); k != nil; k, v = cursor.Next() {
				fmt.Fprintf(&rows, "%s %q %q\n", name, k, saltedHash.ReplaceAll(v, []byte("HASH")))
			}
		}
		return nil
	})
	return rows.String(), err
}
