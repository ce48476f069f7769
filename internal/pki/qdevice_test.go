package pki

import (
	"crypto/x509"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

// TestCertificateIsValidOnlyAtItsPort checks that each kind of certificate is valid only at its own
// port, whatever its name, although one CA signs for users, service accounts, witnesses and
// corosync clusters.
func TestCertificateIsValidOnlyAtItsPort(t *testing.T) {
	now := time.Now()
	ca := must.Get(NewCA("quorate", time.Hour, now))(t)
	key := must.Get(NewKey())(t)
	cluster := must.Get(ca.SignQdevice("admin", key.Public(), time.Hour, now))(t)
	if _, kind, name, ok := PrincipalOf(cluster); ok {
		t.Errorf("a cluster named admin is the %s %s", kind, name)
	}
	if err := CheckQdevice([]*x509.Certificate{cluster}, "quorate"); err != nil {
		t.Error(err)
	}
	if CheckQdevice([]*x509.Certificate{cluster}, "other") == nil {
		t.Error("a cluster of other witnesses may vote here")
	}
	// The etcd port may identify a user by the common name alone.
	clients := newWitnessIdentity(t, ca, "a", time.Hour, now).ServerTLSConfig()
	if s, _ := runHandshake(t, clients,
		withServerName(writeAndOpenIdentity(t, ca, cluster, key).ClientTLSConfig(), "127.0.0.1")); s == nil {
		t.Error("a client port accepted the certificate of a corosync cluster")
	}
	if s, c := runHandshake(t, clients,
		withServerName(newPrincipalIdentity(t, ca, "admin").ClientTLSConfig(), "127.0.0.1")); s != nil || c != nil {
		t.Errorf("a port for clients refuses an admin: %v, %v", s, c)
	}
	person := must.Get(ca.SignPrincipal("hacluster", key.Public(), time.Hour, now))(t)
	node := must.Get(ca.SignWitness("hacluster", nil, key.Public(), time.Hour, now))(t)
	server := must.Get(ca.SignQnetd("Qnetd Server", key.Public(), now))(t)
	for _, c := range []*x509.Certificate{person, node, server} {
		if CheckQdevice([]*x509.Certificate{c}, "quorate") == nil {
			t.Errorf("%s %v may vote as a cluster", c.Subject, c.URIs)
		}
	}
	if CheckQdevice(nil, "quorate") == nil {
		t.Error("no certificate is enough")
	}
}
