package enroll

import (
	"bytes"
	"context"
	"encoding/base64"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/internal/retry"
)

// GossipKeyring is the set of keys with which a witness encrypts and decrypts gossip.
type GossipKeyring interface {
	// AddGossipKey accepts messages that are encrypted with the key.
	AddGossipKey(key []byte) error
	// UseGossipKey encrypts with the key, and drops all other keys if exclusive is set.
	UseGossipKey(key []byte, exclusive bool) error
}

// gossipStep is the time that the other witnesses get for each step of a key change.
const gossipStep = time.Second

// RotateGossipKey locks removed witnesses out of gossip until ctx ends. Once a witness has been
// removed, the gossip key is derived from the newest data key, which only members have.
func (k *CertManager) RotateGossipKey(ctx context.Context, keyring GossipKeyring, derive func(purpose string) ([]byte, error)) error {
	var current []byte
	for retry.Sleep(ctx, gossipStep) {
		if len(k.Node.State().RemovedWitnessNames()) == 0 {
			continue
		}
		next, err := derive(placeGossip)
		if err != nil || bytes.Equal(next, current) {
			continue // Another witness has yet to give this one the data key.
		}
		if err := k.changeGossipKey(ctx, keyring, next); err != nil {
			k.Log.Warn("cannot replace the gossip encryption key, so a removed witness may still use the gossip port", "err", err)
		}
		current = next
	}
	return nil
}

func (k *CertManager) changeGossipKey(ctx context.Context, keyring GossipKeyring, key []byte) error {
	if err := keyring.AddGossipKey(key); err != nil {
		return err
	}
	for _, exclusive := range []bool{false, true} {
		if !retry.Sleep(ctx, 2*gossipStep) {
			return nil
		}
		if err := keyring.UseGossipKey(key, exclusive); err != nil {
			return err
		}
	}
	return pki.ReplaceFile(k.file(pki.GossipKeyFile), []byte(base64.StdEncoding.EncodeToString(key)+"\n"), 0o600)
}
