package membership

import (
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/message"
)

// Roster is the replicated state about the witnesses themselves. It does not record which witnesses
// vote, because Raft stores that. Older states share its slices and pointers, so their targets must
// be replaced and never modified.
type Roster struct {
	*entry.Log
	Access Authorizer

	UnreachableWitnesses []UnreachableWitness
	QuorumRestoredAt     entry.Time   // QuorumRestoredAt is the end of the last period without a quorum.
	RiskyChange          *RiskyChange // RiskyChange is the appliance settings change on trial, or nil.

	nodeKeys        kv.Map[string, string] // nodeKeys maps the name of a witness to its public key.
	formerAddresses []FormerAddress        // formerAddresses lists the addresses that witnesses have left.
	// removed maps the name of a removed witness to the Raft index of its removal.
	removed      kv.Map[string, uint64]
	authority    *CA                          // authority is the built-in CA, or nil.
	invites      kv.Map[string, *Invitation]  // invites is indexed by the hash of the secret.
	certificates kv.Map[string, *Certificate] // certificates is indexed by serial number.
}

// Tx is the context in which one log entry is applied to the Roster.
type Tx struct {
	*entry.Tx
	State *Roster
}

// Commands lists the handlers of this package's Raft log commands.
var Commands = []entry.Handler[Tx]{
	entry.NewHandler(Tx.applyNodeKey),
	entry.NewHandler(Tx.applyRecordChange),
	entry.NewHandler(Tx.applyReachabilityChange),
	entry.NewHandler(Tx.applyCA),
	entry.NewHandler(Tx.applyInvite),
	entry.NewHandler(Tx.applyEnroll),
	entry.NewHandler(Tx.applyCompleteEnrollment),
	entry.NewHandler(Tx.applyCertificate),
	entry.NewHandler(Tx.applySettingsChange),
	entry.NewHandler(Tx.applyApplianceUpdate),
}

// View combines the Roster with one witness's current knowledge of which witnesses are available.
type View struct {
	State *Roster
	host.Presence
}

// Restore adjusts the Roster when the witness cluster is restored. If a surviving witness continues
// without the others, lost names those others, and Restore retires their names and addresses.
//
// If lost is nil, a new witness cluster starts instead, whose only witness has the name node and
// the public key public. All invitations, other keys and former addresses are then discarded.
func (tx Tx) Restore(lost []string, node, public string) {
	tx.State.UnreachableWitnesses = nil
	for _, name := range lost {
		tx.retireName(name)
		tx.recordAddressChange(name, tx.State.MovedPeerAddress(name), "")
	}
	if lost != nil {
		return
	}
	tx.State.invites = kv.Map[string, *Invitation]{}
	tx.State.nodeKeys = kv.Map[string, string]{}.Set(node, public)
	tx.State.formerAddresses = nil // The names may now belong to other machines.
	// All other removed witnesses stay removed, because the restored CA signed their certificates.
	tx.State.removed = tx.State.removed.Delete(node)
}

// Save returns the unexported state for a snapshot. The caller stores the exported fields itself.
func (s *Roster) Save() (
	keys []NodeKey, _ []FormerAddress, removed []RemovedWitness, _ *CA, _ []*Invitation, _ []*Certificate,
) {
	for name, public := range s.nodeKeys.All() {
		keys = append(keys, NodeKey{name, public})
	}
	for name, index := range s.removed.All() {
		removed = append(removed, RemovedWitness{name, index})
	}
	return keys, s.formerAddresses, removed, s.authority, textutil.CollectValues(s.invites.All()), s.Certificates()
}

// Load restores the state that Save returned. It returns an error if an invitation or a certificate
// is nil.
func (s *Roster) Load(
	keys []NodeKey,
	former []FormerAddress,
	removed []RemovedWitness,
	authority *CA,
	invites []*Invitation,
	certificates []*Certificate,
) error {
	s.formerAddresses = former
	s.authority = authority
	for _, k := range keys {
		s.nodeKeys = s.nodeKeys.Set(k.Node, k.PublicKey)
	}
	for _, r := range removed {
		s.removed = s.removed.Set(r.Name, r.Index)
	}
	invitesErr := entry.LoadMap(&s.invites, "invitation", invites, func(i *Invitation) string { return i.Hash })
	certificatesErr := entry.LoadMap(&s.certificates, "certificate", certificates, func(c *Certificate) string {
		return c.Serial
	})
	if invitesErr != nil {
		return invitesErr
	}
	return certificatesErr
}

// NodeKey is the command that publishes the public key of a witness. The data keys, which encrypt
// secrets, are encrypted with this key for that witness. The key of a name never changes, so a
// witness that has lost its disk must join again under another name.
type NodeKey struct {
	Node      string `json:"node"`
	PublicKey string `json:"public"`
}

// CommandName returns the name of the command in the Raft log.
func (NodeKey) CommandName() string { return "node-key" }

const maxNodeKeys = 200

// WitnessPublicKey returns the public key of a witness, or "".
func (s *Roster) WitnessPublicKey(node string) string { k, _ := s.nodeKeys.Get(node); return k }

// applyNodeKey stores the public key of a witness. It rejects a removed witness, and a key that
// differs from the stored one. Publishing the same key again changes nothing.
func (tx Tx) applyNodeKey(c NodeKey) {
	known := tx.State.WitnessPublicKey(c.Node)
	switch {
	case tx.State.nodeKeys.Len() >= maxNodeKeys:
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"cannot store the public key of a witness. The limit of %d stored keys has been reached", maxNodeKeys)
	case c.Node == "" || c.PublicKey == "" || len(c.Node)+len(c.PublicKey) > entry.MaxKeyText:
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"internal error: a witness sent an invalid record of its public key. Please report this bug")
	case tx.State.WitnessRemovalIndex(c.Node) != 0:
		tx.Err = entry.Errorf(entry.CodeConflict, "witness %s was removed from the witness cluster", c.Node)
	case known == c.PublicKey:
	case known != "":
		tx.Err = entry.Errorf(entry.CodeConflict,
			"the public key of witness %s has changed, and the new key was refused. The witness has probably lost "+
				"its data directory. If so, add the witness again under a new name",
			c.Node)
	default:
		tx.State.nodeKeys = tx.State.nodeKeys.Set(c.Node, c.PublicKey)
		tx.Emit(entry.Event{Kind: "node-key", Message: message.New("witness.key-published", "witness", c.Node)})
	}
}

// Authorizer checks the author of an invitation again. Package access implements it.
type Authorizer interface {
	Reauthorize(principal string, c entry.Credential, needs ...entry.RequiredPermission) *entry.Error
}
