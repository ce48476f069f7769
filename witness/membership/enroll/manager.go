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
	"github.com/quorate/quorate/internal/tick"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
)

// Sealer encrypts secrets, so that they never appear as plaintext in the Raft log. The label names
// the secret, and OpenText requires the same label as SealText.
type Sealer interface {
	SealText(place, plain string) (string, error)
	OpenText(place, text string) (string, error)
}

// Membership reads and changes the set of witnesses in the Raft cluster.
type Membership interface {
	// IsVoter reports whether the named witness is a Raft voter.
	IsVoter(name string) bool
	// Peers returns the peer address (host:port) of each witness, by name.
	Peers() map[string]string
	// ProbeWitness returns an error unless the named witness responds at the peer address.
	ProbeWitness(ctx context.Context, name, peer string) error
	// AddWitness adds a witness to the Raft cluster. It does not make the witness a voter while the
	// quorum would depend on that witness.
	AddWitness(ctx context.Context, name, peer string) error
}

// CertManager manages the certificates of one witness, and signs certificates with the built-in
// certificate authority (CA).
type CertManager struct {
	Node       witness.Node
	Sealer     Sealer
	Membership Membership
	// Identity holds the certificate and the key of this witness. It is nil if the witness has
	// none.
	Identity   *pki.Identity
	ServerURLs func() []string // ServerURLs returns the URLs of the witnesses, for invitations.
	// OnJoinRejected is called for each join that fails, unless it is nil.
	OnJoinRejected func(from string, err error)
	Log            *slog.Logger

	lastRenewalErrorAt time.Time // It limits reports of failed renewals to one per hour.
}

// These labels identify the encrypted secrets for the Sealer.
const (
	labelCAKey     = "authority key"
	labelGossipKey = "gossip key"
)

const (
	proposeTimeout = 5 * time.Second
	checkInterval  = 5 * time.Second
	importTimeout  = 10 * time.Second // A request waits this long for the import of the CA.
)

// Run maintains the CA and the certificates, and admits new witnesses, until ctx is done. It
// repeats the maintenance periodically and after changes of the state, and retries after errors.
func (k *CertManager) Run(ctx context.Context) error {
	var joins panics.Jobs
	defer joins.Wait()
	joins.Loop(ctx, func() { k.admitEnrolledWitnesses(ctx) })
	return panics.Restart(ctx, func() error {
		for {
			changed := k.Node.Changed()
			wait := k.timeUntilNextCheck()
			if err := k.runMaintenance(ctx); err != nil {
				changed = nil // The retry waits for the timer, even if the state changes.
				wait = time.Second
				if !isTransient(err) {
					k.Log.Warn("certificate maintenance failed and will be retried", "err", err)
					wait = checkInterval
				}
			}
			select {
			case <-ctx.Done():
				return nil
			case <-changed:
				// The pause limits the rate of checks, because a busy log changes all the time.
				if !retry.Sleep(ctx, min(wait, 200*time.Millisecond)) {
					return nil
				}
			case <-time.After(wait):
			}
		}
	})
}

// runMaintenance runs each maintenance step once, and stops at the first error. It ignores errors
// after ctx is done.
func (k *CertManager) runMaintenance(ctx context.Context) error {
	steps := []func(context.Context) error{
		k.importCA,
		k.renewCertificate,
		k.recordOwnCertificate,
		k.updateExpiryWarnings,
		k.updateCertificateAddress,
	}
	for _, step := range steps {
		if err := step(ctx); err != nil && ctx.Err() == nil {
			return err
		}
	}
	return nil
}

// isTransient reports whether an error is expected to go away without an operator's help, and so
// needs no warning.
func isTransient(err error) bool {
	code := entry.ErrorCode(err)
	return code == entry.CodeConflict || code == entry.CodeNoQuorum || isFeatureLevelError(err)
}

// timeUntilNextCheck returns checkInterval, or the time until the witness's certificate is due for
// renewal if that is shorter. The result is at least 100 ms.
func (k *CertManager) timeUntilNextCheck() time.Duration {
	if k.Identity == nil {
		return checkInterval
	}
	return max(min(checkInterval, time.Until(pki.RenewAt(k.Identity.Current().Leaf))), 100*time.Millisecond)
}

