package pki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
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

func TestQnetdCertificateRenewal(t *testing.T) {
	now := time.Now()
	ca := must.Get(NewCA("quorate", CALifetime, now.Add(-2*WitnessCertLifetime)))(t)
	key := must.Get(NewKey())(t)
	cases := map[string]struct {
		age                time.Duration // age is that of the cached certificate.
		canSign, wantValid bool
	}{
		"a valid certificate outlasts a failed renewal": {WitnessCertLifetime - time.Hour, false, true},
		"an expired certificate is not used":            {WitnessCertLifetime + time.Hour, false, false},
		"a certificate from the future is replaced":     {-72 * time.Hour, true, true},
	}
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			signedAt, canSign := now.Add(-tc.age), true
			sign := func() (*tls.Certificate, error) {
				if !canSign {
					return nil, errors.New("the CA key is not available")
				}
				leaf, err := ca.SignQnetd("Qnetd Server", key.Public(), signedAt)
				return &tls.Certificate{Leaf: leaf}, err
			}
			server := newWitnessIdentity(t, ca, "a", time.Hour, now).QnetdTLSConfig("quorate", sign, nil)
			getCertificate := must.Get(server.GetConfigForClient(nil))(t).GetCertificate
			must.Get(getCertificate(nil))(t)

			signedAt, canSign = now, tc.canSign
			cert, err := getCertificate(nil)
			must.Equal(t, err == nil, tc.wantValid, err)
			if err == nil && cert.Leaf.NotBefore.After(now) {
				t.Error("the certificate is not valid yet")
			}
		})
	}
}
