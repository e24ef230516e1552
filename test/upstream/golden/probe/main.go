// Reports what upstream's libraries read from a WAL or a store, and writes files with them.
// The commands that open a file for writing change it, so the caller passes a copy.
//
//	records DIR TSV   lists the WAL's records in TSV, and prints a summary and the .snap files
//	read DIR          prints the results of reading, opening and repairing the WAL
//	resegment DIR     writes the WAL again, in segments of 64 KiB
//	rows DB TSV       lists the store's rows in TSV, and prints their counts and the store's hash
//	pack DB OUT       copies the store with full pages
//	freelist DB       stores the free list in the file
//
// DIR is the directory `member` of a data directory.
package main

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"log"
	"os"

	"go.uber.org/zap"
)

type object = map[string]any

// Longer values are listed by their checksum.
const listedBytesMax = 8192

var quiet = zap.NewNop()

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func listed(data []byte) string {
	if len(data) > listedBytesMax {
		return fmt.Sprintf("sha256:%x", sha256.Sum256(data))
	}
	return fmt.Sprintf("%x", data)
}

func main() {
	result := object{}
	switch arguments := os.Args[2:]; os.Args[1] {
	case "records":
		result = object{"wal": records(arguments[0], arguments[1]), "snap_files": snapFiles(arguments[0])}
	case "read":
		result = read(arguments[0])
	case "resegment":
		resegment(arguments[0])
	case "rows":
		result = rows(arguments[0], arguments[1])
	case "pack":
		pack(arguments[0], arguments[1])
	case "freelist":
		storeFreeList(arguments[0])
	default:
		log.Fatalf("unknown command %s", os.Args[1])
	}
	check(json.NewEncoder(os.Stdout).Encode(result))
}
