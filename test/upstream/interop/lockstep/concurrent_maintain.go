package main

// What an operator and the machines do during a round.

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"sync"
	"syscall"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// chore is repeated with random pauses of up to `pause`, at a random member.
type chore struct {
	name  string
	pause time.Duration
	do    func(r *round, ctx context.Context, d *drawer, member int) error
}

func (r *round) spawnMaintenance(ctx context.Context, group *sync.WaitGroup) {
	chores := []chore{
		{"compactions", 400 * time.Millisecond, (*round).compact},
		{"defragmentations", 1500 * time.Millisecond, (*round).defragment},
		{"hashes under load", 1500 * time.Millisecond, (*round).hash},
		{"snapshots downloaded", 4 * time.Second, (*round).download},
	}
	if r.cluster.settings.users {
		chores = append(chores, chore{"changes of permissions", time.Second, (*round).permit})
	}
	if len(r.cluster.members) > 1 {
		chores = append(chores, chore{"requests to move the leader", 6 * time.Second, (*round).moveLeader})
	}
	if r.mix.restarts {
		r.spawn(group, func() error { return r.restart(ctx, r.drawer(1000)) })
	} else {
		chores = append(chores, chore{"pauses", 300 * time.Millisecond, (*round).pause})
	}
	for i, c := range chores {
		r.spawn(group, func() error { return r.repeat(ctx, r.drawer(1001+i), c) })
	}
}

func (r *round) repeat(ctx context.Context, d *drawer, c chore) error {
	for {
		time.Sleep(min(time.Duration(d.Int64N(int64(c.pause))), time.Until(r.end)))
		if r.isOver(ctx) {
			return nil
		}
		limited, cancel := context.WithTimeout(ctx, callLimit)
		err := c.do(r, limited, d, d.IntN(len(r.cluster.members)))
		cancel()
		switch {
		case err == nil:
			r.tally(served, c.name)
		case r.isUndecided(err):
			r.tally(undecided, c.name)
			r.recover(ctx, root, err)
		default:
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
}

// The replay judges the outcomes of the chores that use r.call.

func (r *round) compact(ctx context.Context, d *drawer, member int) error {
	l, err := r.cluster.connect(member, false)
	if err != nil {
		return err
	}
	defer l.close()
	revision := max(1, r.shared.revision.Load()-int64(d.IntN(r.mix.lag)))
	raise(&r.shared.compacted, revision)
	q := &pb.CompactionRequest{Revision: revision, Physical: d.one(4)}
	r.call(ctx, l, root, pathOf(q), q)
	return nil
}

func (r *round) hash(ctx context.Context, _ *drawer, member int) error {
	r.call(ctx, r.cluster.direct[member], root, hashKVPath, &pb.HashKVRequest{})
	return nil
}

// permit changes one of a few overlapping ranges, so that most revocations find their permission.
func (r *round) permit(ctx context.Context, d *drawer, member int) error {
	const step = keyCount / 4
	first := d.IntN(4) * step
	key, end := numberedKey(first), numberedKey(first+3*step)
	var q proto.Message = &pb.AuthRoleRevokePermissionRequest{Role: bob, Key: key, RangeEnd: end}
	if !d.one(3) {
		kind := authpb.Permission_Type(min(d.IntN(5), int(authpb.Permission_READWRITE)))
		q = &pb.AuthRoleGrantPermissionRequest{Name: bob, Perm: &authpb.Permission{PermType: kind, Key: key, RangeEnd: end}}
	}
	r.call(ctx, r.cluster.direct[member], root, pathOf(q), q)
	return nil
}

func (r *round) maintenance(member int) pb.MaintenanceClient {
	return pb.NewMaintenanceClient(r.cluster.direct[member].conn)
}

func (r *round) defragment(ctx context.Context, _ *drawer, member int) error {
	_, err := r.maintenance(member).Defragment(r.cluster.as(ctx, root), &pb.DefragmentRequest{})
	return err
}

func (r *round) download(ctx context.Context, _ *drawer, member int) error {
	stream, err := r.maintenance(member).Snapshot(r.cluster.as(ctx, root), &pb.SnapshotRequest{})
	sum := sha256.New()
	var last []byte // the last message holds the checksum
	for err == nil {
		var m *pb.SnapshotResponse
		if m, err = stream.Recv(); err == nil {
			sum.Write(last)
			last = m.Blob
		}
	}
	if err != io.EOF {
		return err
	}
	if !bytes.Equal(sum.Sum(nil), last) {
		r.abort(errors.New("a snapshot does not match its checksum"))
	}
	return nil
}

// moveLeader asks all members, since only the leader agrees. A refusal is no difference.
func (r *round) moveLeader(ctx context.Context, _ *drawer, member int) error {
	ctx = r.cluster.as(ctx, root)
	heir, err := r.maintenance(member).Status(ctx, &pb.StatusRequest{})
	if err != nil {
		return err
	}
	for i := range r.cluster.members {
		_, _ = r.maintenance(i).MoveLeader(ctx, &pb.MoveLeaderRequest{TargetID: heir.Header.MemberId})
	}
	return nil
}

// pause makes a member apply many entries at once, often with a compaction of them.
func (r *round) pause(ctx context.Context, d *drawer, member int) error {
	process := r.cluster.members[member].child.Process
	if err := process.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	half := time.Duration(5+d.IntN(45)) * time.Millisecond
	time.Sleep(half)
	compacted := make(chan error)
	go func() { compacted <- r.compact(ctx, d, (member+1)%len(r.cluster.members)) }()
	time.Sleep(half)
	return errors.Join(process.Signal(syscall.SIGCONT), <-compacted)
}

// restart kills a member, and starts it again while the load continues.
func (r *round) restart(ctx context.Context, d *drawer) error {
	m := r.cluster.members[d.IntN(len(r.cluster.members))]
	time.Sleep(roundTime / 4)
	if err := exited(m); err != nil {
		return err
	}
	if err := m.stop(syscall.SIGKILL); err != nil {
		return err
	}
	time.Sleep(roundTime / 4)
	if err := m.spawn(); err != nil {
		return err
	}
	r.cluster.seen.add("restarts", 1)
	return awaitHealth(ctx, m)
}
