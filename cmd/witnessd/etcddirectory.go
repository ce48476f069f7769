package main

import (
	"context"
	"crypto/x509"
	"sync/atomic"

	"quorate/witness"
	"quorate/witness/access/gate"
	"quorate/witness/etcdapi"
)

// etcdDirectory lets the principals of the state use the etcd API: cluster:NAME
// opens the keys of that cluster, and admin all of them.
type etcdDirectory struct {
	gate *gate.Gate
	node *backend
	open *atomic.Pointer[openKeys]
}

// openKeys is what the anonymous may do. Thousands of clusters may be open, and each of their calls asks.
type openKeys struct {
	config   uint64 // version
	clusters int    // that are open: they only get fewer
	user     etcdapi.User
}

var _ etcdapi.Directory = etcdDirectory{}

func newEtcdDirectory(gate *gate.Gate, node *backend) etcdDirectory {
	return etcdDirectory{gate, node, new(atomic.Pointer[openKeys])}
}

// On says whether anybody is declared.
func (d etcdDirectory) On() bool { return d.node.State().HasPrincipals() }

// Token returns whose token this is.
func (d etcdDirectory) Token(ctx context.Context, token, from string) (string, etcdapi.User, error) {
	who, err := d.gate.Bearer(ctx, token, from)
	return who.Name, etcdUser(d.node.State(), who), err
}

// Certificate returns whose certificate this is.
func (d etcdDirectory) Certificate(cert *x509.Certificate, from string) (string, etcdapi.User, error) {
	who, err := d.gate.Certificate(cert, from)
	return who.Name, etcdUser(d.node.State(), who), err
}

// Anonymous returns what the programs of clusters may do that ran before anybody
// was declared.
func (d etcdDirectory) Anonymous() (etcdapi.User, bool) {
	s := d.node.State()
	clusters := len(s.OpenClusters())
	if k := d.open.Load(); k != nil && k.config == s.ConfigVersion && k.clusters == clusters {
		return k.user, true
	}
	who, ok := s.Anonymous()
	u := etcdUser(s, who)
	if ok && !who.Open {
		d.open.Store(&openKeys{s.ConfigVersion, clusters, u})
	}
	return u, ok
}

// Refused notes that somebody wanted keys that they may not use: whoever set up a
// Patroni looks for the reason here.
func (d etcdDirectory) Refused(name, key, from string) {
	d.gate.Refused(witness.Who{Name: name}, from, d.node.State().RefusedKey(name, key))
}

func etcdUser(s *witness.State, who witness.Who) etcdapi.User {
	prefixes, all := s.KeysOf(who)
	u := etcdapi.User{Admin: all}
	if !all && who.Name != witness.AnonymousName { // anybody could use up a budget of all open clusters
		u.Shares = max(len(prefixes), 1)
	}
	for _, p := range prefixes {
		u.Rules = append(u.Rules, etcdapi.Rule{Prefix: p, Read: true, Write: true})
	}
	return u
}
