package main

// Reads the committed raft entries from the WALs of running members (test/spec/disk-format.md). A
// member that has installed a snapshot lacks some, so the log is put together from all of them.

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

const (
	recordEntry, recordState, recordCRC, recordSnapshot = 2, 3, 4, 5
	recordLimit                                         = 16 << 20
)

// entry is a committed request of a client, or the revocation of an expired lease.
type entry struct {
	index   uint64
	header  *pb.RequestHeader
	request proto.Message
}

// flatMessage has the numbers and the one bytes field of a record, an entry or a hard state.
type flatMessage struct {
	number [5]uint64
	data   []byte
}

func decodeFlat(b []byte) (m flatMessage, ok bool) {
	for len(b) > 0 {
		field, kind, n := protowire.ConsumeTag(b)
		if n < 0 || int(field) >= len(m.number) {
			return m, false
		}
		if b = b[n:]; kind == protowire.VarintType {
			m.number[field], n = protowire.ConsumeVarint(b)
		} else {
			m.data, n = protowire.ConsumeBytes(b)
		}
		if n < 0 {
			return m, false
		}
		b = b[n:]
	}
	return m, true
}

// walReader continues where it stopped.
type walReader struct {
	directory, segment string
	offset             int64
	crc                uint32
	pending            map[uint64]flatMessage // entries by index, not known to be committed
}

type raftLog struct {
	readers   []*walReader
	committed map[uint64]flatMessage // by index, from `next` on
	next      uint64
}

func newRaftLog(members []*member) *raftLog {
	l := &raftLog{committed: map[uint64]flatMessage{}, next: 1}
	for _, m := range members {
		directory := filepath.Join(m.folder, "data", "member", "wal")
		l.readers = append(l.readers, &walReader{directory: directory, pending: map[uint64]flatMessage{}})
	}
	return l
}

// nextRecord returns false at the end of the segment, and at a record that is still being written.
func (w *walReader) nextRecord(from io.Reader) (flatMessage, bool) {
	var frame uint64
	if binary.Read(from, binary.LittleEndian, &frame) != nil || frame == 0 || frame<<8>>8 > recordLimit {
		return flatMessage{}, false
	}
	length := frame << 8 >> 8
	padded := make([]byte, length+frame>>56&7)
	if _, err := io.ReadFull(from, padded); err != nil {
		return flatMessage{}, false
	}
	record, ok := decodeFlat(padded[:length])
	crc := uint32(record.number[2])
	if !ok || record.number[1] != recordCRC && crc != crc32.Update(w.crc, crc32.MakeTable(crc32.Castagnoli), record.data) {
		return flatMessage{}, false
	}
	w.crc, w.offset = crc, w.offset+8+int64(len(padded))
	return record, true
}

func (l *raftLog) take(w *walReader, record flatMessage) {
	m, _ := decodeFlat(record.data)
	switch record.number[1] {
	case recordEntry:
		w.pending[m.number[3]] = m
	case recordSnapshot:
		// Entries that an installed snapshot replaces may be of a lost term.
		if w.pending[m.number[1]].number[2] != m.number[2] {
			for index := range w.pending {
				if index <= m.number[1] {
					delete(w.pending, index)
				}
			}
		}
	case recordState:
		for index, e := range w.pending {
			if index > m.number[3] {
				continue
			}
			if delete(w.pending, index); index >= l.next {
				l.committed[index] = e
			}
		}
	}
}

func (l *raftLog) read(w *walReader) {
	segments, _ := filepath.Glob(filepath.Join(w.directory, "*.wal"))
	for _, segment := range segments {
		if segment < w.segment {
			continue
		}
		if segment > w.segment {
			w.segment, w.offset = segment, 0
		}
		file, err := os.Open(segment)
		if err != nil {
			continue // purged; through() reports the gap if no other member has the entries
		}
		from := bufio.NewReaderSize(io.NewSectionReader(file, w.offset, 1<<40), 1<<16)
		for record, ok := w.nextRecord(from); ok; record, ok = w.nextRecord(from) {
			l.take(w, record)
		}
		file.Close()
	}
}

// decodeEntry returns nil for the entries that only concern the members: empty ones, changes of
// membership, attributes, versions, logins and lease checkpoints.
func decodeEntry(m flatMessage) (*entry, error) {
	var q pb.InternalRaftRequest
	if m.number[1] != 0 {
		return nil, nil
	}
	if err := proto.Unmarshal(m.data, &q); err != nil {
		return nil, fmt.Errorf("entry %d: %w", m.number[3], err)
	}
	var e *entry
	q.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		if f.Message() != nil && pathOf(v.Message().Interface()) != "" {
			e = &entry{m.number[3], q.Header, v.Message().Interface()}
		}
		return e == nil
	})
	return e, nil
}

// pathOf returns the unary method that takes the request, or "".
func pathOf(request proto.Message) string {
	services := pb.File_rpc_proto.Services()
	for i := range services.Len() {
		methods := services.Get(i).Methods()
		for k := range methods.Len() {
			if m := methods.Get(k); !m.IsStreamingServer() && m.Input().FullName() == proto.MessageName(request) {
				return fmt.Sprintf("/%s/%s", services.Get(i).FullName(), m.Name())
			}
		}
	}
	return ""
}

// through returns the entries after those of the previous call, up to the one with `last`.
func (l *raftLog) through(last proto.Message) (entries []*entry, err error) {
	waited := await(context.Background(), func() error {
		for _, w := range l.readers {
			l.read(w)
		}
		for m, has := l.committed[l.next]; has; m, has = l.committed[l.next] {
			delete(l.committed, l.next)
			l.next++
			var e *entry
			if e, err = decodeEntry(m); err != nil {
				return nil
			}
			if e != nil {
				if entries = append(entries, e); proto.Equal(e.request, last) {
					return nil
				}
			}
		}
		return fmt.Errorf("no WAL shows entry %d as committed", l.next)
	})
	if waited != nil {
		return nil, waited
	}
	return entries, err
}
