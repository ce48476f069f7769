package enroll

import (
	"bytes"
	"context"
	"encoding/base64"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/internal/tick"
)

// GossipKeyring is the set of keys with which a witness encrypts and decrypts gossip.
type GossipKeyring interface {
	// AddGossipKey accepts messages that are encrypted with the key.
	AddGossipKey(key []byte) error
	// UseGossipKey encrypts with the key, and drops all other keys if exclusive is set.
	UseGossipKey(key []byte, exclusive bool) error
}

// gossipStepInterval is the unit of the time that the other witnesses get for each step of a key
// change. It is also the interval between checks for a new key.
const gossipStepInterval = time.Second

// gossipRetryInterval is the pause after a failed key change.
const gossipRetryInterval = 10 * time.Second

// RotateGossipKey keeps removed witnesses out of gossip, and runs until ctx is done. Once a witness
// has been removed, derive computes the gossip key from the newest data key, which encrypts the
// secrets in the state and which only the current witnesses have. A failed change is logged and
// retried. The result is always nil.
func (k *CertManager) RotateGossipKey(
	ctx context.Context, keyring GossipKeyring, derive func(purpose string) ([]byte, error),
) error {
	var current []byte
	for tick.Sleep(ctx, gossipStepInterval) {
		if len(k.Node.State().RemovedWitnessNames()) == 0 {
			continue
		}
		next, err := derive(labelGossipKey)
		if err != nil || bytes.Equal(next, current) {
			continue // The key is unchanged, or this witness has not received the data key yet.
		}
		if err := k.changeGossipKey(ctx, keyring, next); err != nil {
			k.Log.Warn("cannot replace the key that encrypts the gossip traffic between witnesses. "+
				"A removed witness may still be able to read and send that traffic",
				"err", err)
			retry.Sleep(ctx, gossipRetryInterval)
			continue
		}
		current = next
	}
	return nil
}

// changeGossipKey switches to a new key in three steps: it accepts the key, encrypts with it, and
// drops the old keys. The pauses in between let the other witnesses catch up, so that gossip is not
// interrupted. Finally, it saves the key to the gossip key file.
func (k *CertManager) changeGossipKey(ctx context.Context, keyring GossipKeyring, key []byte) error {
	if err := keyring.AddGossipKey(key); err != nil {
		return err
	}
	for _, exclusive := range []bool{false, true} {
		if !retry.Sleep(ctx, 2*gossipStepInterval) {
			return nil
		}
		if err := keyring.UseGossipKey(key, exclusive); err != nil {
			return err
		}
	}
	content := base64.StdEncoding.EncodeToString(key) + "\n"
	return pki.ReplaceFile(k.identityPath(pki.GossipKeyFile), []byte(content), 0o600)
}
