package enroll

import (
	"crypto/x509"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/access/authn"
	"github.com/quorate/quorate/witness/membership"
)

// TestRemovedWitnessCannotIssueUsableCertificates checks that only recorded certificates are
// accepted after a removal, because the removed witness may have kept the CA key.
func TestRemovedWitnessCannotIssueUsableCertificates(t *testing.T) {
	k, n := newFirstWitness(t, pki.WitnessCertLifetime, 0)
	must.NoError(t, errors.Join(k.importCA(t.Context()), k.recordOwnCertificate(t.Context())))
	admin := access.Principal{Name: "ann", Kind: access.KindUser, Roles: []access.Grant{{Role: "admin"}}}
	n.Must(t, access.SetPrincipal{Principal: admin, By: "w1"})
	issue := func(kind, name string) *x509.Certificate {
		request := must.Get(pki.NewCSR(must.Get(pki.NewKey())(t)))(t)
		text, _, err := k.Issue(t.Context(), kind, name, string(request), 0, "ann")
		must.NoError(t, err)
		return must.Get(pki.ParseCerts([]byte(text)))(t)[0]
	}
	issuedBefore := issue(pki.KindPrincipal, "ann")
	ca, _, err := k.loadCA() // Every witness can do this.
	must.NoError(t, err)
	n.Must(t, membership.RecordChange{Op: membership.OpRemove, Name: "w2"})

	gate := authn.New(authn.Options{Node: n, Cluster: "quorate", Log: slog.New(slog.DiscardHandler)})
	public, now := must.Get(pki.NewKey())(t).Public(), time.Now()
	for name, forged := range map[string]*x509.Certificate{
		"a principal":        must.Get(ca.SignPrincipal("ann", public, time.Hour, now))(t),
		"a member":           must.Get(ca.SignWitness("w1", nil, public, time.Hour, now))(t),
		"a new witness":      must.Get(ca.SignWitness("w9", nil, public, time.Hour, now))(t),
		"a common name":      must.Get(ca.SignQnetd("ann", public, now))(t),
		"a corosync cluster": must.Get(ca.SignQdevice("ha", public, time.Hour, now))(t),
	} {
		if who, err := gate.AuthenticateCertificate(forged, "192.0.2.1"); err == nil {
			t.Errorf("the certificate for %s is accepted as %s", name, who.Name)
		}
		if err := pki.CheckRecorded(forged, n.State()); !errors.Is(err, pki.ErrNotRecorded) {
			t.Errorf("the certificate for %s: %v", name, err)
		}
	}
	renewed := must.Get(ca.Renew(k.Identity.Current().Leaf, now))(t)
	for _, genuine := range []*x509.Certificate{issuedBefore, issue(pki.KindPrincipal, "ann"), renewed} {
		must.Get(gate.AuthenticateCertificate(genuine, "192.0.2.1"))(t)
	}
	must.NoError(t, pki.CheckRecorded(issue(pki.KindQdevice, "ha"), n.State()))

	// The old CA stays exposed after it has been replaced, and the new one is not exposed.
	next := must.Get(pki.NewCA("quorate", time.Hour, now))(t)
	must.NoError(t, k.storeCA(t.Context(), membership.CA{Cert: string(next.PEM()), Replace: true}, "key", ""))
	must.NoError(t, pki.CheckRecorded(must.Get(next.SignPrincipal("ann", public, time.Hour, now))(t), n.State()))
	if pki.CheckRecorded(must.Get(ca.SignPrincipal("ann", public, time.Hour, now))(t), n.State()) == nil {
		t.Error("a certificate from the replaced CA was accepted, want an error")
	}
}

func TestRemovalEndsTheInvitationsOfThatWitness(t *testing.T) {
	k, n := newFirstWitness(t, pki.WitnessCertLifetime, 0)
	must.NoError(t, k.importCA(t.Context()))
	secret, _ := newInvitation(t, k)
	n.Must(t, membership.RecordChange{Op: membership.OpRemove, Name: "w2"})
	if n.State().Invitation(pki.HashSecret(secret)) == nil {
		t.Fatal("the removal of another witness has ended the invitation")
	}
	n.Must(t, membership.RecordChange{Op: membership.OpRemove, Name: "w1"})
	if n.State().Invitation(pki.HashSecret(secret)) != nil {
		t.Error("the removed witness can use its own invitation")
	}
}
