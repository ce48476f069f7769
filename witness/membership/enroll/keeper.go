package enroll

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
)

// Sealer keeps secrets out of the log.
type Sealer interface {
	SealText(place, plain string) (string, error)
	OpenText(place, text string) (string, error)
}

// Membership takes witnesses in.
type Membership interface {
	// IsVoter says whether a witness of this name has a vote.
	IsVoter(name string) bool
	// Peers returns host:port of the members by name.
	Peers() map[string]string
	// ProbeWitness says whether a witness of this name answers at a peer address.
	ProbeWitness(ctx context.Context, name, peer string) error
	// AddWitness gives no vote while the others would depend on it.
	AddWitness(ctx context.Context, name, peer string) error
}

// CertManager looks after the certificates of one witness.
type CertManager struct {
	Node           witness.Node
	Sealer         Sealer
	Membership     Membership
	Identity       *pki.Identity                // nil = this witness has none
	ServerURLs     func() []string              // URLs of the witnesses, for invitations
	OnJoinRejected func(from string, err error) // is told of each join that fails; may be nil
	Log            *slog.Logger

	refusedRenewal time.Time // last time that a renewal failed, to say so once an hour
}

// Places of sealed texts.
const (
	placeKey    = "authority key"
	placeGossip = "gossip key"
)

const (
	proposeTime = 5 * time.Second
	lookEvery   = 5 * time.Second
)

// Run looks after everything until ctx ends.
func (k *CertManager) Run(ctx context.Context) error {
	var joins panics.Jobs
	defer joins.Wait()
	joins.Loop(ctx, func() { k.takeIn(ctx) })
	return panics.Restart(ctx, func() error {
		for {
			changed := k.Node.Changed()
			wait := k.pause()
			for _, step := range []func(context.Context) error{k.importAuthority, k.renew, k.report, k.warn, k.follow} {
				if err := step(ctx); err != nil && ctx.Err() == nil {
					wait, changed = time.Second, nil
					if c := entry.ErrorCode(err); c != entry.CodeConflict && c != entry.CodeNoQuorum && !isLevel(err) {
						k.Log.Warn("the routine check and renewal of this witness's certificates failed. It will be retried", "err", err)
						wait = lookEvery
					}
					break
				}
			}
			select {
			case <-ctx.Done():
				return nil
			case <-changed:
				if !retry.Sleep(ctx, min(wait, 200*time.Millisecond)) { // a busy log changes all the time
					return nil
				}
			case <-time.After(wait):
			}
		}
	})
}

// pause is how long nothing can become due.
func (k *CertManager) pause() time.Duration {
	if k.Identity == nil {
		return lookEvery
	}
	return max(min(lookEvery, time.Until(pki.RenewAt(k.Identity.Current().Leaf))), 100*time.Millisecond)
}

// isLevel says whether something has to wait until all witnesses are upgraded.
func isLevel(err error) bool {
	e, ok := errors.AsType[*entry.Error](err)
	return ok && e.Rule == "upgrade.level"
}

func (k *CertManager) propose(ctx context.Context, cmd entry.Command) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTime)
	defer cancel()
	_, err := k.Node.Propose(ctx, cmd)
	return err
}

// file returns the name of a file beside the certificate.
func (k *CertManager) file(name string) string {
	return filepath.Join(filepath.Dir(k.Identity.Files().Cert), name)
}

