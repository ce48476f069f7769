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

// Authenticator knows the clients that are declared in the cluster's own state. It is
// asked at every call, so that a change holds at once. from is the address of the
// client. A no-quorum error says that another witness may know it.
type Authenticator interface {
	// Enabled says whether anybody is declared. Until then everybody may do everything.
	Enabled() bool
	// UserByToken returns whose token this is.
	UserByToken(ctx context.Context, token, from string) (name string, u User, err error)
	// UserByCertificate returns whose verified certificate this is.
	UserByCertificate(cert *x509.Certificate, from string) (name string, u User, err error)
	// AnonymousUser returns what a client without credentials may do.
	AnonymousUser() (User, bool)
	// RecordDenial is told which key somebody wanted who may not use it.
	RecordDenial(name, key, from string)
}

// on says whether clients have to say who they are.
func (a *authority) on() bool { return a.directory != nil && a.directory.Enabled() }

// declared returns the account of a token by the directory. A token there is a
// password too: it is its own token, and good on every node.
func (a *authority) declared(ctx context.Context, name, token string) (*account, error) {
	who, u, err := a.directory.UserByToken(ctx, token, remoteOf(ctx))
	if err != nil || name != "" && who != name {
		return nil, unlessBehind(err, rpctypes.ErrGRPCAuthFailed)
	}
	acc := newAccount(who, u)
	acc.token = token
	return acc, nil
}

// certified returns the account of a client that has no token.
func (a *authority) certified(ctx context.Context) (*account, error) {
	if cert := certificateOf(ctx); cert != nil {
		name, u, err := a.directory.UserByCertificate(cert, remoteOf(ctx))
		if err != nil {
			return nil, unlessBehind(err, rpctypes.ErrGRPCPermissionDenied)
		}
		return newAccount(name, u), nil
	}
	if u, ok := a.directory.AnonymousUser(); ok {
		return a.anonymous(u), nil
	}
	return nil, rpctypes.ErrGRPCUserEmpty
}

// unlessBehind returns a refusal, or, if this witness cannot tell, the error after which clients try the next.
func unlessBehind(err, refusal error) error {
	if errors.Is(err, rpctypes.ErrGRPCNoLeader) || err != nil && entry.ErrorCode(err) == entry.CodeNoQuorum {
		return rpctypes.ErrGRPCNoLeader
	}
	return refusal
}

// openAccount is the account of the anonymous, and the rules that it was made of.
type openAccount struct {
	rules []KeyPermission
	acc   *account
}

// anonymous makes that account anew only for another list of rules: it may have thousands.
func (a *authority) anonymous(u User) *account {
	if o := a.open.Load(); o != nil && len(u.Permissions) > 0 && len(o.rules) == len(u.Permissions) && &o.rules[0] == &u.Permissions[0] {
		return o.acc
	}
	acc := newAccount("", u)
	acc.anonymous = true
	a.open.Store(&openAccount{u.Permissions, acc})
	return acc
}

// refusal is the error for what an account may not do. Patroni fetches a token when
// it is told that it showed none.
func (acc *account) refusal() error {
	if acc.anonymous {
		return rpctypes.ErrGRPCUserEmpty
	}
	return rpctypes.ErrGRPCPermissionDenied
}

// What the gateway passes on about the connection of a JSON client. It lets no
// client set a field with this beginning.
const (
	gatewayField     = "quorate-"
	certificateField = gatewayField + "certificate-bin"
	remoteField      = gatewayField + "remote"
)

// connectionOf is what the gateway passes on about a request.
func connectionOf(_ context.Context, r *http.Request) metadata.MD {
	md := metadata.Pairs(remoteField, r.RemoteAddr)
	if r.TLS != nil && len(r.TLS.VerifiedChains) > 0 {
		md.Set(certificateField, string(r.TLS.VerifiedChains[0][0].Raw))
	}
	return md
}

// asCall returns a context in which a JSON request has the credentials that it will have behind the gateway.
func asCall(r *http.Request) context.Context {
	md := connectionOf(r.Context(), r)
	md.Set(rpctypes.TokenFieldNameSwagger, r.Header.Values("Authorization")...)
	if strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc") {
		md.Set(rpctypes.TokenFieldNameGRPC, r.Header.Values("Token")...)
	}
	md.Set(rpctypes.TokenFieldNameGRPC, r.Header.Values("Grpc-Metadata-Token")...)
	return peer.NewContext(metadata.NewIncomingContext(r.Context(), md), gatewayPeer)
}

func fromClientHeader(name string) bool {
	return !strings.HasPrefix(strings.ToLower(name), gatewayField)
}

func passedOn(ctx context.Context, field string) string {
	md, _ := metadata.FromIncomingContext(ctx)
	if v := md.Get(field); len(v) == 1 {
		return v[0]
	}
	return ""
}

// remoteOf returns the address of the client behind a call.
func remoteOf(ctx context.Context) string { return remoteHost(connOf(ctx)).String() }

// connOf returns the client's end of the connection behind a call, ip:port.
func connOf(ctx context.Context) string {
	if fromGateway(ctx) {
		return passedOn(ctx, remoteField)
	}
	if p, ok := peer.FromContext(ctx); ok {
		return p.Addr.String()
	}
	return ""
}

// certificateOf returns the verified certificate of the client behind a call, or nil.
func certificateOf(ctx context.Context) *x509.Certificate {
	if fromGateway(ctx) {
		cert, err := x509.ParseCertificate([]byte(passedOn(ctx, certificateField)))
		if err != nil {
			return nil // there is none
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
