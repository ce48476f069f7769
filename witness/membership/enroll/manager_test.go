package enroll

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/secret"
)

// fakeWitness is a single witness that also implements Sealer and Membership.
type fakeWitness struct {
	*memlog.Node
	added     []string // The witnesses that were added.
	reachable map[string]bool
}

// SealText only encodes the secret with its label and the version of the data key. It does not
// encrypt.
func (n *fakeWitness) SealText(label, plain string) (string, error) {
	return fmt.Sprintf("%s%d:%s", entry.SealedPrefix, n.State().DataKeyVersion(),
		base64.StdEncoding.EncodeToString([]byte(label+"\n"+plain))), nil
}

func (n *fakeWitness) OpenText(label, text string) (string, error) {
	_, encoded, _ := strings.Cut(strings.TrimPrefix(text, entry.SealedPrefix), ":")
	raw, err := base64.StdEncoding.DecodeString(encoded)
	at, plain, ok := strings.Cut(string(raw), "\n")
	if err != nil || !ok || at != label {
		return "", errors.New("it cannot be opened")
	}
	return plain, nil
}

func (n *fakeWitness) IsVoter(name string) bool {
	return name == "w1" || slices.Contains(n.added, name)
}

func (n *fakeWitness) Peers() map[string]string { return map[string]string{"w1": "127.0.0.1:7400"} }

func (n *fakeWitness) ProbeWitness(_ context.Context, name, _ string) error {
	if !n.reachable[name] {
		return errors.New("nobody answers")
	}
	return nil
}

func (n *fakeWitness) AddWitness(_ context.Context, name, _ string) error {
	n.added = append(n.added, name)
	return nil
}

// newFirstWitness returns a first witness and its manager, with the files that `witnessctl init`
// writes. The certificate has the given lifetime, and was signed the duration ago before now.
func newFirstWitness(t *testing.T, lifetime, ago time.Duration) (*CertManager, *fakeWitness) {
	t.Helper()
	n := &fakeWitness{Node: memlog.New(), reachable: map[string]bool{}}
	n.Must(t,
		entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel},
		membership.NodeKey{Node: "w1", PublicKey: "p"},
		secret.DataKey{Version: 1, Wrapped: []secret.WrappedKey{{Node: "w1", Key: "b"}}},
	)
	ca := must.Get(pki.NewCA("quorate", pki.CALifetime, time.Now().Add(-ago)))(t)
	key := must.Get(pki.NewKey())(t)
	cert := must.Get(ca.SignWitness("w1", []string{"127.0.0.1"}, key.Public(), lifetime, time.Now().Add(-ago)))(t)
	files := pki.NodeFiles(filepath.Join(t.TempDir(), "identity"))
	must.NoError(t, pki.WriteIdentity(files, ca.Cert, cert, key))
	raw := must.Get(ca.KeyPEM())(t)
	must.NoError(t, pki.CreateFile(filepath.Join(filepath.Dir(files.Cert), pki.CAKeyFile), raw, 0o600))
	id := must.Get(pki.OpenIdentity(files))(t)
	k := &CertManager{
		Node:       n,
		Sealer:     n,
		Membership: n,
		Identity:   id,
		ServerURLs: func() []string { return []string{"https://w1"} },
		Log:        slog.New(slog.DiscardHandler),
	}
	return k, n
}

// TestCAKeyMovesIntoTheState checks that the CA key is stored encrypted and then deleted from the
// disk, and that it is encrypted again with a new data key.
func TestCAKeyMovesIntoTheState(t *testing.T) {
	k, n := newFirstWitness(t, pki.WitnessCertLifetime, 0)
	must.NoError(t, k.importCA(t.Context()))
	if a := n.State().CA(); a == nil || strings.Contains(a.Key, "PRIVATE KEY") {
		t.Fatalf("%+v", a)
	}
	path := k.identityPath(pki.CAKeyFile)
	if _, err := os.Stat(path); err != nil {
		t.Error("the file went before the key was known to be readable")
	}
	must.NoError(t, k.importCA(t.Context()))
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the key is still on the disk: %v", err)
	}
	must.Get(n.Propose(t.Context(), secret.DataKey{Version: 2, Wrapped: []secret.WrappedKey{{Node: "w1", Key: "b"}}}))(
		t,
	)
	must.NoError(t, k.importCA(t.Context()))
	if v := entry.SealedVersion(n.State().CA().Key); v != 2 || len(n.State().DataKeys()) != 1 {
		t.Errorf("sealed with data key %d, and %d are kept", v, len(n.State().DataKeys()))
	}
}

