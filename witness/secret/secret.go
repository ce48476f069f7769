package secret

import (
	"slices"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// Keyring has the data keys that are in use, each sealed to every witness.
type Keyring struct {
	KeyUsers KeyUsers

	dataKeys []DataKey // oldest first; replaced, never changed
}

// KeyUsers says who can open a data key, and what needs one. Other rooms answer.
type KeyUsers interface {
	WitnessPublicKey(node string) string
	SealedValues() []string
}

// Tx is an entry that changes data keys.
type Tx struct {
	*entry.Tx
	State *Keyring
}

// Commands are those about data keys. A [Reseal] changes the configuration, and is applied with that.
var Commands = []entry.Handler[Tx]{
	entry.NewHandler(Tx.dataKey),
	entry.NewHandler(Tx.sealKey),
}

// Load replaces all keys: by those of a snapshot, or of a restore.
func (s *Keyring) Load(keys []DataKey) { s.dataKeys = keys }

const maxDataKeys = 20

type (

	// DataKey is a new data key, sealed to each witness.
	DataKey struct {
		Version uint64       `json:"version"` // one above the last
		Wrapped []WrappedKey `json:"boxes"`
		By      string       `json:"by,omitempty"`
	}
	// WrappedKey is a data key sealed to one witness.
	WrappedKey struct {
		Node string `json:"node"`
		Key  string `json:"box"`
	}
	// AddWrappedKey seals a data key to one more witness.
	AddWrappedKey struct {
		Version   uint64 `json:"version"`
		Node      string `json:"node"`
		PublicKey string `json:"public"` // that it was sealed to
		Key       string `json:"box"`
	}
	// Reseal replaces secrets in the configuration by the same ones under
	// another data key, or sealed instead of in clear. Nothing else changes.
	Reseal struct {
		BaseVersion uint64         `json:"base"` // version of the configuration
		Settings    []ResealedItem `json:"settings"`
	}
	// ResealedItem is one secret of a device or a provider.
	ResealedItem struct {
		Device  string `json:"device"`
		Setting string `json:"setting"`
		Value   string `json:"value"`
	}
)

func (c DataKey) Requester() (by string, what message.Message) {
	return c.By, message.New("command.data-key", "key", c.Version)
}
func (DataKey) CommandName() string       { return "data-key" }
func (AddWrappedKey) CommandName() string { return "seal-key" }
func (Reseal) CommandName() string        { return "reseal" }

// DataKeys returns the data keys that are in use, oldest first. The slice must
// not be changed.
func (s *Keyring) DataKeys() []DataKey { return s.dataKeys }

// WrappedKey returns the data key of a version as it is sealed to a witness, or "".
func (s *Keyring) WrappedKey(version uint64, node string) string {
	for i := range s.dataKeys {
		if s.dataKeys[i].Version != version {
			continue
		}
		for _, b := range s.dataKeys[i].Wrapped {
			if b.Node == node {
				return b.Key
			}
		}
	}
	return ""
}

// DataKeyVersion returns the version of the newest data key; 0 = there is none.
func (s *Keyring) DataKeyVersion() uint64 {
	if n := len(s.dataKeys); n > 0 {
		return s.dataKeys[n-1].Version
	}
	return 0
}

func (tx Tx) dataKey(c DataKey) {
	if c.Version != tx.State.DataKeyVersion()+1 {
		tx.Err = entry.Errorf(entry.CodeConflict, "another witness has just created a new key for encrypting secrets (data key %d)", tx.State.DataKeyVersion())
		return
	}
	if len(tx.State.dataKeys) >= maxDataKeys {
		tx.Err = entry.Errorf(entry.CodeExhausted, "cannot create a new key for encrypting secrets, because %d old keys are still in use. "+
			"Check `witnessctl secrets status`. "+
			"To release the old keys, apply the configuration again with all its secrets", maxDataKeys)
		return
	}
	seen := map[string]bool{}
	for _, b := range c.Wrapped {
		if tx.State.KeyUsers.WitnessPublicKey(b.Node) == "" || b.Key == "" || len(b.Key) > entry.MaxKeyText || seen[b.Node] {
			tx.Err = entry.Errorf(entry.CodeInvalid, "the new key for encrypting secrets is invalid. "+
				"It must be shared at most once with each witness, and only with witnesses that have published a public key")
			return
		}
		seen[b.Node] = true
	}
	if len(c.Wrapped) == 0 {
		tx.Err = entry.Errorf(entry.CodeInvalid, "the new key for encrypting secrets must be shared with at least one witness")
		return
	}
	tx.State.dataKeys = append(slices.Clone(tx.State.dataKeys), c)
	tx.ID = c.Version
	tx.Emit(entry.Event{
		Kind: "data-key", Severity: entry.SeverityWarn,
		Message: message.New("config.data-key", "key", c.Version, "witnesses", len(c.Wrapped), "by", c.By),
	})
}

func (tx Tx) sealKey(c AddWrappedKey) {
	for i := range tx.State.dataKeys {
		k := tx.State.dataKeys[i]
		if k.Version != c.Version {
			continue
		}
		if tx.State.KeyUsers.WitnessPublicKey(c.Node) != c.PublicKey || c.PublicKey == "" || c.Key == "" || len(c.Key) > entry.MaxKeyText {
			tx.Err = entry.Errorf(entry.CodeConflict, "cannot share the key for encrypting secrets with witness %s. "+
				"Data key %d was not correctly encrypted with the public key of that witness", c.Node, c.Version)
			return
		}
		if tx.State.WrappedKey(c.Version, c.Node) != "" {
			return // somebody else was faster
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
	tx.Err = entry.Errorf(entry.CodeConflict, "cannot share the key for encrypting secrets. "+
		"Data key %d, which was meant for witness %s, does not exist", c.Version, c.Node)
}

// DropUnusedDataKeys forgets the old data keys that no secret is sealed with.
func (tx Tx) DropUnusedDataKeys() {
	if len(tx.State.dataKeys) < 2 {
		return
	}
	used := map[uint64]bool{tx.State.DataKeyVersion(): true}
	for _, text := range tx.State.KeyUsers.SealedValues() {
		used[entry.SealedVersion(text)] = true
	}
	tx.State.dataKeys = slices.DeleteFunc(slices.Clone(tx.State.dataKeys), func(k DataKey) bool { return !used[k.Version] })
}