// importAuthority takes the authority whose key lies beside the certificate into the state,
// and then removes that file: a key on a disk gets into every backup.
func (k *CertManager) importAuthority(ctx context.Context) error {
	if k.Identity == nil {
		return nil
	}
	path := k.file(pki.CAKeyFile)
	raw, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return k.reseal(ctx)
	}
	if err != nil {
		return err
	}
	ca, keyPEM, err := matching(raw, k.Identity.Current().CACerts)
	if err != nil {
		return fmt.Errorf("cannot import the CA key from %s: %w", path, err)
	}
	s := k.Node.State()
	if now := s.CA(); now != nil && now.Cert == string(ca.PEM()) {
		if _, err := k.Sealer.OpenText(placeKey, now.Key); err != nil {
			if !k.Node.IsLeader() {
				return nil // another witness gives us the data key first
			}
			// A backup was restored, and nobody is left who could open it.
			return k.keep(ctx, membership.CA{Cert: now.Cert, By: now.By}, keyPEM, k.gossipKey())
		}
		if err := k.recordFirst(ctx, raw, ca); err != nil {
			return err
		}
		k.Log.Info("the witnesses now store the CA key in encrypted form, so the unencrypted key file is being deleted", "file", path)
		return os.Remove(path)
	}
	if s.CA() == nil && !k.Node.IsLeader() {
		return nil // all witnesses of a fixed set have the key
	}
	return k.keep(ctx, membership.CA{Cert: string(ca.PEM()), Replace: s.CA() != nil, By: "witness " + k.Node.Name() + ", from " + path}, keyPEM, k.gossipKey())
}

func (k *CertManager) gossipKey() string {
	raw, err := os.ReadFile(k.file(pki.GossipKeyFile))
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(raw))
}

// matching returns the authority that a key in PEM belongs to.
func matching(raw []byte, authorities []*x509.Certificate) (*pki.CA, string, error) {
	var last error
	for _, cert := range authorities {
		ca, err := pki.ParseCA(pki.EncodeCert(cert.Raw), raw)
		if err == nil {
			key, err := ca.KeyPEM()
			return ca, string(key), err
		}
		last = err
	}
	return nil, "", last
}

func (k *CertManager) keep(ctx context.Context, a membership.CA, key, gossip string) error {
	var err error
	if a.Key, err = k.Sealer.SealText(placeKey, key); err != nil {
		return err
	}
	if gossip != "" {
		if a.GossipKey, err = k.Sealer.SealText(placeGossip, gossip); err != nil {
			return err
		}
	}
	return k.propose(ctx, a)
}

// reseal seals the authority with a new data key.
func (k *CertManager) reseal(ctx context.Context) error {
	s := k.Node.State()
	a := s.CA()
	if a == nil || !k.Node.IsLeader() || entry.SealedVersion(a.Key) == s.DataKeyVersion() {
		return nil
	}
	key, gossip, err := k.secrets(a)
	if err != nil {
		return err
	}
	return k.keep(ctx, membership.CA{Cert: a.Cert, By: a.By}, key, gossip)
}

func (k *CertManager) secrets(a *membership.CA) (key, gossip string, err error) {
	if key, err = k.Sealer.OpenText(placeKey, a.Key); err == nil && a.GossipKey != "" {
		gossip, err = k.Sealer.OpenText(placeGossip, a.GossipKey)
	}
	return key, gossip, err
}

// authority returns the authority with its key, and the gossip key.
func (k *CertManager) authority() (*pki.CA, string, error) {
	a := k.Node.State().CA()
	if a == nil {
		return nil, "", &entry.Error{Code: entry.CodeNotFound, Msg: "cannot issue a certificate, because the witness cluster has no built-in CA. " +
			"Get the certificate from your own CA (see docs/guides/certificates.md)"}
	}
	key, gossip, err := k.secrets(a)
	if err != nil {
		return nil, "", &entry.Error{Code: entry.CodeNoQuorum, Msg: "this witness cannot use the CA key yet. Use another witness, or try again in a minute. Cause: " + err.Error()}
	}
	ca, err := pki.ParseCA([]byte(a.Cert), []byte(key))
	return ca, gossip, err
}