// isFeatureLevelError reports whether a command was refused because it has to wait until all
// witnesses are upgraded.
func isFeatureLevelError(err error) bool {
	e, ok := errors.AsType[*entry.Error](err)
	return ok && e.Rule == "upgrade.level"
}

func (k *CertManager) propose(ctx context.Context, cmd entry.Command) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	_, err := k.Node.Propose(ctx, cmd)
	return err
}

// identityPath returns the path of a file in the directory of the witness's certificate.
func (k *CertManager) identityPath(name string) string {
	return filepath.Join(filepath.Dir(k.Identity.Files().Cert), name)
}

// importCA imports the CA into the replicated state if its key file is in the directory of the
// witness's certificate. A later call deletes the file, once this witness can decrypt the stored
// key, because a key on disk ends up in every backup. Without a key file, importCA only re-encrypts
// the stored key if necessary.
func (k *CertManager) importCA(ctx context.Context) error {
	if k.Identity == nil {
		return nil
	}
	path := k.identityPath(pki.CAKeyFile)
	raw, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return k.resealCA(ctx)
	}
	if err != nil {
		return err
	}
	ca, keyPEM, err := findCAForKey(raw, k.Identity.Current().CACerts)
	if err != nil {
		return fmt.Errorf("cannot import the CA key from %s. The file must contain the private key of the witnesses' "+
			"CA. Cause: %w", path, err)
	}
	state := k.Node.State()
	if stored := state.CA(); stored != nil && stored.Cert == string(ca.PEM()) {
		if _, err := k.Sealer.OpenText(labelCAKey, stored.Key); err != nil {
			if !k.Node.IsLeader() {
				return nil // Another witness has yet to give this one the data key.
			}
			// A backup was restored, and no witness is left that can decrypt the stored key.
			return k.storeCA(ctx, membership.CA{Cert: stored.Cert, By: stored.By}, keyPEM, k.readGossipKey())
		}
		if err := k.recordInitialCertificates(ctx, raw, ca); err != nil {
			return err
		}
		k.Log.Info("the witnesses now store the CA key in encrypted form, so the unencrypted key file is being deleted",
			"file", path)
		return os.Remove(path)
	}
	if state.CA() == nil && !k.Node.IsLeader() {
		return nil // All witnesses of a fixed set have the key file, so only the leader imports it.
	}
	cmd := membership.CA{
		Cert:    string(ca.PEM()),
		Replace: state.CA() != nil,
		By:      "witness " + k.Node.Name() + ", from " + path,
	}
	return k.storeCA(ctx, cmd, keyPEM, k.readGossipKey())
}

// readGossipKey returns the content of the gossip key file, or "" if the file cannot be read.
func (k *CertManager) readGossipKey() string {
	raw, err := os.ReadFile(k.identityPath(pki.GossipKeyFile))
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(raw))
}

// findCAForKey returns the CA whose certificate matches the PEM-encoded private key in raw, and
// that key alone in PEM format. If no certificate matches, it returns the error of the last one.
func findCAForKey(raw []byte, authorities []*x509.Certificate) (*pki.CA, string, error) {
	var lastErr error
	for _, cert := range authorities {
		ca, err := pki.ParseCA(pki.EncodeCert(cert.Raw), raw)
		if err == nil {
			key, err := ca.KeyPEM()
			return ca, string(key), err
		}
		lastErr = err
	}
	return nil, "", lastErr
}

// storeCA encrypts the CA key and the gossip key, which may be empty, and proposes them to the Raft
// log with the CA.
func (k *CertManager) storeCA(ctx context.Context, a membership.CA, key, gossip string) error {
	var err error
	if a.Key, err = k.Sealer.SealText(labelCAKey, key); err != nil {
		return err
	}
	if gossip != "" {
		if a.GossipKey, err = k.Sealer.SealText(labelGossipKey, gossip); err != nil {
			return err
		}
	}
	return k.propose(ctx, a)
}

// resealCA encrypts the stored keys again if the data key, which encrypts the secrets in the state,
// has been replaced. Only the Raft leader does this.
func (k *CertManager) resealCA(ctx context.Context) error {
	s := k.Node.State()
	a := s.CA()
	if a == nil || !k.Node.IsLeader() || entry.SealedVersion(a.Key) == s.DataKeyVersion() {
		return nil
	}
	key, gossip, err := k.decryptKeys(a)
	if err != nil {
		return err
	}
	return k.storeCA(ctx, membership.CA{Cert: a.Cert, By: a.By}, key, gossip)
}

