package etcdapi

import (
	"context"
	"crypto/x509"
	"sync/atomic"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
)

// PrincipalAuthenticator is the [Authenticator] for the principals (users and service accounts) in
// the replicated state. The role cluster:NAME may read and write the keys of that cluster,
// etcd-reader may read them, and admin may use all keys.
type PrincipalAuthenticator struct {
	// Authn verifies credentials and records denials.
	Authn interface {
		AuthenticateToken(ctx context.Context, token, from string) (access.Caller, error)
		AuthenticateCertificate(cert *x509.Certificate, from string) (access.Caller, error)
		RecordDenial(who access.Caller, from string, why access.Decision)
	}
	// State returns the current replicated state.
	State func() *witness.State

	cachedAnonymous atomic.Pointer[anonymousUserCache]
}

// anonymousUserCache holds the permissions of clients without credentials. Thousands of clusters
// may allow anonymous access, and each of their calls needs the permissions.
type anonymousUserCache struct {
	configVersion uint64 // configVersion is the version of the configuration from which user was built.
	// clusterCount is the number of clusters with anonymous access. That set only shrinks, so its
	// size identifies it.
	clusterCount int
	user         User
}

var _ Authenticator = (*PrincipalAuthenticator)(nil)

// Enabled reports whether any principal is configured.
func (d *PrincipalAuthenticator) Enabled() bool { return d.State().HasPrincipals() }

// UserByToken returns the name and the permissions of the principal that owns the token.
func (d *PrincipalAuthenticator) UserByToken(ctx context.Context, token, from string) (string, User, error) {
	caller, err := d.Authn.AuthenticateToken(ctx, token, from)
	return caller.Name, userOf(d.State(), caller), err
}

// UserByCertificate returns the name and the permissions of the principal that the certificate
// identifies.
func (d *PrincipalAuthenticator) UserByCertificate(cert *x509.Certificate, from string) (string, User, error) {
	caller, err := d.Authn.AuthenticateCertificate(cert, from)
	return caller.Name, userOf(d.State(), caller), err
}

// AnonymousUser returns the permissions of clients without credentials. They cover the clusters
// that were running before the first principal was created, and that still allow anonymous access.
// The second result is false if no anonymous access is allowed.
func (d *PrincipalAuthenticator) AnonymousUser() (User, bool) {
	state := d.State()
	clusters := len(state.AnonymousAccessClusters())
	cached := d.cachedAnonymous.Load()
	if cached != nil && cached.configVersion == state.ConfigVersion && cached.clusterCount == clusters {
		return cached.user, true
	}
	caller, ok := state.AnonymousCaller()
	user := userOf(state, caller)
	if ok && !caller.AuthDisabled {
		d.cachedAnonymous.Store(&anonymousUserCache{state.ConfigVersion, clusters, user})
	}
	return user, ok
}

// RecordDenial records that a principal was denied access to a key, with an explanation for the
// operator who is setting up Patroni.
func (d *PrincipalAuthenticator) RecordDenial(name, key, from string) {
	d.Authn.RecordDenial(access.Caller{Name: name}, from, d.State().ExplainKeyDenial(name, key))
}

// userOf derives the key permissions and the quota of a caller from its roles. The caller gets one
// quota share per cluster, and at least one.
func userOf(state *witness.State, caller access.Caller) User {
	prefixes, isAdmin := state.WritableKeyPrefixes(caller)
	readOnly := state.ReadOnlyKeyPrefixes(caller)
	user := User{Admin: isAdmin, AllowedMembers: state.AllowedMembers(caller)}
	// Admins and anonymous clients get no quota of their own. Any client could use up a quota that
	// all anonymous clusters share.
	if !isAdmin && caller.Name != access.AnonymousName {
		user.QuotaShares = max(len(prefixes), len(readOnly), 1)
	}
	for _, prefix := range prefixes {
		user.Permissions = append(user.Permissions, KeyPermission{Prefix: prefix, Read: true, Write: true})
	}
	for _, prefix := range readOnly {
		user.Permissions = append(user.Permissions, KeyPermission{Prefix: prefix, Read: true})
	}
	return user
}
