// A WAL and the .snap files, record by record.
package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/etcd/server/v3/etcdserver/api/snap"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

const smallSegmentBytes = 64 << 10

type record struct {
	*walpb.Record
	segment string
	offset  int64
}

// Returns all records, the names of the segments, and the offset after the last record.
func decode(member string) (all []record, segments []string, end int64) {
	for _, path := range must(filepath.Glob(member + "/wal/*.wal")) {
		segments = append(segments, filepath.Base(path))
		file := must(os.Open(path))
		decoder := wal.NewDecoder(fileutil.NewFileReader(file))
		for {
			end = decoder.LastOffset()
			r := record{&walpb.Record{}, filepath.Base(path), end}
			err := decoder.Decode(r.Record)
			if errors.Is(err, io.EOF) {
				break
			}
			check(err)
			if r.GetType() == wal.CrcType {
				decoder.UpdateCRC(r.GetCrc())
			}
			all = append(all, r)
		}
		check(file.Close())
	}
	return all, segments, end
}

func (r record) snapshot() *walpb.Snapshot {
	s := &walpb.Snapshot{}
	check(proto.Unmarshal(r.Data, s))
	return s
}

func (r record) fields() string {
	switch r.GetType() {
	case wal.EntryType:
		e := wal.MustUnmarshalEntry(r.Data)
		return fmt.Sprintf("index=%d term=%d type=%d len=%d data=%s", e.GetIndex(), e.GetTerm(),
			e.GetType(), len(e.Data), listed(e.Data))
	case wal.StateType:
		s := wal.MustUnmarshalState(r.Data)
		return fmt.Sprintf("term=%d vote=%x commit=%d", s.GetTerm(), s.GetVote(), s.GetCommit())
	case wal.SnapshotType:
		s := r.snapshot()
		text := fmt.Sprintf("index=%d term=%d", s.GetIndex(), s.GetTerm())
		if c := s.GetConfState(); c != nil {
			text += fmt.Sprintf(" voters=%x learners=%x outgoing=%x learners_next=%x", c.Voters,
				c.Learners, c.VotersOutgoing, c.LearnersNext)
		}
		return text
	}
	return listed(r.Data)
}

func records(member, tsv string) object {
	all, segments, end := decode(member)
	types, snapshots := map[int64]int{}, [][]uint64{}
	summary := object{"segments": segments, "records": len(all), "end_offset": end, "last_index": 0}
	var lines bytes.Buffer
	for _, r := range all {
		fmt.Fprintf(&lines, "%s\t%d\t%d\t%08x\t%d\t%s\n", r.segment, r.offset, r.GetType(),
			r.GetCrc(), len(r.Data), r.fields())
		types[r.GetType()]++
		switch r.GetType() {
		case wal.EntryType:
			summary["last_index"] = wal.MustUnmarshalEntry(r.Data).GetIndex()
		case wal.SnapshotType:
			snapshots = append(snapshots, position(r.snapshot()))
		case wal.MetadataType:
			m := &etcdserverpb.Metadata{}
			check(proto.Unmarshal(r.Data, m))
			summary["node_id"], summary["cluster_id"] = hex(m.GetNodeID()), hex(m.GetClusterID())
		}
	}
	check(os.WriteFile(tsv, lines.Bytes(), 0o644))
	summary["record_types"], summary["snapshot_records"] = types, snapshots
	return summary
}

func hex(id uint64) string { return fmt.Sprintf("%x", id) }

func hexes(ids []uint64) []string {
	texts := []string{}
	for _, id := range ids {
		texts = append(texts, hex(id))
	}
	return texts
}

func snapFiles(member string) object {
	files := object{}
	for _, path := range must(filepath.Glob(member + "/snap/*.snap")) {
		m := must(snap.Read(quiet, path)).GetMetadata()
		files[filepath.Base(path)] = object{"index": m.GetIndex(), "term": m.GetTerm(),
			"voters": hexes(m.GetConfState().Voters), "learners": hexes(m.GetConfState().Learners)}
	}
	return files
}

// The server has no flag for the size of a segment. The WAL must have only one so far, which
// begins with a checksum, the metadata and an empty snapshot.
func resegment(member string) {
	all, _, _ := decode(member)
	check(os.RemoveAll(member + "/wal"))
	wal.SegmentSizeBytes = smallSegmentBytes
	w := must(wal.Create(quiet, member+"/wal", all[1].Data))
	for _, r := range all[3:] {
		switch r.GetType() {
		case wal.EntryType:
			check(w.Save(&raftpb.HardState{}, []*raftpb.Entry{wal.MustUnmarshalEntry(r.Data)}))
		case wal.StateType:
			check(w.Save(wal.MustUnmarshalState(r.Data), nil))
		case wal.SnapshotType:
			check(w.SaveSnapshot(r.snapshot()))
		}
	}
	check(w.Close())
}