// A new witness becomes the leader before it has imported the CA. A request in between must not
// report that there is no built-in CA.
func TestRequestsBeforeTheCAIsImported(t *testing.T) {
	csr := string(must.Get(pki.NewCSR(must.Get(pki.NewKey())(t)))(t))
	requests := map[string]func(context.Context, *CertManager) error{
		"invitation": func(ctx context.Context, k *CertManager) error {
			_, err := k.Invite(ctx, "", "", time.Hour, membership.Inviter{By: "ann"})
			return err
		},
		"certificate": func(ctx context.Context, k *CertManager) error {
			_, _, err := k.Issue(ctx, pki.KindQdevice, "labcluster", csr, 0, "ann")
			return err
		},
	}
	for name, send := range requests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k, _ := newFirstWitness(t, pki.WitnessCertLifetime, 0)
				must.Equal(t, entry.ErrorCode(send(t.Context(), k)), entry.CodeNoQuorum, "if the import does not end")

				result := make(chan error, 1)
				go func() { result <- send(t.Context(), k) }()
				time.Sleep(time.Second)
				must.NoError(t, k.importCA(t.Context()))
				must.NoError(t, <-result)

				k, _ = newFirstWitness(t, pki.WitnessCertLifetime, 0)
				start := time.Now()
				must.NoError(t, os.WriteFile(k.identityPath(pki.CAKeyFile), []byte("not a key"), 0o600))
				must.Equal(t, entry.ErrorCode(send(t.Context(), k)), entry.CodeNotFound, "with an invalid key file")
				must.NoError(t, os.Remove(k.identityPath(pki.CAKeyFile)))
				must.Equal(t, entry.ErrorCode(send(t.Context(), k)), entry.CodeNotFound, "without a built-in CA")
				must.Equal(t, time.Since(start), 0, "as the simulated wait without a built-in CA")
			})
		})
	}
}

// TestRenewal checks that a certificate is renewed only after two thirds of its lifetime.
func TestRenewal(t *testing.T) {
	for _, tc := range []struct {
		ago  time.Duration
		want bool
	}{{30 * time.Minute, false}, {41 * time.Minute, true}} {
		k, n := newFirstWitness(t, time.Hour, tc.ago)
		must.NoError(t, k.importCA(t.Context()))
		old := k.Identity.Current().Leaf
		must.NoError(t, k.renewCertificate(t.Context()))
		must.NoError(t, k.recordOwnCertificate(t.Context()))
		now := k.Identity.Current().Leaf
		if now.Equal(old) == tc.want {
			t.Errorf("after %s of an hour: until %s, was %s", tc.ago, now.NotAfter, old.NotAfter)
		}
		if list := n.State().Certificates(); len(list) != 1 || list[0].NotAfter != now.NotAfter.Unix() {
			t.Errorf("reported: %+v", list)
		}
	}
}

// A clock that is far ahead makes a witness renew its certificate. Its peers reject the new one.
func TestCertificateFromTheFutureIsReplaced(t *testing.T) {
	k, _ := newFirstWitness(t, pki.WitnessCertLifetime, 0)
	must.NoError(t, k.importCA(t.Context()))
	ca, _, err := k.loadCA()
	must.NoError(t, err)
	future := must.Get(ca.Renew(k.Identity.Current().Leaf, time.Now().AddDate(2, 0, 0)))(t)
	path := k.Identity.Files().Cert
	must.NoError(t, pki.ReplaceFile(path, pki.EncodeCert(future.Raw), 0o644))
	must.NoError(t, os.Chtimes(path, future.NotBefore, future.NotBefore))
	must.Equal(t, k.Identity.Current().Leaf.Equal(future), true)

	must.NoError(t, k.renewCertificate(t.Context()))
	if from := k.Identity.Current().Leaf.NotBefore; from.After(time.Now()) {
		t.Errorf("the witness cannot connect to its peers until %s", from)
	}
}

// newInvitation returns the secret of a new invitation, and a certificate signing request.
func newInvitation(t *testing.T, k *CertManager) (secret, request string) {
	text := must.Get(k.Invite(t.Context(), "", "", time.Hour, membership.Inviter{By: "ann"}))(t)
	token := must.Get(pki.ParseJoinToken(text))(t)
	return token.SecretText(), string(must.Get(pki.NewCSR(must.Get(pki.NewKey())(t)))(t))
}

