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

// KeyManager seals (encrypts) and decrypts secrets for one witness. Secrets are sealed with a data
// key, which the state holds wrapped (encrypted) with the public key of each witness.
type KeyManager struct {
	node    witness.Node
	keyPair *keyPair
	log     *slog.Logger

	// lastScan is the input of the last scan that found nothing to reseal. Only Run uses it.
	lastScan scanInputs

	mu   sync.Mutex
	keys map[uint64]*key // The data keys that have been unwrapped, by version.
}

// scanInputs has everything that determines whether a secret needs to be resealed.
type scanInputs struct {
	configVersion, keyVersion uint64
	readableKeys              int // The number of data keys that are wrapped for this witness.
}

const (
	proposeTimeout = 5 * time.Second
	// pollInterval is the time between two checks while the state does not change.
	pollInterval = 5 * time.Second
	// idlePause follows a check that found nothing to do, because few log entries concern secrets.
	idlePause      = 100 * time.Millisecond
	maxResealBytes = 512 << 10 // maxResealBytes is the size of the secrets after which a log entry is full.
	keyWaitTimeout = 10 * time.Second
)

// Open returns the key manager of a witness. It loads the key pair from the data directory, or
// creates it there.
func Open(dir string, node witness.Node, log *slog.Logger) (*KeyManager, error) {
	p, err := loadKeyPair(dir)
	if err != nil {
		return nil, err
	}
	return &KeyManager{node: node, keyPair: p, log: log, keys: map[uint64]*key{}}, nil
}

