package etcdapi

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// authority tells who a client is. Nil means that there is no access control.
type authority struct {
	users   map[string]*account // of a file; nil = there is none
	live    Directory           // nil = only the file
	secrets [][]byte
	ttl     time.Duration
	// hashing is held while a password is checked: one at a time, so that a flood of
	// wrong passwords cannot take the processor away from the votes.
	hashing chan struct{}
	// nobody has the hash that an unknown name is compared with, to take as long.
	nobody []byte
	open   atomic.Pointer[openAccount]
}

const defaultTokenTTL = time.Hour

func newAuthority(access *Access, live Directory) (*authority, error) {
	switch {
	case access == nil && live == nil:
		return nil, nil
	case access == nil:
		return &authority{live: live}, nil
	}
	if len(access.Secrets) == 0 {
		return nil, errors.New("etcd API: access control needs a secret that signs tokens")
	}
	a := &authority{
		live: live, users: map[string]*account{}, secrets: access.Secrets, ttl: cmp.Or(access.TokenTTL, defaultTokenTTL),
		hashing: make(chan struct{}, 1),
	}
	strength := bcrypt.MinCost
	for name, u := range access.Users {
		a.users[name] = newAccount(name, u)
		if cost, err := bcrypt.Cost(u.PasswordHash); err == nil {
			strength = max(strength, cost)
		}
	}
	var err error
	a.nobody, err = bcrypt.GenerateFromPassword([]byte("nobody"), strength)
	return a, err
}

// login checks a password. Errors: rpctypes.ErrGRPCAuthFailed, and that of ctx.
func (a *authority) login(ctx context.Context, name, password string) (*account, error) {
	if a.users[name] == nil && a.live != nil {
		return a.declared(ctx, name, password)
	}
	select {
	case a.hashing <- struct{}{}:
		defer func() { <-a.hashing }()
	case <-ctx.Done():
		return nil, toStatus(ctx.Err())
	}
	acc, known := a.users[name]
	hash := a.nobody
	if known && len(acc.hash) > 0 {
		hash = acc.hash
	} else {
		known = false
	}
	if bcrypt.CompareHashAndPassword(hash, []byte(password)) != nil || !known {
		return nil, rpctypes.ErrGRPCAuthFailed
	}
	return acc, nil
}

// identify returns the account behind a call, by its token or else by its certificate.
// Late accepts a token of ours that is no longer good.
func (a *authority) identify(ctx context.Context, late bool) (*account, error) {
	if token := tokenOf(ctx); token != "" {
		acc, err := a.verify(token, time.Now())
		if errors.Is(err, errToken) {
			acc, err = a.declared(ctx, "", token)
		}
		if err != nil && (!late || !errors.Is(err, errExpired)) {
			return nil, unlessBehind(err, rpctypes.ErrGRPCInvalidAuthToken)
		}
		return acc, nil
	}
	return a.certified(ctx)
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
// are declared in a file, so there are no calls to change them.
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
	acc, err := a.authority.login(ctx, r.Name, r.Password)
	if err != nil {
		if a.authority.users[r.Name] != nil { // the directory counts all others
			a.denied(r.Name, "wrong password", remoteOf(ctx))
		}
		return nil, err
	}
	a.lobby.RecogniseShares(connOf(ctx), acc.name, acc.shares)
	token := acc.token
	if token == "" {
		token = a.authority.issue(acc, time.Now().Add(a.authority.ttl))
	}
	return &pb.AuthenticateResponse{Header: a.headerNow(), Token: token}, nil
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
