package main

import (
	"crypto/sha256"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func pieces() []*pb.SnapshotResponse {
	whole := make([]byte, snapshotPiece+100)
	sum := sha256.Sum256(whole)
	return []*pb.SnapshotResponse{{Blob: whole[:snapshotPiece], RemainingBytes: 100, Version: "3.7.0"},
		{Blob: whole[snapshotPiece:], Version: "3.7.0"}, {Blob: sum[:], Version: "3.7.0"}}
}

func TestSnapshotPieces(t *testing.T) {
	if wrong := snapshotWrong(pieces()); wrong != "" {
		t.Error(wrong)
	}
	for name, change := range map[string]func([]*pb.SnapshotResponse) []*pb.SnapshotResponse{
		"no sum":         func(p []*pb.SnapshotResponse) []*pb.SnapshotResponse { return p[:2] },
		"nothing":        func(p []*pb.SnapshotResponse) []*pb.SnapshotResponse { return nil },
		"a short piece":  func(p []*pb.SnapshotResponse) []*pb.SnapshotResponse { p[0].Blob = p[0].Blob[1:]; return p },
		"another sum":    func(p []*pb.SnapshotResponse) []*pb.SnapshotResponse { p[2].Blob[0]++; return p },
		"another rest":   func(p []*pb.SnapshotResponse) []*pb.SnapshotResponse { p[1].RemainingBytes = 1; return p },
		"more than said": func(p []*pb.SnapshotResponse) []*pb.SnapshotResponse { p[2].RemainingBytes = 1; return p },
		"two versions":   func(p []*pb.SnapshotResponse) []*pb.SnapshotResponse { p[1].Version = ""; return p },
	} {
		if snapshotWrong(change(pieces())) == "" {
			t.Errorf("%s: not seen", name)
		}
	}
}
