package main

// What a call returned, in the form in which the concurrent form keeps and compares it.

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

type outcome struct {
	code     codes.Code
	text     string
	response []byte // encoded, without what depends on the member or the clock
	revision int64  // that the response was made at; 0: unknown
	partial  bool   // a stream had sent keys before its error
}

func (o outcome) err() error { return status.Error(o.code, o.text) }

func encode(m proto.Message) []byte {
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	if err != nil {
		panic(err) // the message was decoded or built by this program
	}
	return b
}

type hasHeader interface{ GetHeader() *pb.ResponseHeader }

// outcomeOf changes `response`.
func outcomeOf(response proto.Message, err error) outcome {
	if err != nil {
		st := status.Convert(err)
		rows, _ := response.(*pb.RangeResponse)
		return outcome{code: st.Code(), text: st.Message(), partial: len(rows.GetKvs()) != 0}
	}
	header := response.(hasHeader).GetHeader()
	revision := header.GetRevision()
	if header != nil {
		header.ClusterId, header.MemberId, header.RaftTerm = 0, 0, 0
	}
	// Upstream fills the header of these responses when it sends them.
	switch m := response.(type) {
	case *pb.CompactionResponse:
		m.Header, revision = nil, 0
	case *pb.HashKVResponse:
		m.Header, revision = nil, m.HashRevision
	case *pb.LeaseTimeToLiveResponse:
		m.Header, revision, m.TTL = nil, 0, min(m.TTL, 1)
		slices.SortFunc(m.Keys, bytes.Compare)
	case *pb.LeaseKeepAliveResponse:
		m.Header, revision = nil, 0
	case *pb.LeaseLeasesResponse:
		m.Header, revision = nil, 0
		slices.SortFunc(m.Leases, func(a, b *pb.LeaseStatus) int { return cmp.Compare(a.ID, b.ID) })
	}
	return outcome{response: encode(response), revision: revision}
}

func (c *record) decode(o outcome) *answer {
	path := c.path
	if path == rangeStreamPath {
		path = rangePath
	}
	var m proto.Message = &pb.LeaseKeepAliveResponse{}
	if path != keepAlivePath {
		m = responses[path]()
	}
	if err := proto.Unmarshal(o.response, m); err != nil {
		panic(err) // encode() made it
	}
	return &answer{msgs: []proto.Message{m}}
}

// differsFrom says how the call's outcome differs from upstream's; it is empty if they agree.
func (c *record) differsFrom(theirs outcome) string {
	if c.code != theirs.code || c.text != theirs.text {
		return fmt.Sprintf("status %v %q, upstream %v %q", c.code, c.text, theirs.code, theirs.text)
	}
	if bytes.Equal(c.response, theirs.response) {
		return ""
	}
	x, y := c.decode(c.outcome), c.decode(theirs)
	applySortTies(&op{act: call{c.path, c.request}}, x, y)
	return firstDifference(x.msgs[0].ProtoReflect(), y.msgs[0].ProtoReflect())
}

// firstDifference names the first field in which two messages differ, or is empty.
func firstDifference(ours, theirs protoreflect.Message) string {
	if proto.Equal(ours.Interface(), theirs.Interface()) {
		return ""
	}
	fields := ours.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		x, y := ours.Get(f), theirs.Get(f)
		if x.Equal(y) {
			continue
		}
		if !f.IsList() {
			return string(f.Name()) + differentValues(f, x, y)
		}
		for k := range min(x.List().Len(), y.List().Len()) {
			if !x.List().Get(k).Equal(y.List().Get(k)) {
				return fmt.Sprintf("%s[%d]%s", f.Name(), k, differentValues(f, x.List().Get(k), y.List().Get(k)))
			}
		}
		return fmt.Sprintf("%s has %d items, upstream %d", f.Name(), x.List().Len(), y.List().Len())
	}
	return fmt.Sprintf("{%s}, upstream {%s}", show(ours.Interface()), show(theirs.Interface()))
}

func differentValues(f protoreflect.FieldDescriptor, ours, theirs protoreflect.Value) string {
	switch {
	case f.Message() != nil:
		return "." + firstDifference(ours.Message(), theirs.Message())
	case f.Kind() == protoreflect.BytesKind:
		return fmt.Sprintf(" is %.60q, upstream %.60q", ours.Bytes(), theirs.Bytes())
	}
	return fmt.Sprintf(" is %v, upstream %v", ours, theirs)
}