func TestJoin(t *testing.T) {
	k, n := newFirstWitness(t, pki.WitnessCertLifetime, 0)
	must.NoError(t, k.importCA(t.Context()))
	secret, request := newInvitation(t, k)
	j := JoinRequest{Secret: secret, Name: "w2", Address: "10.0.2.11", Peer: "10.0.2.11:7400", CSR: request}
	bad := j
	bad.Name = "w/2"
	if _, err := k.Join(t.Context(), bad, "10.0.2.11"); err == nil || len(n.State().PendingEnrollments()) != 0 {
		t.Errorf("a name that cannot be: %v", err)
	}
	for range 2 { // The request can be repeated, because the first response may be lost.
		got := must.Get(k.Join(t.Context(), j, "10.0.2.11"))(t)
		certs := must.Get(pki.ParseCerts([]byte(got.Cert)))(t)
		if _, kind, name, ok := pki.PrincipalOf(certs[0]); !ok || kind != pki.KindWitness || name != "w2" {
			t.Errorf("signed for %s %s", kind, name)
		}
		if list := n.State().Certificates(); len(list) != 1 || *list[0] != newCertificateRecord(certs[0], "ann") {
			t.Errorf("its certificate is not listed: %v", list)
		}
	}
	index := n.State().Index
	other := must.Get(pki.NewCSR(must.Get(pki.NewKey())(t)))(t)
	j.CSR = string(other)
	if _, err := k.Join(t.Context(), j, "10.0.2.11"); err == nil || n.State().Index != index {
		t.Errorf("a token is used twice, or costs the log an entry: %v", err)
	}
	// The leader adds the witness once it responds, which completes the enrollment.
	w := n.State().PendingEnrollments()[0]
	if err := k.admitWitness(t.Context(), w); err == nil || len(n.added) != 0 {
		t.Errorf("taken in before it answers: %v", err)
	}
	n.reachable["w2"] = true
	must.NoError(t, k.admitWitness(t.Context(), w))
	if len(n.added) != 1 || len(n.State().PendingEnrollments()) != 0 {
		t.Errorf("added %v, awaited %v", n.added, n.State().PendingEnrollments())
	}
}

// TestJoinCannotImpersonateAnotherWitness checks that an invited witness cannot get a certificate
// for the name or the address of another witness.
func TestJoinCannotImpersonateAnotherWitness(t *testing.T) {
	k, n := newFirstWitness(t, pki.WitnessCertLifetime, 0)
	must.NoError(t, k.importCA(t.Context()))
	secret, request := newInvitation(t, k)
	for _, j := range []JoinRequest{
		{Name: "w1", Address: "10.0.2.11"},
		{Name: "W1", Address: "10.0.2.11"},
		{Name: "w2", Address: "w1"},
		{Name: "w2", Address: "W1"},
		{Name: "w2", Address: "127.0.0.1"},
		{Name: "w2", Address: "::ffff:127.0.0.1"},
	} {
		j.Secret = secret
		j.Peer = "10.0.2.11:7400"
		j.CSR = request
		got, err := k.Join(t.Context(), j, "10.0.2.11")
		if err != nil {
			continue
		}
		certs := must.Get(pki.ParseCerts([]byte(got.Cert)))(t)
		t.Errorf("%s at %s got a certificate; it is good for w1: %t",
			j.Name, j.Address, certs[0].VerifyHostname("w1") == nil)
	}
	if len(n.State().PendingEnrollments()) != 0 {
		t.Error("the invitation is used up")
	}
}

// TestReplaceCA checks that a new CA replaces the old one when its certificate and its key are
// added to the files. Operators do this when the old key has leaked.
func TestReplaceCA(t *testing.T) {
	k, n := newFirstWitness(t, pki.WitnessCertLifetime, 0)
	must.NoError(t, k.importCA(t.Context()))
	must.NoError(t, k.importCA(t.Context()))
	before := n.State().CA().Cert
	next := must.Get(pki.NewCA("quorate", pki.CALifetime, time.Now()))(t)
	must.NoError(t, pki.ReplaceFile(k.Identity.Files().CA, append([]byte(before), next.PEM()...), 0o644))
	raw := must.Get(next.KeyPEM())(t)
	must.NoError(t, pki.CreateFile(k.identityPath(pki.CAKeyFile), raw, 0o600))
	must.NoError(t, k.importCA(t.Context()))
	must.NoError(t, k.importCA(t.Context()))
	if got := n.State().CA().Cert; got != string(next.PEM()) {
		t.Error("the old CA is still in use")
	}
	if _, err := os.Stat(k.identityPath(pki.CAKeyFile)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("its key is still on the disk: %v", err)
	}
}
