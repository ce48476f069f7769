package secret

import (
	"slices"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// Keyring has the data keys that are in use. A data key encrypts the stored secrets, and is itself
// stored wrapped (encrypted) with the public key of each witness.
type Keyring struct {
	KeyUsers KeyUsers

	// The keys are ordered oldest first. The slice is replaced, and never modified in place.
	dataKeys []DataKey
}

// KeyUsers provides the public keys of the witnesses, and the sealed values that need a data key.
// Other packages implement it.
type KeyUsers interface {
	WitnessPublicKey(node string) string
	SealedValues() []string
}

// Tx is the transaction of a log entry that changes the data keys.
type Tx struct {
	*entry.Tx
	State *Keyring
}

// Commands has the handlers of the commands that change data keys. A [Reseal] changes the
// configuration, so it is applied together with the configuration commands.
var Commands = []entry.Handler[Tx]{
	entry.NewHandler(Tx.addDataKey),
	entry.NewHandler(Tx.addWrappedKey),
}

// Load replaces all keys with those of a snapshot or a restored backup.
func (s *Keyring) Load(keys []DataKey) { s.dataKeys = keys }

const maxDataKeys = 20

type (

	// DataKey is a data key, wrapped for each witness. It is also the command that adds the key.
	DataKey struct {
		Version uint64       `json:"version"` // Version is one above that of the previous key.
		Wrapped []WrappedKey `json:"boxes"`
		By      string       `json:"by,omitempty"`
	}
	// WrappedKey is a data key that is encrypted with the public key of one witness.
	WrappedKey struct {
		Node string `json:"node"`
		Key  string `json:"box"`
	}
	// AddWrappedKey is the command that shares an existing data key with one more witness.
	AddWrappedKey struct {
		Version   uint64 `json:"version"`
		Node      string `json:"node"`
		PublicKey string `json:"public"` // PublicKey is the key with which Key was encrypted.
		Key       string `json:"box"`
	}
	// Reseal is the command that replaces secrets in the configuration with the same secrets sealed
	// with another data key, or sealed instead of in plaintext. Nothing else changes.
	Reseal struct {
		// BaseVersion is the version of the configuration that was read.
		BaseVersion uint64         `json:"base"`
		Settings    []ResealedItem `json:"settings"`
	}
	// ResealedItem is one secret of a device or a provider.
	ResealedItem struct {
		Device  string `json:"device"`
		Setting string `json:"setting"`
		Value   string `json:"value"`
	}
)

// Requester returns the author of the command and a description of it.
func (c DataKey) Requester() (by string, what message.Message) {
	return c.By, message.New("command.data-key", "key", c.Version)
}
func (DataKey) CommandName() string       { return "data-key" }
func (AddWrappedKey) CommandName() string { return "seal-key" }
func (Reseal) CommandName() string        { return "reseal" }

// DataKeys returns the data keys that are in use, oldest first. The slice must
// not be changed.
func (s *Keyring) DataKeys() []DataKey { return s.dataKeys }

// WrappedKey returns the data key of a version as it is wrapped for a witness, or "" if the witness
// does not have it.
func (s *Keyring) WrappedKey(version uint64, node string) string {
	for i := range s.dataKeys {
		if s.dataKeys[i].Version != version {
			continue
		}
		for _, wrapped := range s.dataKeys[i].Wrapped {
			if wrapped.Node == node {
				return wrapped.Key
			}
		}
	}
	return ""
}

// DataKeyVersion returns the version of the newest data key, or 0 if there is none.
func (s *Keyring) DataKeyVersion() uint64 {
	if n := len(s.dataKeys); n > 0 {
		return s.dataKeys[n-1].Version
	}
	return 0
}

// addDataKey appends a new data key. It rejects a version that is not the next one, a key beyond
// maxDataKeys, and a key that is not wrapped exactly once for each of one or more known witnesses.
func (tx Tx) addDataKey(c DataKey) {
	if c.Version != tx.State.DataKeyVersion()+1 {
		tx.Err = entry.Errorf(entry.CodeConflict,
			"the key was not rotated, probably because another rotation finished first. This rotation would create "+
				"key version %d, but the key is already at version %d. Check `witnessctl secrets status` before "+
				"you try again",
			c.Version, tx.State.DataKeyVersion())
		return
	}
	if len(tx.State.dataKeys) >= maxDataKeys {
		tx.Err = entry.Errorf(entry.CodeExhausted,
			"cannot rotate the key, because %d old keys are still in use, which is the maximum. Apply the "+
				"configuration again with all its secrets, to encrypt them with the current key. Then check "+
				"`witnessctl secrets status`", maxDataKeys)
		return
	}
	seen := map[string]bool{}
	for _, wrapped := range c.Wrapped {
		hasPublicKey := tx.State.KeyUsers.WitnessPublicKey(wrapped.Node) != ""
		if !hasPublicKey || !isValidKeyText(wrapped.Key) || seen[wrapped.Node] {
			tx.Err = entry.Errorf(entry.CodeInvalid,
				"the new key cannot be shared with witness %s. Its public key may not be registered. "+
					"Check `witnessctl secrets status`",
				wrapped.Node)
			return
		}
		seen[wrapped.Node] = true
	}
	if len(c.Wrapped) == 0 {
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"the new key was shared with no witness. This is an internal error. Report it as a bug")
		return
	}
	tx.State.dataKeys = append(slices.Clone(tx.State.dataKeys), c)
	tx.ID = c.Version
	tx.Emit(entry.Event{
		Kind: "data-key", Severity: entry.SeverityWarn,
		Message: message.New("config.data-key", "key", c.Version, "witnesses", len(c.Wrapped), "by", c.By),
	})
}

