//go:build go1.26

package main

import (
	"context"
	"io"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// Returns a snapshot and its storage version.
func snapshot(ctx context.Context, c *clientv3.Client) ([]byte, string, error) {
	s, err := c.SnapshotWithVersion(ctx)
	if err != nil {
		return nil, "", err
	}
	data, err := io.ReadAll(s.Snapshot)
	return data, s.Version, err
}
