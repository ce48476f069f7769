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

// accountResolver authenticates clients against the principals in the replicated state.
type accountResolver struct {
	authenticator Authenticator // Nil means that there is no access control.
	// cachedAnonymous caches the account of clients without credentials.
	cachedAnonymous atomic.Pointer[anonymousAccountCache]
}

// accountOfCall returns the account of the caller. It uses the token if the call has one, and
// otherwise the client certificate or anonymous access.
func (a *accountResolver) accountOfCall(ctx context.Context) (*account, error) {
	token := tokenOf(ctx)
	if token == "" {
		return a.accountWithoutToken(ctx)
	}
	acc, err := a.accountByToken(ctx, "", token)
	if err != nil {
		return nil, denialOrNoLeader(err, rpctypes.ErrGRPCInvalidAuthToken)
	}
	return acc, nil
}

// tokenOf returns the token of a call, or "". gRPC clients send it in the metadata field "token".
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

// authService implements the part of etcd's Auth service that clients use. Users are principals,
// which are managed through the HTTP API.
type authService struct {
	pb.UnimplementedAuthServer
	*api
}

// Authenticate checks a name and a password, and returns the token for later calls. Without access
// control it returns ErrGRPCAuthNotEnabled, after which clients that are configured with a password
// (Patroni, vip-manager) continue without one.
func (a *authService) Authenticate(ctx context.Context, r *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	ctx, cancel := a.withRequestTimeout(ctx)
	defer cancel()
	// A starting witness cannot know that access control is off until it has applied its Raft log.
	if !a.accounts.isAuthEnabled() && a.checkReplayed != nil && a.checkReplayed(ctx) != nil {
		return nil, rpctypes.ErrGRPCNoLeader
	}
	if !a.accounts.isAuthEnabled() {
		return nil, rpctypes.ErrGRPCAuthNotEnabled
	}
	acc, err := a.accounts.accountByToken(ctx, r.Name, r.Password)
	if err != nil {
		return nil, err
	}
	// Mark the connection as authenticated, so that the limits of its owner apply to it. Those
	// limits grow with quotaShares, the number of clusters that the account has.
	a.connLimiter.IdentifyWithShares(remoteAddrOf(ctx), acc.name, acc.quotaShares)
	return &pb.AuthenticateResponse{Header: a.currentHeader(), Token: acc.token}, nil
}

// AuthStatus reports whether access control is on.
func (a *authService) AuthStatus(context.Context, *pb.AuthStatusRequest) (*pb.AuthStatusResponse, error) {
	return &pb.AuthStatusResponse{Header: a.currentHeader(), Enabled: a.accounts.isAuthEnabled()}, nil
}

// authenticatedStream is a server stream whose context carries the account of its client.
type authenticatedStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (k *authenticatedStream) Context() context.Context { return k.ctx }
