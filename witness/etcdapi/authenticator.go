package etcdapi

import (
	"context"
	"crypto/x509"
	"errors"
	"net/http"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/quorate/quorate/witness/entry"
)

// Authenticator looks up clients among the principals (users and service accounts) in the
// replicated state. It is queried on every call, so that changes take effect at once.
//
// The parameter from is the IP address of the client. An error with entry.CodeNoQuorum means that
// this witness cannot decide, and that another witness may know the client.
type Authenticator interface {
	// Enabled reports whether any principal is configured. Until then, every call is allowed.
	Enabled() bool
	// UserByToken returns the name and the permissions of the token's owner.
	UserByToken(ctx context.Context, token, from string) (name string, u User, err error)
	// UserByCertificate returns the name and the permissions of the owner of a verified
	// certificate.
	UserByCertificate(cert *x509.Certificate, from string) (name string, u User, err error)
	// AnonymousUser returns the permissions of clients without credentials, or false if such
	// clients are not allowed.
	AnonymousUser() (User, bool)
	// RecordDenial records that the named user was denied access to a key.
	RecordDenial(name, key, from string)
}

// isAuthEnabled reports whether clients must authenticate.
func (a *accountResolver) isAuthEnabled() bool {
	return a.authenticator != nil && a.authenticator.Enabled()
}

// accountByToken returns the account that owns a token. If name is not empty, it must be the name
// of the owner. A principal's token serves both as its etcd password and as its etcd auth token, so
// it is valid on every witness.
func (a *accountResolver) accountByToken(ctx context.Context, name, token string) (*account, error) {
	tokenOwner, user, err := a.authenticator.UserByToken(ctx, token, remoteIPOf(ctx))
	if err != nil || name != "" && tokenOwner != name {
		return nil, denialOrNoLeader(err, rpctypes.ErrGRPCAuthFailed)
	}
	acc := newAccount(tokenOwner, user)
	acc.token = token
	return acc, nil
}

// accountWithoutToken returns the account of a client that sent no token. It uses the verified
// client certificate if there is one, and otherwise the anonymous account if anonymous access is
// allowed.
func (a *accountResolver) accountWithoutToken(ctx context.Context) (*account, error) {
	if cert := certificateOf(ctx); cert != nil {
		name, user, err := a.authenticator.UserByCertificate(cert, remoteIPOf(ctx))
		if err != nil {
			return nil, denialOrNoLeader(err, rpctypes.ErrGRPCPermissionDenied)
		}
		return newAccount(name, user), nil
	}
	if user, ok := a.authenticator.AnonymousUser(); ok {
		return a.anonymousAccount(user), nil
	}
	return nil, rpctypes.ErrGRPCUserEmpty
}

// denialOrNoLeader chooses the response to a failed authentication. If err shows that this witness
// has no quorum and cannot decide, it returns ErrGRPCNoLeader, so that the client tries another
// witness. Otherwise it returns denial.
func denialOrNoLeader(err, denial error) error {
	if errors.Is(err, rpctypes.ErrGRPCNoLeader) || err != nil && entry.ErrorCode(err) == entry.CodeNoQuorum {
		return rpctypes.ErrGRPCNoLeader
	}
	return denial
}

// anonymousAccountCache holds the anonymous account, and the permissions from which it was built.
type anonymousAccountCache struct {
	permissions []KeyPermission
	acc         *account
}

// wasBuiltFrom reports whether permissions is the same non-empty slice from which the cached
// account was built. It compares addresses and not contents, so it takes constant time.
func (c *anonymousAccountCache) wasBuiltFrom(permissions []KeyPermission) bool {
	return len(permissions) > 0 && len(c.permissions) == len(permissions) && &c.permissions[0] == &permissions[0]
}

