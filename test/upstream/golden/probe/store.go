package main

import (
	"bytes"
	"fmt"
	"os"

	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/server/v3/storage/backend"
	"go.etcd.io/etcd/server/v3/storage/schema"
)

func rows(path, tsv string) object {
	db := must(bolt.Open(path, 0o600, &bolt.Options{ReadOnly: true}))
	counts := map[string]int{}
	var lines bytes.Buffer
	check(db.View(func(tx *bolt.Tx) error {
		return tx.ForEach(func(name []byte, b *bolt.Bucket) error {
			counts[string(name)] = 0
			return b.ForEach(func(k, v []byte) error {
				counts[string(name)]++
				fmt.Fprintf(&lines, "%s\t%x\t%d\t%s\n", name, k, len(v), listed(v))
				return nil
			})
		})
	}))
	check(db.Close())
	check(os.WriteFile(tsv, lines.Bytes(), 0o644))
	hash := must(backend.NewDefaultBackend(quiet, path).Hash(schema.DefaultIgnores))
	return object{"buckets": counts, "hash_rpc": hash, "dump_db_hash": hash}
}

func pack(from, to string) {
	source := must(bolt.Open(from, 0o600, &bolt.Options{ReadOnly: true}))
	target := must(bolt.Open(to, 0o600, &bolt.Options{NoFreelistSync: true}))
	check(bolt.Compact(target, source, 0))
	check(target.Close())
}

// bbolt does that when it opens a file without NoFreelistSync.
func storeFreeList(path string) {
	check(must(bolt.Open(path, 0o600, nil)).Close())
}