// decryptKeys returns the CA key and the gossip key of a stored CA. The gossip key is empty if none
// is stored.
func (k *CertManager) decryptKeys(a *membership.CA) (key, gossip string, err error) {
	if key, err = k.Sealer.OpenText(labelCAKey, a.Key); err == nil && a.GossipKey != "" {
		gossip, err = k.Sealer.OpenText(labelGossipKey, a.GossipKey)
	}
	return key, gossip, err
}

// isImportPending reports whether this witness has a valid CA key file, and the replicated state has
// no CA yet. That is the case for a moment after the first election of a new witness cluster.
func (k *CertManager) isImportPending() bool {
	if k.Identity == nil || k.Node.State().CA() != nil {
		return false
	}
	raw, err := os.ReadFile(k.identityPath(pki.CAKeyFile))
	if err != nil {
		return false
	}
	ca, _, _ := findCAForKey(raw, k.Identity.Current().CACerts) // importCA reports an invalid file.
	return ca != nil
}

// awaitCA is like loadCA, but first waits for up to importTimeout if the import is pending.
func (k *CertManager) awaitCA(ctx context.Context) (*pki.CA, error) {
	ctx, cancel := context.WithTimeout(ctx, importTimeout)
	defer cancel()
	for k.isImportPending() {
		if !retry.Sleep(ctx, 100*time.Millisecond) {
			break
		}
	}
	ca, _, err := k.loadCA()
	return ca, err
}

// loadCA returns the built-in CA with its private key, and the stored gossip key. The error has
// entry.CodeNotFound if there is no built-in CA, and entry.CodeNoQuorum if the CA has not been
// imported yet or this witness cannot decrypt the key yet.
func (k *CertManager) loadCA() (*pki.CA, string, error) {
	if k.isImportPending() {
		return nil, "", &entry.Error{
			Code: entry.CodeNoQuorum,
			Msg: "cannot issue a certificate, because the witnesses have not imported the CA key yet. " +
				"Try again in a few seconds. If the error persists, check that the Raft leader also has the file " +
				k.identityPath(pki.CAKeyFile) + ", and read the leader's log",
		}
	}
	a := k.Node.State().CA()
	if a == nil {
		return nil, "", &entry.Error{
			Code: entry.CodeNotFound,
			Msg: "cannot issue a certificate, because the witness cluster has no built-in CA. " +
				"Get the certificate from your own CA (see docs/guides/certificates.md)",
		}
	}
	key, gossip, err := k.decryptKeys(a)
	if err != nil {
		return nil, "", &entry.Error{
			Code: entry.CodeNoQuorum,
			Msg: "this witness cannot decrypt the CA key. Use another witness, or wait a minute if this one has just " +
				"joined. Cause: " +
				err.Error(),
		}
	}
	ca, err := pki.ParseCA([]byte(a.Cert), []byte(key))
	return ca, gossip, err
}

// renewCertificate renews the witness's own certificate after two thirds of its lifetime. The
// private key stays the same, so only one file has to be replaced, which is atomic. A failure to
// sign or to save the certificate is returned at most once an hour.
func (k *CertManager) renewCertificate(context.Context) error {
	if k.Identity == nil {
		return nil
	}
	current := k.Identity.Current()
	now := time.Now()
	stored := k.Node.State().CA()
	// A certificate is not valid yet if it was renewed while the clock was ahead.
	isCurrent := !now.Before(current.Leaf.NotBefore) && now.Before(pki.RenewAt(current.Leaf))
	if isCurrent || stored == nil {
		return nil
	}
	ca, _, err := k.loadCA()
	if err != nil {
		return err
	}
	if current.Leaf.CheckSignatureFrom(ca.Cert) != nil {
		return nil // The certificate is from the user's own CA, or the CA was replaced.
	}
	if now.Before(ca.Cert.NotBefore) {
		return nil // The clock is behind, for example on a board without a real-time clock.
	}
	cert, err := ca.Renew(current.Leaf, now)
	if err == nil {
		err = pki.ReplaceFile(k.Identity.Files().Cert, pki.EncodeCert(cert.Raw), 0o644)
	}
	if err != nil {
		if now.Sub(k.lastRenewalErrorAt) < time.Hour {
			return nil
		}
		k.lastRenewalErrorAt = now
		return fmt.Errorf("this witness's certificate expires on %s and was not renewed. Cause: %w",
			current.Leaf.NotAfter.UTC().Format("2006-01-02 15:04:05 UTC"), err)
	}
	k.Log.Info("renewed the certificate of this witness", "until", cert.NotAfter)
	return nil
}

