package etcdapi

import (
	"context"
	"crypto/x509"
	"sync/atomic"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
)

// Principals lets the principals of the state use the etcd API: cluster:NAME
// opens the keys of that cluster, etcd-reader opens them for reading, and admin opens all keys.
type Principals struct {
	Gate interface {
		AuthenticateToken(ctx context.Context, token, from string) (access.Caller, error)
		AuthenticateCertificate(cert *x509.Certificate, from string) (access.Caller, error)
		Refused(who access.Caller, from string, why access.Decision)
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

var _ Directory = (*Principals)(nil)

// On says whether anybody is declared.
func (d *Principals) On() bool { return d.State().HasPrincipals() }

// Token returns whose token this is.
func (d *Principals) Token(ctx context.Context, token, from string) (string, User, error) {
	who, err := d.Gate.AuthenticateToken(ctx, token, from)
	return who.Name, userOf(d.State(), who), err
}

// Certificate returns whose certificate this is.
func (d *Principals) Certificate(cert *x509.Certificate, from string) (string, User, error) {
	who, err := d.Gate.AuthenticateCertificate(cert, from)
	return who.Name, userOf(d.State(), who), err
}

// Anonymous returns what the programs of clusters may do that ran before anybody
// was declared.
func (d *Principals) Anonymous() (User, bool) {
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

// Refused notes that somebody wanted keys that they may not use: whoever set up a
// Patroni looks for the reason here.
func (d *Principals) Refused(name, key, from string) {
	d.Gate.Refused(access.Caller{Name: name}, from, d.State().ExplainKeyDenial(name, key))
}

func userOf(s *witness.State, who access.Caller) User {
	prefixes, all := s.WritableKeyPrefixes(who)
	readOnly := s.ReadOnlyKeyPrefixes(who)
	u := User{Admin: all, Members: s.AllowedMembers(who)}
	if !all && who.Name != access.AnonymousName { // anybody could use up a budget of all open clusters
		u.Shares = max(len(prefixes), len(readOnly), 1)
	}
	for _, p := range prefixes {
		u.Rules = append(u.Rules, Rule{Prefix: p, Read: true, Write: true})
	}
	for _, p := range readOnly {
		u.Rules = append(u.Rules, Rule{Prefix: p, Read: true})
	}
	return u
}
