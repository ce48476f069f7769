package seal

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/secret"
)

// KeyManager seals and opens for one witness.
type KeyManager struct {
	node witness.Node
	pair *pair
	log  *slog.Logger

	seen looked // by the latest look at the secrets that found nothing to do; of Run alone

	mu   sync.Mutex
	keys map[uint64]*key // data keys that were opened
}

// looked is what decides whether there is a secret to seal anew.
type looked struct {
	config, key uint64 // versions
	wrapped     int    // data keys that this witness can open
}

const (
	proposeTime = 5 * time.Second
	lookAgain   = 5 * time.Second        // without a change of the state
	idlePause   = 100 * time.Millisecond // after a look that found nothing: few entries are about secrets
	resealBytes = 512 << 10              // of secrets, after which an entry is full
	waitForKey  = 10 * time.Second
)

// Open reads or makes the key pair of the witness in its data directory.
func Open(dir string, node witness.Node, log *slog.Logger) (*KeyManager, error) {
	p, err := loadPair(dir)
	if err != nil {
		return nil, err
	}
	return &KeyManager{node: node, pair: p, log: log, keys: map[uint64]*key{}}, nil
}

// Run publishes the witness's own key, sees to it that there is a data key, that
// every voting witness is given it, and that no secret stays in clear or under
// an old one. It returns when ctx ends.
func (k *KeyManager) Run(ctx context.Context) error {
	for {
		changed := k.node.Changed()
		cmd, err := k.next(k.node.State())
		if err == nil && cmd != nil {
			pctx, cancel := context.WithTimeout(ctx, proposeTime)
			_, err = k.node.Propose(pctx, cmd)
			cancel()
		}
		if err != nil && ctx.Err() == nil && entry.ErrorCode(err) != entry.CodeConflict && !errors.Is(err, entry.ErrNoQuorum) {
			k.log.Warn("cannot share or rotate the key that encrypts the stored secrets. This will be retried", "err", err)
		}
		if err == nil && cmd == nil {
			retry.Sleep(ctx, idlePause)
		}
		wait := lookAgain
		if err != nil { // perhaps the leader changes: the state tells nothing of that
			changed, wait = nil, time.Second
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-time.After(wait):
		}
	}
}

// next returns what is to be done now, or nil.
func (k *KeyManager) next(s *witness.State) (entry.Command, error) {
	own := s.WitnessPublicKey(k.node.Name())
	switch {
	case own == "":
		return membership.NodeKey{Node: k.node.Name(), PublicKey: k.pair.text()}, nil
	case own != k.pair.text():
		return nil, fmt.Errorf("witness %s cannot decrypt secrets. Its file secret.key does not match its published key. "+
			"Restore the file, or join the witness under a new name with an empty data directory", k.node.Name())
	}
	version := s.DataKeyVersion()
	if version == 0 {
		if !k.node.IsLeader() {
			return nil, nil
		}
		return k.newKey(s, "the first Raft leader")
	}
	if _, err := k.dataKey(s, version); err != nil {
		return nil, nil // another witness will give it to us
	}
	for _, sealed := range s.DataKeys() { // an older one is there as long as a secret needs it
		data, err := k.dataKey(s, sealed.Version)
		if err != nil {
			continue
		}
		for _, name := range k.node.View().Voters {
			public := s.WitnessPublicKey(name)
			if public == "" || s.WrappedKey(sealed.Version, name) != "" {
				continue
			}
			text, err := wrap(data, public)
			if err != nil {
				return nil, fmt.Errorf("cannot encrypt the data key for witness %s: %w", name, err)
			}
			return secret.AddWrappedKey{Version: sealed.Version, Node: name, PublicKey: public, Key: text}, nil
		}
	}
	if !k.node.IsLeader() {
		return nil, nil
	}
	if name, found := removedHolder(s); found {
		return k.newKey(s, "the Raft leader, because witness "+name+" was removed")
	}
	return k.resealed(s)
}

// removedHolder returns a removed witness that has the newest data key. With that key it could
// forge browser sessions, and read the secrets that are added later.
func removedHolder(s *witness.State) (name string, found bool) {
	keys := s.DataKeys()
	for _, wrapped := range keys[len(keys)-1].Wrapped {
		if s.WitnessRemovalIndex(wrapped.Node) != 0 {
			return wrapped.Node, true
		}
	}
	return "", false
}

// newKey makes the next data key, for the witnesses that vote now and have
// published their keys. Others are given it when they do.
func (k *KeyManager) newKey(s *witness.State, by string) (entry.Command, error) {
	var data key
	_, _ = rand.Read(data[:]) // never fails
	out := secret.DataKey{Version: s.DataKeyVersion() + 1, By: by}
	for _, name := range k.node.View().Voters {
		public := s.WitnessPublicKey(name)
		if public == "" || s.WitnessRemovalIndex(name) != 0 {
			continue
		}
		text, err := wrap(&data, public)
		if err != nil {
			return nil, fmt.Errorf("cannot encrypt the data key for witness %s: %w", name, err)
		}
		out.Wrapped = append(out.Wrapped, secret.WrappedKey{Node: name, Key: text})
	}
	if len(out.Wrapped) == 0 {
		return nil, nil
	}
	return out, nil
}

// resealed seals what is in clear, or under an older data key.
func (k *KeyManager) resealed(s *witness.State) (entry.Command, error) {
	version := s.DataKeyVersion()
	data, err := k.dataKey(s, version)
	if err != nil {
		return nil, err
	}
	now := looked{config: s.ConfigVersion, key: version}
	for _, sealed := range s.DataKeys() {
		if s.WrappedKey(sealed.Version, k.node.Name()) != "" {
			now.wrapped++
		}
	}
	if now == k.seen { // or every entry of the log would cost a look at every device
		return nil, nil
	}
	cmd, size := secret.Reseal{BaseVersion: s.ConfigVersion}, 0
	for place, settings := range s.Config.Settings() {
		if size > resealBytes {
			break // the next look finds the rest
		}
		for _, name := range secretsOf(settings) {
			value := settings[name]
			if entry.SealedVersion(value) == version {
				continue
			}
			plain, err := k.reveal(s, place, name, value)
			if err != nil {
				k.log.Error("cannot decrypt a stored secret. Apply the configuration with this secret again", "device", place, "setting", name, "err", err)
				continue // it stays as it is, and the others go on
			}
			text, err := sealValue(data, version, content{place, name, plain})
			if err != nil {
				return nil, err
			}
			size += len(text)
			cmd.Settings = append(cmd.Settings, secret.ResealedItem{Device: place, Setting: name, Value: text})
		}
	}
	if len(cmd.Settings) == 0 {
		k.seen = now
		return nil, nil
	}
	return cmd, nil
}

// dataKey returns a data key that was sealed to this witness.
func (k *KeyManager) dataKey(s *witness.State, version uint64) (*key, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if data := k.keys[version]; data != nil {
		return data, nil
	}
	text := s.WrappedKey(version, k.node.Name())
	if text == "" {
		return nil, fmt.Errorf("witness %s has not received the key that decrypts the secrets yet (data key %d). "+
			"Another witness sends the key within seconds of connecting", k.node.Name(), version)
	}
	data, err := k.pair.unwrap(text)
	if err != nil {
		return nil, err
	}
	k.keys[version] = data
	return data, nil
}
