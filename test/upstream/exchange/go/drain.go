// Deletes every row of a file with upstream's library, which rebalances the trees at each commit.
// A tree that passes its check can still make it panic there.
package main

import (
	"bytes"
	"fmt"
	"math/rand"
	"os"

	bolt "go.etcd.io/bbolt"
)

// The first commits delete one row of each bucket, since a page that becomes empty in one commit is
// dropped without a merge. Later ones delete more and more rows.
const singleRowCommits = 24

type keysByBucket map[string][][]byte

func keysOf(db *bolt.DB) (keysByBucket, error) {
	keys := keysByBucket{}
	return keys, db.View(func(tx *bolt.Tx) error {
		return tx.ForEach(func(name []byte, b *bolt.Bucket) error {
			return b.ForEach(func(k, _ []byte) error {
				keys[string(name)] = append(keys[string(name)], append([]byte{}, k...))
				return nil
			})
		})
	})
}

// Deletes the first `count` keys of each bucket, and takes them off `keys`.
func deleteSome(tx *bolt.Tx, keys keysByBucket, count int) error {
	for name, left := range keys {
		b, n := tx.Bucket([]byte(name)), count
		if n > len(left) {
			n = len(left)
		}
		for _, key := range left[:n] {
			if found, _ := b.Cursor().Seek(key); !bytes.Equal(found, key) {
				return fmt.Errorf("bucket %s has lost the key %x", name, key)
			}
			if err := b.Delete(key); err != nil {
				return err
			}
		}
		if keys[name] = left[n:]; n == len(left) {
			delete(keys, name)
		}
	}
	return nil
}

func drainInOrder(path string, arrange func([][]byte)) error {
	db, err := bolt.Open(path, 0o600, &bolt.Options{NoSync: true, NoGrowSync: true, NoFreelistSync: true,
		FreelistType: bolt.FreelistMapType})
	if err != nil {
		return err
	}
	defer db.Close()
	keys, err := keysOf(db)
	for _, list := range keys {
		arrange(list)
	}
	for commit, count := 0, 1; err == nil && len(keys) > 0; commit++ {
		if commit > singleRowCommits {
			count = commit - singleRowCommits
		}
		err = db.Update(func(tx *bolt.Tx) error {
			return deleteSome(tx, keys, count)
		})
	}
	if err == nil {
		keys, err = keysOf(db)
	}
	if err == nil && len(keys) > 0 {
		err = fmt.Errorf("%d buckets still have rows", len(keys))
	}
	return err
}

func fromEnd(keys [][]byte) {
	for i, j := 0, len(keys)-1; i < j; i, j = i+1, j-1 {
		keys[i], keys[j] = keys[j], keys[i]
	}
}

func drain(path string) error {
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	r := rand.New(rand.NewSource(int64(len(content))))
	fromStart := func([][]byte) {}
	atRandom := func(k [][]byte) { r.Shuffle(len(k), func(i, j int) { k[i], k[j] = k[j], k[i] }) }
	work := path + ".drained"
	defer os.Remove(work)
	for _, arrange := range []func([][]byte){fromEnd, fromStart, atRandom} {
		if err := os.WriteFile(work, content, 0o600); err != nil {
			return err
		}
		if err := drainInOrder(work, arrange); err != nil {
			return err
		}
	}
	return nil
}