// newCertificateRecord returns the description of a certificate that is stored in the state. by
// names the user who requested the certificate. Certificates are backdated by pki.Backdate to
// tolerate clock differences, so the record adds that time to get the real time of issue.
func newCertificateRecord(c *x509.Certificate, by string) membership.Certificate {
	_, kind, name, _ := pki.PrincipalOf(c)
	return membership.Certificate{
		Serial:         c.SerialNumber.Text(16),
		Kind:           kind,
		Name:           name,
		NotBefore:      c.NotBefore.Add(pki.Backdate).Unix(),
		NotAfter:       c.NotAfter.Unix(),
		KeyFingerprint: pki.KeyFingerprint(c),
		Issuer:         c.Issuer.CommonName,
		By:             by,
	}
}

// recordOwnCertificate records the certificate that this witness uses in the state, unless it is
// already there.
func (k *CertManager) recordOwnCertificate(ctx context.Context) error {
	if k.Identity == nil {
		return nil
	}
	c := newCertificateRecord(k.Identity.Current().Leaf, "")
	if c.Kind != pki.KindWitness || c.Name != k.Node.Name() {
		return nil // The certificate does not name this witness, and serves only for clients.
	}
	if slices.ContainsFunc(k.Node.State().Certificates(), func(known *membership.Certificate) bool {
		return known.Serial == c.Serial
	}) {
		return nil
	}
	return k.propose(ctx, c)
}

// updateExpiryWarnings records that certificates expire soon or have expired, once for each warning
// stage. It also clears warnings that no longer apply, and deletes records long after their expiry.
// Only the Raft leader does this.
func (k *CertManager) updateExpiryWarnings(ctx context.Context) error {
	if !k.Node.IsLeader() {
		return nil
	}
	s := k.Node.State()
	now := time.Now().Unix()
	for _, c := range s.Certificates() {
		due := s.CertificateWarningDays(c, now)
		if c.Kind == pki.KindWitness && !k.Membership.IsVoter(c.Name) && due != membership.WarningForgotten {
			due = 0 // The certificate belongs to a former witness.
		}
		// A positive value is a number of days, and such a warning only moves closer to the expiry.
		isNextStage := due <= 0 || c.WarningDays == 0 || due < c.WarningDays
		if due != c.WarningDays && isNextStage {
			next := *c
			next.WarningDays = due
			if err := k.propose(ctx, next); err != nil {
				return err
			}
		}
	}
	return nil
}

// admitEnrolledWitnesses tries once a second to add each witness that has used an invitation to the
// Raft cluster. It acts only on the Raft leader, and runs until ctx is done.
func (k *CertManager) admitEnrolledWitnesses(ctx context.Context) {
	for tick.Sleep(ctx, time.Second) {
		if !k.Node.IsLeader() {
			continue
		}
		for _, w := range k.Node.State().PendingEnrollments() {
			if err := k.admitWitness(ctx, w); err != nil && ctx.Err() == nil {
				k.Log.Debug("cannot add an invited witness to the witness cluster yet. This will be retried",
					"witness", w.Name, "err", err)
			}
		}
	}
}

// admitWitness adds an enrolled witness to the Raft cluster if it responds. The enrollment is
// completed only when the witness is a voter, so it stays pending until then.
func (k *CertManager) admitWitness(ctx context.Context, w membership.Enroll) error {
	if !k.Membership.IsVoter(w.Name) {
		// The witness may have moved to another address while it waits to become a voter.
		w.Peer = cmp.Or(k.Membership.Peers()[w.Name], w.Peer)
		// Probe the witness first, because one that is added and does not respond would count as
		// failed.
		if err := k.Membership.ProbeWitness(ctx, w.Name, w.Peer); err != nil {
			return err
		}
		if err := k.Membership.AddWitness(ctx, w.Name, w.Peer); err != nil || !k.Membership.IsVoter(w.Name) {
			return err
		}
	}
	return k.propose(ctx, membership.CompleteEnrollment{Name: w.Name})
}
