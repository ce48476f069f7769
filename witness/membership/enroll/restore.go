package enroll

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/witness/membership"
)

// DecryptCA returns the certificate authority (CA) that is stored in a state, with its private key.
// The function open decrypts a secret with the given label.
func DecryptCA(a *membership.CA, open func(label, text string) (string, error)) (*pki.CA, error) {
	keyPEM, err := open(labelCAKey, a.Key)
	if err != nil {
		return nil, fmt.Errorf("cannot decrypt the CA key in the backup. Cause: %w", err)
	}
	return pki.ParseCA([]byte(a.Cert), []byte(keyPEM))
}

// WriteRestoredIdentity writes the certificate, the private key and the gossip key for the first
// witness of a restored witness cluster. The certificate is signed by the CA in the backup. Users
// and clients with certificates from the lost witnesses therefore trust the new ones, and are
// trusted by them. The function open decrypts a secret with the given label.
func WriteRestoredIdentity(
	a *membership.CA,
	open func(label, text string) (string, error),
	files pki.Files,
	name string,
	addresses []string,
	now time.Time,
) error {
	ca, err := DecryptCA(a, open)
	if err != nil {
		return err
	}
	key, err := pki.NewKey()
	if err != nil {
		return err
	}
	cert, err := ca.SignWitness(name, addresses, key.Public(), pki.WitnessCertLifetime, now)
	if err != nil {
		return err
	}
	if a.GossipKey != "" {
		gossip, err := open(labelGossipKey, a.GossipKey)
		if err != nil {
			return fmt.Errorf("cannot decrypt the gossip encryption key in the backup. Cause: %w", err)
		}
		dir := filepath.Dir(files.Cert)
		if err := pki.MakePrivateDir(dir, ""); err != nil {
			return err
		}
		if err := pki.ReplaceFile(filepath.Join(dir, pki.GossipKeyFile), []byte(gossip+"\n"), 0o600); err != nil {
			return err
		}
	}
	return pki.WriteIdentity(files, ca.Cert, cert, key)
}
