package etcdapi

import (
	"context"
	"crypto/x509"
	"sync/atomic"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
)

// PrincipalAuthenticator lets the principals of the state use the etcd API: cluster:NAME
// opens the keys of that cluster, etcd-reader opens them for reading, and admin opens all keys.
type PrincipalAuthenticator struct {
	Authn interface {
		AuthenticateToken(ctx context.Context, token, from string) (access.Caller, error)
		AuthenticateCertificate(cert *x509.Certificate, from string) (access.Caller, error)
		RecordDenial(who access.Caller, from string, why access.Decision)
	}
	State func() *witness.State

	open atomic.Pointer[openKeys]
}

// openKeys is what the anonymous may do. Thousands of clusters may be open, and each of their calls asks.
type openKeys struct {
	config   uint64 // version
	clusters int    // that are open: they only get fewer
	user     User
}

var _ Authenticator = (*PrincipalAuthenticator)(nil)

// Enabled says whether anybody is declared.
func (d *PrincipalAuthenticator) Enabled() bool { return d.State().HasPrincipals() }

// UserByToken returns whose token this is.
func (d *PrincipalAuthenticator) UserByToken(ctx context.Context, token, from string) (string, User, error) {
	who, err := d.Authn.AuthenticateToken(ctx, token, from)
	return who.Name, userOf(d.State(), who), err
}

// UserByCertificate returns whose certificate this is.
func (d *PrincipalAuthenticator) UserByCertificate(cert *x509.Certificate, from string) (string, User, error) {
	who, err := d.Authn.AuthenticateCertificate(cert, from)
	return who.Name, userOf(d.State(), who), err
}

// AnonymousUser returns what the programs of clusters may do that ran before anybody
// was declared.
func (d *PrincipalAuthenticator) AnonymousUser() (User, bool) {
	s := d.State()
	clusters := len(s.AnonymousAccessClusters())
	if k := d.open.Load(); k != nil && k.config == s.ConfigVersion && k.clusters == clusters {
		return k.user, true
	}
	who, ok := s.AnonymousCaller()
	u := userOf(s, who)
	if ok && !who.AuthDisabled {
		d.open.Store(&openKeys{s.ConfigVersion, clusters, u})
	}
	return u, ok
}

// RecordDenial notes that somebody wanted keys that they may not use: whoever set up a
// Patroni looks for the reason here.
func (d *PrincipalAuthenticator) RecordDenial(name, key, from string) {
	d.Authn.RecordDenial(access.Caller{Name: name}, from, d.State().ExplainKeyDenial(name, key))
}

func userOf(s *witness.State, who access.Caller) User {
	prefixes, all := s.WritableKeyPrefixes(who)
	readOnly := s.ReadOnlyKeyPrefixes(who)
	u := User{Admin: all, AllowedMembers: s.AllowedMembers(who)}
	if !all && who.Name != access.AnonymousName { // anybody could use up a budget of all open clusters
		u.QuotaShares = max(len(prefixes), len(readOnly), 1)
	}
	for _, p := range prefixes {
		u.Permissions = append(u.Permissions, KeyPermission{Prefix: p, Read: true, Write: true})
	}
	for _, p := range readOnly {
		u.Permissions = append(u.Permissions, KeyPermission{Prefix: p, Read: true})
	}
	return u
}
