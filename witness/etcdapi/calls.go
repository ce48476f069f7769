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

// accessLevel defines which clients may call a method. The zero value denies all clients.
type accessLevel int

const (
	// allowAnyone requires no credentials.
	allowAnyone       accessLevel = iota + 1
	allowByPermission             // allowByPermission requires the permissions for the keys and leases in the request.
	// allowAdmins requires the admin role.
	allowAdmins
)

// accessByMethod lists every method of etcd's services. A method that a newer etcd version adds is
// denied until it is listed here. docs/reference/permissions.md lists the resulting permissions.
var accessByMethod = map[string]accessLevel{
	"Authenticate": allowAnyone,
	"AuthStatus":   allowAnyone,
	"Status":       allowAnyone,
	"MemberList":   allowAnyone, // Patroni before 4.1 requests the member list before it has a token.

	"Range":           allowByPermission,
	"Put":             allowByPermission,
	"DeleteRange":     allowByPermission,
	"Txn":             allowByPermission,
	"Watch":           allowByPermission,
	"Alarm":           allowByPermission,
	"LeaseGrant":      allowByPermission,
	"LeaseRevoke":     allowByPermission,
	"LeaseKeepAlive":  allowByPermission,
	"LeaseTimeToLive": allowByPermission,
	"LeaseLeases":     allowByPermission,

	"Compact":    allowAdmins,
	"Defragment": allowAdmins,
	"HashKV":     allowAdmins,
	"MoveLeader": allowAdmins,

	// The following methods are not implemented, and report that to an admin.
	"RangeStream":          allowAdmins,
	"Hash":                 allowAdmins,
	"Snapshot":             allowAdmins,
	"Downgrade":            allowAdmins,
	"AuthEnable":           allowAdmins,
	"AuthDisable":          allowAdmins,
	"MemberAdd":            allowAdmins,
	"MemberRemove":         allowAdmins,
	"MemberUpdate":         allowAdmins,
	"MemberPromote":        allowAdmins,
	"UserAdd":              allowAdmins,
	"UserGet":              allowAdmins,
	"UserList":             allowAdmins,
	"UserDelete":           allowAdmins,
	"UserChangePassword":   allowAdmins,
	"UserGrantRole":        allowAdmins,
	"UserRevokeRole":       allowAdmins,
	"RoleAdd":              allowAdmins,
	"RoleGet":              allowAdmins,
	"RoleList":             allowAdmins,
	"RoleDelete":           allowAdmins,
	"RoleGrantPermission":  allowAdmins,
	"RoleRevokePermission": allowAdmins,
}

// accessLevelOf returns the access level of a gRPC method such as "/etcdserverpb.KV/Put".
func accessLevelOf(fullMethod string) accessLevel { return accessByMethod[path.Base(fullMethod)] }

// Endpoints lists everything that the etcd port serves: the full names of the gRPC methods, and the
// paths of the plain HTTP endpoints, such as /health. The security tests use the list to make sure
// that they cover every endpoint.
func Endpoints() (methods, pages []string) {
	a := new(api)
	for service, info := range newGRPCServer(a, nil).GetServiceInfo() {
		for _, m := range info.Methods {
			methods = append(methods, service+"."+m.Name)
		}
	}
	return methods, slices.Collect(maps.Keys(a.publicEndpoints()))
}

// denyAccess records that an account lacks the permission for a call, and returns the error for the
// client. key is the key that the call refers to, or "".
//
// A witness with a stale state may not know of a new permission. It returns ErrGRPCNoLeader, so
// that the client tries another witness.
func (a *api) denyAccess(ctx context.Context, acc *account, key string) error {
	switch {
	case acc.anonymous:
		// Nothing is recorded, because an anonymous client may fetch a token and retry.
	case key != "" && !acc.writable.coversRange([]byte(key), nil):
		// The account may not write this key. Record the denial with the key, so that it can be
		// explained to the operator.
		a.accounts.authenticator.RecordDenial(acc.name, key, remoteIPOf(ctx))
	default:
		a.onDenied(acc.name, "permission denied", remoteIPOf(ctx))
	}
	if !acc.anonymous && a.isStale != nil && a.isStale() {
		return rpctypes.ErrGRPCNoLeader
	}
	return acc.denialError()
}

// throttlePublicCall applies the rate limit, per client network, to calls that need no credentials.
// It delays the call, or returns ErrGRPCRequestTooManyRequests if the delay would be too long.
//
// The two calls with which Patroni reconnects are exempt, so that other programs on its host cannot
// lock Patroni out. There is no limit while access control is off.
func (a *api) throttlePublicCall(ctx context.Context, req any) error {
	_, isLogin := req.(*pb.AuthenticateRequest)
	list, isMemberList := req.(*pb.MemberListRequest)
	isReconnect := isLogin || (isMemberList && !list.Linearizable)
	if isReconnect || !a.accounts.isAuthEnabled() {
		return nil
	}
	if a.unauthenticatedRate.Wait(connlimit.NetworkKey(remoteIPOf(ctx)), maxThrottleWait) {
		return nil
	}
	a.onDenied("", "too many requests", remoteIPOf(ctx))
	return rpctypes.ErrGRPCRequestTooManyRequests
}
