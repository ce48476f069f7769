package etcdapi

import (
	"context"
	"strings"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// authority authenticates clients against the principals in the replicated state.
type authority struct {
	directory Authenticator // Nil means that there is no access control.
	open      atomic.Pointer[openAccount]
}

// identify returns the account of a request, from its token or else from its certificate.
func (a *authority) identify(ctx context.Context) (*account, error) {
	token := tokenOf(ctx)
	if token == "" {
		return a.certified(ctx)
	}
	acc, err := a.declared(ctx, "", token)
	if err != nil {
		return nil, unlessBehind(err, rpctypes.ErrGRPCInvalidAuthToken)
	}
	return acc, nil
}

// tokenOf finds the token of a call: gRPC clients have a field of their own for it,
// JSON clients send the header "authorization", with or without "Bearer".
func tokenOf(ctx context.Context) string {
	md, _ := metadata.FromIncomingContext(ctx)
	for _, field := range [...]string{rpctypes.TokenFieldNameGRPC, rpctypes.TokenFieldNameSwagger} {
		if v := md.Get(field); len(v) > 0 {
			return strings.TrimPrefix(v[0], "Bearer ")
		}
	}
	return ""
}

// authentication implements the part of etcd's Auth service that clients use. Users
// are principals, which are managed through the HTTP API.
type authentication struct {
	pb.UnimplementedAuthServer
	*api
}

// Authenticate gives out a token. Without access control it says so, and clients that
// are configured with a password (Patroni, vip-manager) go on without it.
func (a *authentication) Authenticate(ctx context.Context, r *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	ctx, cancel := a.limit(ctx)
	defer cancel()
	if !a.authority.on() && a.replayed != nil && a.replayed(ctx) != nil {
		return nil, rpctypes.ErrGRPCNoLeader
	}
	if !a.authority.on() {
		return nil, rpctypes.ErrGRPCAuthNotEnabled
	}
	acc, err := a.authority.declared(ctx, r.Name, r.Password)
	if err != nil {
		return nil, err
	}
	a.lobby.IdentifyWithShares(connOf(ctx), acc.name, acc.shares)
	return &pb.AuthenticateResponse{Header: a.headerNow(), Token: acc.token}, nil
}

func (a *authentication) AuthStatus(context.Context, *pb.AuthStatusRequest) (*pb.AuthStatusResponse, error) {
	return &pb.AuthStatusResponse{Header: a.headerNow(), Enabled: a.authority.on()}, nil
}

// known is a stream of a client whose account has been looked up.
type known struct {
	grpc.ServerStream
	ctx context.Context
}

func (k *known) Context() context.Context { return k.ctx }