// anonymousAccount returns the account of clients without credentials. It builds the account again
// only if the slice of permissions is a different one, because there may be thousands of them.
func (a *accountResolver) anonymousAccount(user User) *account {
	if cached := a.cachedAnonymous.Load(); cached != nil && cached.wasBuiltFrom(user.Permissions) {
		return cached.acc
	}
	acc := newAccount("", user)
	acc.anonymous = true
	a.cachedAnonymous.Store(&anonymousAccountCache{user.Permissions, acc})
	return acc
}

// denialError returns the error for a call that the account may not make. An anonymous client gets
// ErrGRPCUserEmpty, because that error makes Patroni fetch a token.
func (acc *account) denialError() error {
	if acc.anonymous {
		return rpctypes.ErrGRPCUserEmpty
	}
	return rpctypes.ErrGRPCPermissionDenied
}

// The JSON gateway uses these gRPC metadata fields to describe the client's connection to the
// services. Clients cannot set fields with gatewayFieldPrefix, so they cannot forge a certificate
// or an address.
const (
	gatewayFieldPrefix = "quorate-"
	certificateField   = gatewayFieldPrefix + "certificate-bin"
	remoteField        = gatewayFieldPrefix + "remote"
)

// connectionMetadata returns the client's address and verified certificate as gRPC metadata, which
// the JSON gateway passes to the services.
func connectionMetadata(_ context.Context, r *http.Request) metadata.MD {
	md := metadata.Pairs(remoteField, r.RemoteAddr)
	if r.TLS != nil && len(r.TLS.VerifiedChains) > 0 {
		md.Set(certificateField, string(r.TLS.VerifiedChains[0][0].Raw))
	}
	return md
}

// callContextOf returns a context with the credentials of an HTTP request, in the form that the
// JSON gateway gives them. This allows authentication before the request reaches the gateway.
func callContextOf(r *http.Request) context.Context {
	md := connectionMetadata(r.Context(), r)
	md.Set(rpctypes.TokenFieldNameSwagger, r.Header.Values("Authorization")...)
	if strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc") {
		md.Set(rpctypes.TokenFieldNameGRPC, r.Header.Values("Token")...)
	}
	md.Set(rpctypes.TokenFieldNameGRPC, r.Header.Values("Grpc-Metadata-Token")...)
	return peer.NewContext(metadata.NewIncomingContext(r.Context(), md), gatewayPeer)
}

// mayClientSetField reports whether a client may set a metadata field through an HTTP header. The
// gateway's own fields are excluded, because the services trust them.
func mayClientSetField(name string) bool {
	return !strings.HasPrefix(strings.ToLower(name), gatewayFieldPrefix)
}

// gatewayMetadataValue returns the value of a metadata field that the JSON gateway has set. It
// returns "" unless the field has exactly one value.
func gatewayMetadataValue(ctx context.Context, field string) string {
	md, _ := metadata.FromIncomingContext(ctx)
	if v := md.Get(field); len(v) == 1 {
		return v[0]
	}
	return ""
}

// remoteIPOf returns the IP address of the caller.
func remoteIPOf(ctx context.Context) string { return remoteHost(remoteAddrOf(ctx)).String() }

// remoteAddrOf returns the address of the caller as ip:port, or "" if it is unknown.
func remoteAddrOf(ctx context.Context) string {
	if isFromGateway(ctx) {
		return gatewayMetadataValue(ctx, remoteField)
	}
	if p, ok := peer.FromContext(ctx); ok {
		return p.Addr.String()
	}
	return ""
}

// certificateOf returns the verified certificate of the caller, or nil.
func certificateOf(ctx context.Context) *x509.Certificate {
	if isFromGateway(ctx) {
		cert, err := x509.ParseCertificate([]byte(gatewayMetadataValue(ctx, certificateField)))
		if err != nil {
			return nil // The client presented no certificate.
		}
		return cert
	}
	p, ok := peer.FromContext(ctx)
	if !ok {
		return nil
	}
	info, _ := p.AuthInfo.(credentials.TLSInfo)
	state := &info.State
	if len(state.VerifiedChains) == 0 {
		return nil
	}
	return state.VerifiedChains[0][0]
}