// isValidKeyText reports whether the text of a wrapped key is neither empty nor too long.
func isValidKeyText(text string) bool { return text != "" && len(text) <= entry.MaxKeyText }

// addWrappedKey shares an existing data key with one more witness. The key must have been wrapped
// with the public key that the witness has published. A witness that already has the key keeps it.
func (tx Tx) addWrappedKey(c AddWrappedKey) {
	for i := range tx.State.dataKeys {
		k := tx.State.dataKeys[i]
		if k.Version != c.Version {
			continue
		}
		usesPublishedKey := tx.State.KeyUsers.WitnessPublicKey(c.Node) == c.PublicKey && c.PublicKey != ""
		if !usesPublishedKey || !isValidKeyText(c.Key) {
			tx.Err = entry.Errorf(entry.CodeConflict, "cannot share the encryption key for secrets with witness "+
				"%s. Key version %d was sent in an invalid form, or was not encrypted with that witness's current "+
				"public key. Check `witnessctl secrets status`", c.Node, c.Version)
			return
		}
		if tx.State.WrappedKey(c.Version, c.Node) != "" {
			return // Another witness has already shared the key.
		}
		k.Wrapped = append(slices.Clone(k.Wrapped), WrappedKey{c.Node, c.Key})
		tx.State.dataKeys = slices.Clone(tx.State.dataKeys)
		tx.State.dataKeys[i] = k
		tx.Emit(entry.Event{
			Kind:    "seal-key",
			Message: message.New("config.data-key-shared", "witness", c.Node, "key", c.Version),
		})
		return
	}
	tx.Err = entry.Errorf(entry.CodeConflict, "version %d of the encryption key for secrets does not exist, "+
		"so it was not sent to witness %s",
		c.Version, c.Node)
}

// DropUnusedDataKeys removes the data keys with which no secret is sealed. It always keeps the
// newest key.
func (tx Tx) DropUnusedDataKeys() {
	if len(tx.State.dataKeys) < 2 {
		return
	}
	used := map[uint64]bool{tx.State.DataKeyVersion(): true}
	for _, text := range tx.State.KeyUsers.SealedValues() {
		used[entry.SealedVersion(text)] = true
	}
	tx.State.dataKeys = slices.DeleteFunc(slices.Clone(tx.State.dataKeys), func(k DataKey) bool {
		return !used[k.Version]
	})
}
