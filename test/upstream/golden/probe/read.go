// The steps by which upstream's server opens a WAL, which may be damaged.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"

	"go.etcd.io/etcd/server/v3/etcdserver/api/snap"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.uber.org/zap"
)

var kinds = map[string]error{
	"unexpected-eof":     io.ErrUnexpectedEOF,
	"crc-mismatch":       wal.ErrCRCMismatch,
	"snapshot-not-found": wal.ErrSnapshotNotFound,
	"snapshot-mismatch":  wal.ErrSnapshotMismatch,
	"slice-out-of-range": wal.ErrSliceOutOfRange,
	"metadata-conflict":  wal.ErrMetadataConflict,
	"no-snapshot":        snap.ErrNoSnapshot,
}

func kind(err error) string {
	if err == nil {
		return "ok"
	}
	for name, known := range kinds {
		if errors.Is(err, known) {
			return name
		}
	}
	return "other: " + err.Error()
}

func position(s *walpb.Snapshot) []uint64 { return []uint64{s.GetIndex(), s.GetTerm()} }

// Returns the snapshot from which a server would read the WAL, and how it was found.
func newestSnapshot(member string) (*walpb.Snapshot, object) {
	valid, err := wal.ValidSnapshotEntries(quiet, member+"/wal")
	positions := [][]uint64{}
	for _, s := range valid {
		positions = append(positions, position(s))
	}
	result := object{"error": kind(err), "snapshots": positions}
	loaded, err := snap.New(quiet, member+"/snap").LoadNewestAvailable(valid)
	index, term := loaded.GetMetadata().GetIndex(), loaded.GetMetadata().GetTerm()
	result["load_newest"], result["loaded"] = kind(err), []uint64{index, term}
	return &walpb.Snapshot{Index: &index, Term: &term}, result
}

type opener func(*zap.Logger, string, *walpb.Snapshot) (*wal.WAL, error)

func readAll(open opener, directory string, start *walpb.Snapshot) object {
	w, err := open(quiet, directory, start)
	if err != nil {
		return object{"open_error": kind(err)}
	}
	defer w.Close()
	metadata, state, entries, err := w.ReadAll()
	result := object{"error": kind(err), "entries": len(entries), "metadata": fmt.Sprintf("%x", metadata),
		"hardstate": object{"term": state.GetTerm(), "vote": hex(state.GetVote()), "commit": state.GetCommit()}}
	if len(entries) > 0 {
		result["first"], result["last"] = entries[0].GetIndex(), entries[len(entries)-1].GetIndex()
	}
	return result
}

func sizes(directory string) object {
	found := object{}
	for _, entry := range must(os.ReadDir(directory)) {
		found[entry.Name()] = must(entry.Info()).Size()
	}
	return found
}

func read(member string) object {
	directory := member + "/wal"
	start, valid := newestSnapshot(member)
	_, err := wal.Verify(quiet, directory, start)
	result := object{"valid_snapshot_entries": valid,
		"verify": object{"error": kind(err), "start": position(start)}}
	result["readall_readonly"] = readAll(wal.OpenForRead, directory, start)
	result["readall_write"] = readAll(wal.Open, directory, start)
	result["sizes_before_repair"] = sizes(directory)
	result["repair"] = wal.Repair(quiet, directory)
	result["sizes_after_repair"] = sizes(directory)
	result["readall_write_after_repair"] = readAll(wal.Open, directory, start)
	return result
}
