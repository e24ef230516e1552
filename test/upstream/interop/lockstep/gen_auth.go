package main

// The list of requests of a run with users: changes of users and roles, and the requests of gen.go,
// each by a random caller whose token may be missing or out of date.

import (
	"bytes"
	"encoding/base64"
	"math/rand/v2"
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

const rootPassword = "root"

// The only user that may be added without a password. Ours refuses to give it one, and refuses
// invalid hashes too (doc/reference/differences.md).
const passwordless = "di"

var authKinds = []kind{
	{200, (*gen).rangeOp}, {30, (*gen).rangeStreamOp}, {200, (*gen).putOp}, {60, (*gen).deleteOp},
	{200, (*gen).txnOp}, {30, (*gen).grantOp}, {15, (*gen).revokeOp}, {30, (*gen).renewOp},
	{30, (*gen).ttlOp}, {15, (*gen).leasesOp}, {5, (*gen).memberListOp}, {40, (*gen).tryWatchOp},
	{60, (*gen).userOp}, {110, (*gen).roleOp}, {40, (*gen).authQueryOp}, {25, (*gen).loginOp},
	{3, (*gen).authSwitchOp}, {2, (*gen).authRowsOp}, {4, (*gen).enableOp},
}

// generateAuth gives the first n requests of a seed.
func generateAuth(seed uint64, n int) []*op {
	g := &gen{r: rand.New(rand.NewPCG(seed, 0x61757468))}
	g.makeKeys()
	var weighted []kind
	for _, k := range authKinds {
		for range k.weight {
			weighted = append(weighted, k)
		}
	}
	for caller := ""; len(g.ops) < n; {
		if g.one(8) {
			caller = g.user()
			g.add("Authenticate", login{caller, g.passwordOf(caller)})
		}
		first := len(g.ops)
		choose(g, weighted...).make(g)
		for _, o := range g.ops[first:] {
			o.read = false
			if o.user == "" && !g.one(20) {
				o.user = caller
			}
		}
	}
	g.ops = g.ops[:n]
	g.authRowsOp()
	return g.ops
}

func (g *gen) user() string {
	if g.one(30) {
		return choose(g, "", "ünï", strings.Repeat("u", 600))
	}
	return choose(g, "root", "ann", "ann", "bob", "bob", "cy", passwordless)
}

func (g *gen) role() string {
	if g.one(15) {
		return choose(g, "", "root", "root", strings.Repeat("r", 600))
	}
	return choose(g, "r1", "r1", "r2", "r2", "r3")
}

// passwordOf never locks root out.
func (g *gen) passwordOf(user string) string {
	if user == "root" {
		return rootPassword
	}
	if g.one(12) {
		return choose(g, "", "other", strings.Repeat("p", 72), strings.Repeat("q", 73))
	}
	return "usual"
}

func (g *gen) asRoot() {
	g.add("Authenticate", login{"root", rootPassword})
}

// manage adds a request of the Auth service, mostly with a fresh token of root.
func (g *gen) manage(method string, req proto.Message) {
	byRoot := !g.one(6)
	if byRoot {
		g.asRoot()
	}
	g.add(method, call{authService + method, req})
	if byRoot {
		g.ops[len(g.ops)-1].user = "root"
	}
}

func (g *gen) userOp() {
	user := g.user()
	switch g.r.IntN(16) {
	case 0:
		g.manage("UserDelete", &pb.AuthUserDeleteRequest{Name: user})
		g.add("forget", forgetJWT{user})
	case 1, 2:
		r := &pb.AuthUserChangePasswordRequest{Name: user, Password: g.passwordOf(user)}
		if user != "root" && g.one(4) {
			r.Password = ""
			r.HashedPassword = base64.StdEncoding.EncodeToString([]byte("$2a$04$" + strings.Repeat("a", 53)))
		}
		if user == passwordless {
			r.Password, r.HashedPassword = "", ""
		}
		g.manage("UserChangePassword", r)
		g.add("forget", forgetJWT{user})
	case 3, 4, 5:
		g.manage("UserRevokeRole", &pb.AuthUserRevokeRoleRequest{Name: user, Role: g.role()})
	case 6, 7, 8, 9:
		r := &pb.AuthUserAddRequest{Name: user, Password: g.passwordOf(user)}
		if g.one(3) {
			r.Options = &authpb.UserAddOptions{NoPassword: user == passwordless}
		}
		g.manage("UserAdd", r)
	default:
		g.manage("UserGrantRole", &pb.AuthUserGrantRoleRequest{User: user, Role: g.role()})
	}
}

func (g *gen) roleOp() {
	role := g.role()
	key, end := g.span()
	switch n := g.r.IntN(120); {
	case n == 0:
		g.manage("RoleDelete", &pb.AuthRoleDeleteRequest{Role: role})
	case n < 12:
		g.manage("RoleAdd", &pb.AuthRoleAddRequest{Name: role})
	case n < 50:
		g.manage("RoleRevokePermission",
			&pb.AuthRoleRevokePermissionRequest{Role: role, Key: key, RangeEnd: end})
	case n == 50:
		perm := choose(g, nil, &authpb.Permission{RangeEnd: end})
		g.manage("RoleGrantPermission", &pb.AuthRoleGrantPermissionRequest{Name: role, Perm: perm})
	default:
		kind := choose[authpb.Permission_Type](g, 0, 0, 0, 1, 1, 1, 2, 2, 2, 7, -1)
		perm := &authpb.Permission{PermType: kind, Key: key, RangeEnd: end}
		g.avoidSecondCopy(role, key, end)
		g.manage("RoleGrantPermission", &pb.AuthRoleGrantPermissionRequest{Name: role, Perm: perm})
	}
}

// avoidSecondCopy revokes a range that the role may have behind another one with the same key.
// Upstream would add it once more, and ours would not (test/spec/deviations.md).
func (g *gen) avoidSecondCopy(role string, key, end []byte) {
	same, other := false, false
	for _, o := range g.ops {
		c, _ := o.act.(call)
		r, is := c.req.(*pb.AuthRoleGrantPermissionRequest)
		if is && r.Name == role && r.Perm != nil && bytes.Equal(r.Perm.Key, key) {
			same = same || bytes.Equal(r.Perm.RangeEnd, end)
			other = other || !bytes.Equal(r.Perm.RangeEnd, end)
		}
	}
	if same && other {
		g.asRoot()
		g.add("RoleRevokePermission", call{authService + "RoleRevokePermission",
			&pb.AuthRoleRevokePermissionRequest{Role: role, Key: key, RangeEnd: end}})
		g.ops[len(g.ops)-1].user = "root"
	}
}

func (g *gen) authQueryOp() {
	c := choose(g,
		call{"AuthStatus", &pb.AuthStatusRequest{}},
		call{"UserGet", &pb.AuthUserGetRequest{Name: g.user()}},
		call{"RoleGet", &pb.AuthRoleGetRequest{Role: g.role()}},
		call{"UserList", &pb.AuthUserListRequest{}},
		call{"RoleList", &pb.AuthRoleListRequest{}})
	g.add(c.path, call{authService + c.path, c.req})
}

func (g *gen) loginOp() {
	user := g.user()
	g.add("Authenticate", login{user, choose(g, g.passwordOf(user), "wrong")})
}

func (g *gen) authSwitchOp() {
	if g.one(2) {
		g.manage("AuthEnable", &pb.AuthEnableRequest{})
		return
	}
	g.manage("AuthDisable", &pb.AuthDisableRequest{})
	if g.one(2) {
		g.manage("UserDelete", &pb.AuthUserDeleteRequest{Name: "root"})
		g.add("forget", forgetJWT{"root"})
		g.manage("AuthEnable", &pb.AuthEnableRequest{})
	}
}

func (g *gen) enableOp() {
	g.manage("UserAdd", &pb.AuthUserAddRequest{Name: "root", Password: rootPassword})
	g.manage("AuthEnable", &pb.AuthEnableRequest{})
	g.manage("UserGrantRole", &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"})
	g.manage("AuthEnable", &pb.AuthEnableRequest{})
}

func (g *gen) tryWatchOp() {
	key, end := g.span()
	g.add("WatchCreate", tryWatch{&pb.WatchCreateRequest{Key: key, RangeEnd: end}})
}

// authRowsOp makes sure of one change first: ours stores the auth revision with the first change,
// upstream when it starts.
func (g *gen) authRowsOp() {
	g.asRoot()
	first := len(g.ops)
	g.add("UserAdd", call{authService + "UserAdd",
		&pb.AuthUserAddRequest{Name: "root", Password: rootPassword}})
	g.add("auth rows", authRows{})
	for _, o := range g.ops[first:] {
		o.user = "root"
	}
}
