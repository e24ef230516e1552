// Upstream's own library and client, for comparison: `check FILE` runs bbolt's consistency check and prints, per bucket, name, rows and
// CRC-32C of all keys and values; `make SEED FILE` writes a file by many transactions; `save ENDPOINT FILE` is what
// `etcdctl snapshot save` does; `drain FILE` deletes all rows from copies of the file.
package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand"
	"os"
	"strconv"
	"time"

	bolt "go.etcd.io/bbolt"
	clientv3 "go.etcd.io/etcd/client/v3"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func check(path string) error {
	db, err := bolt.Open(path, 0o600, &bolt.Options{ReadOnly: true, PreLoadFreelist: true, Timeout: time.Second})
	if err != nil {
		return err
	}
	defer db.Close()
	return db.View(func(tx *bolt.Tx) error {
		faults := 0
		for fault := range tx.Check() {
			fmt.Fprintln(os.Stderr, fault)
			faults++
		}
		if faults > 0 {
			return fmt.Errorf("%d faults", faults)
		}
		return tx.ForEach(func(name []byte, b *bolt.Bucket) error {
			rows, crc := 0, uint32(0)
			err := b.ForEach(func(k, v []byte) error {
				rows++
				crc = crc32.Update(crc32.Update(crc, castagnoli, k), castagnoli, v)
				return nil
			})
			fmt.Printf("%s %d %08x\n", name, rows, crc)
			return err
		})
	})
}

var buckets = []string{"alarm", "auth", "authRoles", "authUsers", "cluster", "key", "lease", "members", "members_removed", "meta"}

// One transaction with puts and deletes of random rows; most of them at the end, as revisions are.
func change(db *bolt.DB, r *rand.Rand, next *int) error {
	return db.Update(func(tx *bolt.Tx) error {
		for n := r.Intn(200); n > 0; n-- {
			b := tx.Bucket([]byte(buckets[r.Intn(len(buckets))]))
			*next++
			at := *next
			if r.Intn(3) == 0 {
				at = r.Intn(*next)
			}
			key := fmt.Appendf(nil, "%08d%s", at, string(make([]byte, r.Intn(40))))
			if r.Intn(4) == 0 {
				if c := b.Cursor(); true {
					if k, _ := c.Seek(key[:6]); k != nil {
						if err := c.Delete(); err != nil {
							return err
						}
					}
				}
				continue
			}
			size := r.Intn(300)
			if r.Intn(50) == 0 {
				size = r.Intn(40000)
			}
			if err := b.Put(key, make([]byte, size)); err != nil {
				return err
			}
		}
		return nil
	})
}

func write(seed int64, path string) error {
	r := rand.New(rand.NewSource(seed))
	sizes := []int{1024, 4096, 16384}
	types := []bolt.FreelistType{bolt.FreelistMapType, bolt.FreelistArrayType}
	db, err := bolt.Open(path, 0o600, &bolt.Options{PageSize: sizes[r.Intn(len(sizes))], NoFreelistSync: r.Intn(2) == 0,
		FreelistType: types[r.Intn(2)]})
	if err != nil {
		return err
	}
	defer db.Close()
	err = db.Update(func(tx *bolt.Tx) error {
		for _, name := range buckets {
			if _, err := tx.CreateBucket([]byte(name)); err != nil {
				return err
			}
		}
		return nil
	})
	next := 0
	for n := 1 + r.Intn(60); n > 0; n-- {
		if err == nil {
			err = change(db, r, &next)
		}
	}
	return err
}

func save(endpoint, path string) error {
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, DialTimeout: 10 * time.Second})
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	data, version, err := snapshot(ctx, c)
	if err != nil {
		return err
	}
	sum := sha256.Sum256(data[:len(data)-sha256.Size])
	if string(sum[:]) != string(data[len(data)-sha256.Size:]) {
		return errors.New("the sum is not that of the data")
	}
	fmt.Println(version)
	return os.WriteFile(path, data, 0o600)
}

func run(arguments []string) error {
	switch {
	case len(arguments) == 2 && arguments[0] == "check":
		return check(arguments[1])
	case len(arguments) == 2 && arguments[0] == "drain":
		return drain(arguments[1])
	case len(arguments) == 3 && arguments[0] == "make":
		seed, err := strconv.ParseInt(arguments[1], 10, 64)
		if err != nil {
			return err
		}
		return write(seed, arguments[2])
	case len(arguments) == 3 && arguments[0] == "save":
		return save(arguments[1], arguments[2])
	}
	return errors.New("usage: check FILE | drain FILE | make SEED FILE | save ENDPOINT FILE")
}

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
