package enroll

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/witness/membership"
)

// DecryptCA returns the authority of a state, with its key; open opens a
// sealed text.
func DecryptCA(a *membership.CA, open func(place, text string) (string, error)) (*pki.CA, error) {
	keyPEM, err := open(placeKey, a.Key)
	if err != nil {
		return nil, fmt.Errorf("cannot decrypt the CA key in the backup. Cause: %w", err)
	}
	return pki.ParseCA([]byte(a.Cert), []byte(keyPEM))
}

// WriteRestoredIdentity writes the identity of the first witness of a restored cluster, signed
// with the authority that the backup holds: those who had a certificate of the
// lost witnesses, people and programs, are believed by the new ones and believe
// them.
func WriteRestoredIdentity(a *membership.CA, open func(place, text string) (string, error), files pki.Files, name string, addresses []string, now time.Time) error {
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
		gossip, err := open(placeGossip, a.GossipKey)
		if err != nil {
			return fmt.Errorf("cannot decrypt the gossip encryption key in the backup. Cause: %w", err)
		}
		folder := filepath.Dir(files.Cert)
		if err := pki.MakePrivateDir(folder, ""); err != nil {
			return err
		}
		if err := pki.ReplaceFile(filepath.Join(folder, pki.GossipKeyFile), []byte(gossip+"\n"), 0o600); err != nil {
			return err
		}
	}
	return pki.WriteIdentity(files, ca.Cert, cert, key)
}
