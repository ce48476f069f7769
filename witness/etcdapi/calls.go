package etcdapi

import (
	"context"
	"maps"
	"path"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/quorate/quorate/internal/connlimit"
)

// audience is who may make a call. The zero value is nobody.
type audience int

const (
	everybody audience = iota + 1
	entitled           // by the keys and leases that it is about
	admins
)

// calls has every call of etcd's services; one that a newer etcd brings is refused until it stands here.
// docs/reference/permissions.md lists the resulting permissions.
var calls = map[string]audience{
	"Authenticate": everybody, "AuthStatus": everybody, "Status": everybody,
	"MemberList": everybody, // Patroni before 4.1 asks for the members before it has a token

	"Range": entitled, "Put": entitled, "DeleteRange": entitled, "Txn": entitled, "Watch": entitled, "Alarm": entitled,
	"LeaseGrant": entitled, "LeaseRevoke": entitled, "LeaseKeepAlive": entitled, "LeaseTimeToLive": entitled, "LeaseLeases": entitled,

	"Compact": admins, "Defragment": admins, "HashKV": admins, "MoveLeader": admins,

	// These tell an admin that they are not implemented.
	"RangeStream": admins, "Hash": admins, "Snapshot": admins, "Downgrade": admins, "AuthEnable": admins, "AuthDisable": admins,
	"MemberAdd": admins, "MemberRemove": admins, "MemberUpdate": admins, "MemberPromote": admins,
	"UserAdd": admins, "UserGet": admins, "UserList": admins, "UserDelete": admins, "UserChangePassword": admins, "UserGrantRole": admins, "UserRevokeRole": admins,
	"RoleAdd": admins, "RoleGet": admins, "RoleList": admins, "RoleDelete": admins, "RoleGrantPermission": admins, "RoleRevokePermission": admins,
}

func audienceOf(fullMethod string) audience { return calls[path.Base(fullMethod)] }

// Endpoints lists what the port serves: the full names of gRPC methods, and the paths of the pages beside them.
func Endpoints() (methods, pages []string) {
	a := new(api)
	for service, info := range newRPC(a, nil).GetServiceInfo() {
		for _, m := range info.Methods {
			methods = append(methods, service+"."+m.Name)
		}
	}
	return methods, slices.Collect(maps.Keys(a.pages()))
}

// refuse counts a call that an account may not make, and returns its error. key is what it is about, or "".
func (a *api) refuse(ctx context.Context, acc *account, key string) error {
	switch {
	case acc.anonymous: // who is nobody yet may fetch a token
	case key != "" && !acc.write.cover([]byte(key), nil):
		a.authority.directory.RecordDenial(acc.name, key, remoteOf(ctx))
	default:
		a.denied(acc.name, "permission denied", remoteOf(ctx))
	}
	if !acc.anonymous && a.behind != nil && a.behind() {
		return rpctypes.ErrGRPCNoLeader
	}
	return acc.refusal()
}

// paceStranger holds back what everybody may ask, by network; but not the two calls by which a Patroni comes back, whatever
// else runs on its host.
func (a *api) paceStranger(ctx context.Context, req any) error {
	_, login := req.(*pb.AuthenticateRequest)
	if list, ok := req.(*pb.MemberListRequest); login || ok && !list.Linearizable || !a.authority.on() || a.strangers.Wait(connlimit.NetworkKey(remoteOf(ctx)), shareWait) {
		return nil
	}
	a.denied("", "too many requests", remoteOf(ctx))
	return rpctypes.ErrGRPCRequestTooManyRequests
}
