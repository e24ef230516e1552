//go:build !go1.26

package main

import (
	"context"
	"io"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// The client of etcd 3.5 does not know the field with the storage version, and keeps its bytes.
const tagAndLengthBytes = 2

// Returns a snapshot and its storage version.
func snapshot(ctx context.Context, c *clientv3.Client) (data []byte, version string, err error) {
	stream, err := pb.NewMaintenanceClient(c.ActiveConnection()).Snapshot(ctx, &pb.SnapshotRequest{})
	for err == nil {
		var piece *pb.SnapshotResponse
		if piece, err = stream.Recv(); err == io.EOF {
			return data, version, nil
		}
		data = append(data, piece.GetBlob()...)
		if err == nil && len(piece.XXX_unrecognized) > tagAndLengthBytes {
			version = string(piece.XXX_unrecognized[tagAndLengthBytes:])
		}
	}
	return nil, "", err
}
