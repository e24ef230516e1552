package main

import (
	"strings"

	"google.golang.org/grpc/codes"
)

// symbol is one error that a client can see. `never` says why one member without users and TLS does not give it, or
// why it cannot be had at a time of the comparer's choosing.
type symbol struct {
	name   string
	code   codes.Code
	text   string // the whole text, or its beginning when it ends in "*"
	never  string
	reason bool // it stands in a watch response, not in a status
}

const (
	auth    = "needs users"
	cluster = "needs more than one member"
	later   = "the call is not there yet"
	timing  = "needs a member that does not get on"
)

var symbols = []symbol{
	{name: "EmptyKey", code: codes.InvalidArgument, text: "etcdserver: key is not provided"},
	{name: "KeyNotFound", code: codes.InvalidArgument, text: "etcdserver: key not found"},
	{name: "ValueProvided", code: codes.InvalidArgument, text: "etcdserver: value is provided"},
	{name: "LeaseProvided", code: codes.InvalidArgument, text: "etcdserver: lease is provided"},
	{name: "TooManyOps", code: codes.InvalidArgument, text: "etcdserver: too many operations in txn request"},
	{name: "DuplicateKey", code: codes.InvalidArgument, text: "etcdserver: duplicate key given in txn request"},
	{name: "InvalidClientAPIVersion", code: codes.InvalidArgument, text: "etcdserver: invalid client api version"},
	{name: "InvalidSortOption", code: codes.InvalidArgument, text: "etcdserver: invalid sort option"},
	{name: "Compacted", code: codes.OutOfRange, text: "etcdserver: mvcc: required revision has been compacted"},
	{name: "FutureRev", code: codes.OutOfRange, text: "etcdserver: mvcc: required revision is a future revision"},
	{name: "NoSpace", code: codes.ResourceExhausted, text: "etcdserver: mvcc: database space exceeded"},
	{name: "LeaseNotFound", code: codes.NotFound, text: "etcdserver: requested lease not found"},
	{name: "LeaseExist", code: codes.FailedPrecondition, text: "etcdserver: lease already exists"},
	{name: "LeaseTTLTooLarge", code: codes.OutOfRange, text: "etcdserver: too large lease TTL"},
	{name: "WatchCanceled", never: "the client ended the call and sees its own error"},
	{name: "MemberExist", never: later},
	{name: "PeerURLExist", never: later},
	{name: "MemberNotEnoughStarted", never: later},
	{name: "MemberBadURLs", never: later},
	{name: "MemberNotFound", never: later},
	{name: "MemberNotLearner", never: later},
	{name: "LearnerNotReady", never: cluster},
	{name: "TooManyLearners", never: cluster},
	{name: "ClusterIDMismatch", never: "no member sends it"},
	{name: "RequestTooLarge", code: codes.InvalidArgument, text: "etcdserver: request is too large"},
	{name: "TooManyRequests", never: timing},
	{name: "RootUserNotExist", never: auth},
	{name: "RootRoleNotExist", never: auth},
	{name: "UserAlreadyExist", never: auth},
	{name: "UserEmpty", never: auth},
	{name: "UserNotFound", never: auth},
	{name: "RoleAlreadyExist", never: auth},
	{name: "RoleNotFound", never: auth},
	{name: "RoleEmpty", never: auth},
	{name: "AuthFailed", never: auth},
	{name: "(long password)", never: auth},
	{name: "(no password user)", never: auth},
	{name: "PermissionNotGiven", never: auth},
	{name: "PermissionDenied", never: auth},
	{name: "RoleNotGranted", never: auth},
	{name: "PermissionNotGranted", never: auth},
	{name: "AuthNotEnabled", never: later},
	{name: "InvalidAuthToken", never: auth},
	{name: "InvalidAuthMgmt", never: auth},
	{name: "AuthOldRevision", never: auth},
	{name: "NoLeader", never: cluster},
	{name: "NotLeader", never: cluster},
	{name: "LeaderChanged", never: cluster},
	{name: "NotCapable", never: "lasts for a moment at the first start"},
	{name: "Stopped", never: "lasts for a moment at the end"},
	{name: "Timeout", never: timing},
	{name: "TimeoutDueToLeaderFail", never: timing},
	{name: "TimeoutDueToConnectionLost", never: timing},
	{name: "TimeoutWaitAppliedIndex", never: timing},
	{name: "(leader transfer)", never: cluster},
	{name: "Unhealthy", never: cluster},
	{name: "Corrupt", code: codes.DataLoss, text: "etcdserver: corrupt cluster"},
	{name: "NotSupportedForLearner", never: cluster},
	{name: "BadLeaderTransferee", never: later},
	{name: "WrongDowngradeVersionFormat", never: later},
	{name: "InvalidDowngradeTargetVersion", never: later},
	{name: "ClusterVersionUnavailable", never: later},
	{name: "DowngradeInProcess", never: later},
	{name: "NoInflightDowngrade", never: "no member sends it"},
	{name: "(unknown method)", never: later},
	{name: "Canceled", never: "the client ended the call and sees its own error"},
	{name: "DeadlineExceeded", never: "the client ended the call and sees its own error"},
	{name: "(range stream sort)", code: codes.Unimplemented, text: "RangeStream does not support custom sort orders"},
	{name: "(range stream filter)", code: codes.Unimplemented, text: "RangeStream does not support revision filters"},
	{name: "(not primary)", never: timing},
	{name: "(grpc receive limit)", code: codes.ResourceExhausted, text: "grpc: received message larger than max (*"},
	{name: "(grpc method)", code: codes.Unimplemented, text: "unknown method *"},
	{name: "(grpc path)", code: codes.Unimplemented, text: "malformed method name: *"},
	{name: "(grpc codec)", code: codes.Internal, text: "grpc: error unmarshalling request: *"},
	{name: "(grpc compression)", code: codes.Unimplemented, text: "grpc: Decompressor is not installed for grpc-encoding *"},
	{name: "(grpc compression)", code: codes.Internal, text: "grpc: compressed flag set with identity or empty encoding"},
	{name: "(grpc framing)", code: codes.Internal, text: "grpc: received unexpected payload format *"},
	{name: "(grpc framing)", code: codes.Unknown, text: "unexpected EOF"},
	{name: "(grpc framing)", code: codes.Unknown, text: "EOF"},
	{name: "(grpc timeout)", code: codes.Internal, text: "malformed grpc-timeout: *"},
	{name: "(grpc service)", code: codes.Unimplemented, text: "unknown service *"},
	{name: "(health service)", code: codes.NotFound, text: "unknown service"},
	{name: "(cancel reason)", text: "mvcc: duplicate watch ID provided on the WatchStream", reason: true},
	{name: "(cancel reason)", text: "mvcc: watcher range is empty", reason: true},
	{name: "(cancel reason)", text: "etcdserver: mvcc: required revision has been compacted", reason: true},
	{name: "(cancel reason)", text: "rpc error: *", reason: true, never: auth},
	{name: "(lock)", never: later},
	{name: "(election)", never: later},
}

func (s *symbol) fits(code codes.Code, text string, reason bool) bool {
	if s.text == "" || s.reason != reason || !reason && s.code != code {
		return false
	}
	if head, cut := strings.CutSuffix(s.text, "*"); cut {
		return strings.HasPrefix(text, head)
	}
	return text == s.text
}

// label is the name under which an error is counted: its symbol and, where one symbol has several texts, its text.
func (s *symbol) label() string {
	if strings.HasPrefix(s.name, "(") {
		return s.name + " " + s.text
	}
	return s.name
}

// symbolOf gives the symbol of an error that came back, or a name for one that is in no list.
func symbolOf(code codes.Code, text string, reason bool) string {
	for i := range symbols {
		if symbols[i].fits(code, text, reason) {
			return symbols[i].label()
		}
	}
	return "NOT LISTED " + code.String() + " " + text
}