// renew renews the witness's own certificate when two thirds of its life are
// over. The key stays, so that one file is replaced, and at once.
func (k *CertManager) renew(context.Context) error {
	if k.Identity == nil {
		return nil
	}
	m, now := k.Identity.Current(), time.Now()
	s := k.Node.State().CA()
	if now.Before(pki.RenewAt(m.Leaf)) || s == nil {
		return nil
	}
	ca, _, err := k.authority()
	if err != nil {
		return err
	}
	if m.Leaf.CheckSignatureFrom(ca.Cert) != nil {
		return nil // it is the user's own, or the authority was replaced
	}
	cert, err := ca.Renew(m.Leaf, now)
	if err == nil {
		err = pki.ReplaceFile(k.Identity.Files().Cert, pki.EncodeCert(cert.Raw), 0o644)
	}
	if err != nil {
		if now.Sub(k.refusedRenewal) < time.Hour {
			return nil
		}
		k.refusedRenewal = now
		return fmt.Errorf("cannot renew the certificate of this witness, which expires on %s: %w", m.Leaf.NotAfter.UTC().Format("2006-01-02 15:04:05 UTC"), err)
	}
	k.Log.Info("renewed the certificate of this witness", "until", cert.NotAfter)
	return nil
}

// record is what the state keeps of a certificate.
func record(c *x509.Certificate, by string) membership.Certificate {
	_, kind, name, _ := pki.PrincipalOf(c)
	return membership.Certificate{
		Serial: c.SerialNumber.Text(16), Kind: kind, Name: name, NotBefore: c.NotBefore.Add(pki.Backdate).Unix(), NotAfter: c.NotAfter.Unix(),
		KeyFingerprint: pki.KeyFingerprint(c), Issuer: c.Issuer.CommonName, By: by,
	}
}

// report tells the others which certificate this witness uses.
func (k *CertManager) report(ctx context.Context) error {
	if k.Identity == nil {
		return nil
	}
	c := record(k.Identity.Current().Leaf, "")
	if c.Kind != pki.KindWitness || c.Name != k.Node.Name() {
		return nil // it is good for clients only
	}
	if slices.ContainsFunc(k.Node.State().Certificates(), func(known *membership.Certificate) bool { return known.Serial == c.Serial }) {
		return nil
	}
	return k.propose(ctx, c)
}

// warn records that certificates end soon: the leader, once for each step.
func (k *CertManager) warn(ctx context.Context) error {
	if !k.Node.IsLeader() {
		return nil
	}
	s, now := k.Node.State(), time.Now().Unix()
	for _, c := range s.Certificates() {
		due := s.CertificateWarningDays(c, now)
		if c.Kind == pki.KindWitness && !k.Membership.IsVoter(c.Name) && due != membership.WarningForgotten {
			due = 0 // it is no witness any more
		}
		if due != c.WarningDays && (due <= 0 || c.WarningDays == 0 || due < c.WarningDays) {
			next := *c
			next.WarningDays = due
			if err := k.propose(ctx, next); err != nil {
				return err
			}
		}
	}
	return nil
}

// takeIn takes in whoever has used an invitation and answers.
func (k *CertManager) takeIn(ctx context.Context) {
	for retry.Sleep(ctx, time.Second) {
		if !k.Node.IsLeader() {
			continue
		}
		for _, w := range k.Node.State().PendingEnrollments() {
			if err := k.add(ctx, w); err != nil && ctx.Err() == nil {
				k.Log.Debug("cannot add an invited witness to the witness cluster yet. This will be retried", "witness", w.Name, "err", err)
			}
		}
	}
}

func (k *CertManager) add(ctx context.Context, w membership.Enroll) error {
	if !k.Membership.IsVoter(w.Name) {
		w.Peer = cmp.Or(k.Membership.Peers()[w.Name], w.Peer) // it may have moved while it waits for its vote
		// Asked first: a member that does not answer would count as a failed one.
		if err := k.Membership.ProbeWitness(ctx, w.Name, w.Peer); err != nil {
			return err
		}
		if err := k.Membership.AddWitness(ctx, w.Name, w.Peer); err != nil || !k.Membership.IsVoter(w.Name) {
			return err
		}
	}
	return k.propose(ctx, membership.CompleteEnrollment{Name: w.Name})
}