// Run proposes the commands that maintain the keys, until ctx is done. It publishes this witness's
// public key, and ensures that a data key exists, that every voting witness has it, and that no
// secret stays in plaintext or under an old key. Errors are retried, so Run always returns nil.
func (k *KeyManager) Run(ctx context.Context) error {
	for {
		changed := k.node.Changed()
		cmd, err := k.nextCommand(k.node.State())
		if err == nil && cmd != nil {
			proposeCtx, cancel := context.WithTimeout(ctx, proposeTimeout)
			_, err = k.node.Propose(proposeCtx, cmd)
			cancel()
		}
		if err != nil && ctx.Err() == nil && !isExpectedError(err) {
			k.log.Warn("cannot update the encryption of stored secrets. This witness will try again", "err", err)
		}
		if err == nil && cmd == nil {
			retry.Sleep(ctx, idlePause)
		}
		wait := pollInterval
		// The leader may be changing, which the state does not show, so retry after a fixed time.
		if err != nil {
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

// isExpectedError reports whether a proposal failed for a reason that needs no warning: it
// conflicts with another change, or there is no quorum.
func isExpectedError(err error) bool {
	return entry.ErrorCode(err) == entry.CodeConflict || errors.Is(err, entry.ErrNoQuorum)
}

// nextCommand returns the next command to propose, or nil if there is nothing to do. Any witness
// publishes its public key and shares data keys. Only the leader creates the first data key,
// replaces a key that a removed witness knows, and reseals secrets.
func (k *KeyManager) nextCommand(s *witness.State) (entry.Command, error) {
	published := s.WitnessPublicKey(k.node.Name())
	switch {
	case published == "":
		return membership.NodeKey{Node: k.node.Name(), PublicKey: k.keyPair.encodedPublicKey()}, nil
	case published != k.keyPair.encodedPublicKey():
		return nil, fmt.Errorf("witness %s cannot decrypt secrets. The file secret.key in its data directory does "+
			"not contain the witness's original key. Restore the file. If you cannot, empty the data directory and "+
			"add the witness again under a new name",
			k.node.Name())
	}
	version := s.DataKeyVersion()
	if version == 0 {
		if !k.node.IsLeader() {
			return nil, nil
		}
		return k.newDataKeyCommand(s, "the Raft leader")
	}
	if _, err := k.dataKey(s, version); err != nil {
		return nil, nil // Another witness will share the key with this one.
	}
	// An older key stays in the state as long as a secret needs it, so it is shared too.
	for _, sealed := range s.DataKeys() {
		dataKey, err := k.dataKey(s, sealed.Version)
		if err != nil {
			continue
		}
		for _, name := range k.node.View().Voters {
			public := s.WitnessPublicKey(name)
			if public == "" || s.WrappedKey(sealed.Version, name) != "" {
				continue
			}
			text, err := wrapDataKey(dataKey, public)
			if err != nil {
				return nil, fmt.Errorf("cannot send witness %s the encryption key for secrets. Cause: %w", name, err)
			}
			return secret.AddWrappedKey{Version: sealed.Version, Node: name, PublicKey: public, Key: text}, nil
		}
	}
	if !k.node.IsLeader() {
		return nil, nil
	}
	if name, found := findRemovedKeyHolder(s); found {
		return k.newDataKeyCommand(s, "the Raft leader (replacing a key known to removed witness "+name+")")
	}
	return k.resealCommand(s)
}

// findRemovedKeyHolder returns a removed witness that has the newest data key. With that key it
// could forge browser sessions, and read the secrets that are added later.
func findRemovedKeyHolder(s *witness.State) (name string, found bool) {
	keys := s.DataKeys()
	for _, wrapped := range keys[len(keys)-1].Wrapped {
		if s.WitnessRemovalIndex(wrapped.Node) != 0 {
			return wrapped.Node, true
		}
	}
	return "", false
}

// newDataKeyCommand generates the next data key, and wraps it for the voting witnesses that have
// published their public keys and have not been removed. Other witnesses receive it later. It
// returns nil if there is no such witness.
func (k *KeyManager) newDataKeyCommand(s *witness.State, by string) (entry.Command, error) {
	var dataKey key
	_, _ = rand.Read(dataKey[:]) // Read never fails.
	out := secret.DataKey{Version: s.DataKeyVersion() + 1, By: by}
	for _, name := range k.node.View().Voters {
		public := s.WitnessPublicKey(name)
		if public == "" || s.WitnessRemovalIndex(name) != 0 {
			continue
		}
		text, err := wrapDataKey(&dataKey, public)
		if err != nil {
			return nil, fmt.Errorf("cannot send witness %s the encryption key for secrets. Cause: %w", name, err)
		}
		out.Wrapped = append(out.Wrapped, secret.WrappedKey{Node: name, Key: text})
	}
	if len(out.Wrapped) == 0 {
		return nil, nil
	}
	return out, nil
}

// resealCommand returns a command that seals with the newest data key the secrets that are in
// plaintext or under an older key. It returns nil if there are none. A secret that cannot be
// decrypted is logged and skipped.
func (k *KeyManager) resealCommand(s *witness.State) (entry.Command, error) {
	version := s.DataKeyVersion()
	dataKey, err := k.dataKey(s, version)
	if err != nil {
		return nil, err
	}
	inputs := scanInputs{configVersion: s.ConfigVersion, keyVersion: version}
	for _, sealed := range s.DataKeys() {
		if s.WrappedKey(sealed.Version, k.node.Name()) != "" {
			inputs.readableKeys++
		}
	}
	if inputs == k.lastScan { // Without this shortcut, every log entry would cause a scan of every device.
		return nil, nil
	}
	cmd, size := secret.Reseal{BaseVersion: s.ConfigVersion}, 0
	for scope, settings := range s.Config.Settings() {
		if size > maxResealBytes {
			break // The next scan finds the rest.
		}
		for _, name := range secretSettingNames(settings) {
			value := settings[name]
			if entry.SealedVersion(value) == version {
				continue
			}
			plain, err := k.decryptSetting(s, scope, name, value)
			if err != nil {
				k.log.Error("cannot decrypt a stored secret, so the key rotation skips it. "+
					"Apply the configuration again with that secret",
					"device", scope, "setting", name, "err", err)
				continue // This secret stays as it is, and does not block the others.
			}
			text, err := sealValue(dataKey, version, sealedContent{scope, name, plain})
			if err != nil {
				return nil, err
			}
			size += len(text)
			cmd.Settings = append(cmd.Settings, secret.ResealedItem{Device: scope, Setting: name, Value: text})
		}
	}
	if len(cmd.Settings) == 0 {
		k.lastScan = inputs
		return nil, nil
	}
	return cmd, nil
}

// dataKey unwraps and caches the data key of a version. It returns an error if the key has not been
// shared with this witness yet, or cannot be unwrapped.
func (k *KeyManager) dataKey(s *witness.State, version uint64) (*key, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if dataKey := k.keys[version]; dataKey != nil {
		return dataKey, nil
	}
	text := s.WrappedKey(version, k.node.Name())
	if text == "" {
		return nil, fmt.Errorf("witness %s has not yet received the key that encrypts secrets (version %d). The key "+
			"arrives within seconds once another witness is reachable", k.node.Name(), version)
	}
	dataKey, err := k.keyPair.unwrapDataKey(text)
	if err != nil {
		return nil, err
	}
	k.keys[version] = dataKey
	return dataKey, nil
}
