package membership

import (
	"cmp"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/message"
)

// Roster is what the state keeps about the witnesses themselves. Who votes is not in here: Raft keeps that.
type Roster struct {
	*entry.Log
	Access Authorizer

	UnreachableWitnesses []UnreachableWitness // replaced, never changed
	QuorumRestoredAt     entry.Time           // end of the last Gap
	RiskyChange          *RiskyChange         // replaced, never changed

	nodeKeys     kv.Map[string, string]       // witness → its public key
	former       []FormerAddress              // that witnesses have left
	removed      kv.Map[string, uint64]       // witnesses that were taken out → index of the entry
	authority    *CA                          // replaced, never changed
	invites      kv.Map[string, *Invitation]  // by hash
	certificates kv.Map[string, *Certificate] // by serial number
}

// Tx is an entry about the witnesses.
type Tx struct {
	*entry.Tx
	State *Roster
}

// Commands are those about the witnesses.
var Commands = []entry.Handler[Tx]{
	entry.NewHandler(Tx.nodeKey),
	entry.NewHandler(Tx.member),
	entry.NewHandler(Tx.attendance),
	entry.NewHandler(Tx.authority),
	entry.NewHandler(Tx.invite),
	entry.NewHandler(Tx.enrol),
	entry.NewHandler(Tx.enrolled),
	entry.NewHandler(Tx.certificate),
	entry.NewHandler(Tx.machineSettings),
	entry.NewHandler(Tx.machineVersion),
}

// View is what the witnesses themselves are judged from.
type View struct {
	State *Roster
	host.Presence
}

// Restore forgets the witnesses that are lost; if that is nil, all of them, and the one with this name and key begins anew.
func (tx Tx) Restore(lost []string, node, public string) {
	tx.State.UnreachableWitnesses = nil
	for _, name := range lost {
		tx.retire(name)
		tx.leaveAddress(name, tx.State.MovedPeerAddress(name), "")
	}
	if lost != nil {
		return
	}
	tx.State.invites = kv.Map[string, *Invitation]{}
	tx.State.nodeKeys = kv.Map[string, string]{}.Set(node, public)
	tx.State.former = nil // the names may be those of other machines now
	// Who was removed stays out: the same authority signed their certificates.
	tx.State.removed = tx.State.removed.Delete(node)
}

// Save returns what a snapshot keeps beside the public fields.
func (s *Roster) Save() (keys []NodeKey, _ []FormerAddress, removed []RemovedWitness, _ *CA, _ []*Invitation, _ []*Certificate) {
	for name, public := range s.nodeKeys.All() {
		keys = append(keys, NodeKey{name, public})
	}
	for name, index := range s.removed.All() {
		removed = append(removed, RemovedWitness{name, index})
	}
	return keys, s.former, removed, s.authority, textutil.CollectValues(s.invites.All()), s.Certificates()
}

// Load takes back what Save returned.
func (s *Roster) Load(keys []NodeKey, former []FormerAddress, removed []RemovedWitness, authority *CA, invites []*Invitation, certificates []*Certificate) error {
	s.former, s.authority = former, authority
	for _, k := range keys {
		s.nodeKeys = s.nodeKeys.Set(k.Node, k.PublicKey)
	}
	for _, r := range removed {
		s.removed = s.removed.Set(r.Name, r.Index)
	}
	return cmp.Or(
		entry.LoadMap(&s.invites, "invitation", invites, func(i *Invitation) string { return i.Hash }),
		entry.LoadMap(&s.certificates, "certificate", certificates, func(c *Certificate) string { return c.Serial }),
	)
}

// NodeKey publishes the public key of a witness, to which data keys are sealed. A name keeps its key: a witness that lost its
// disk comes back under another name.
type NodeKey struct {
	Node      string `json:"node"`
	PublicKey string `json:"public"`
}

func (NodeKey) CommandName() string { return "node-key" }

const maxNodeKeys = 200

// WitnessPublicKey returns the public key of a witness, or "".
func (s *Roster) WitnessPublicKey(node string) string { k, _ := s.nodeKeys.Get(node); return k }

func (tx Tx) nodeKey(c NodeKey) {
	known := tx.State.WitnessPublicKey(c.Node)
	switch {
	case tx.State.nodeKeys.Len() >= maxNodeKeys:
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"cannot store the public key of a witness, because the limit of %d keys is reached", maxNodeKeys)
	case c.Node == "" || c.PublicKey == "" || len(c.Node)+len(c.PublicKey) > entry.MaxKeyText:
		tx.Err = entry.Errorf(entry.CodeInvalid, "cannot store the public key of a witness, because the key or the witness name is invalid")
	case tx.State.WitnessRemovalIndex(c.Node) != 0:
		tx.Err = entry.Errorf(entry.CodeConflict, "witness %s was removed from the witness cluster", c.Node)
	case known == c.PublicKey:
	case known != "":
		tx.Err = entry.Errorf(entry.CodeConflict, "witness %s has already published a different key for encrypting secrets. "+
			"The key is stored on its disk. If that disk was lost, join the witness under a new name", c.Node)
	default:
		tx.State.nodeKeys = tx.State.nodeKeys.Set(c.Node, c.PublicKey)
		tx.Emit(entry.Event{Kind: "node-key", Message: message.New("witness.key-published", "witness", c.Node)})
	}
}

// Authorizer checks the author of an invitation again. Package access implements it.
type Authorizer interface {
	Reauthorize(principal string, c entry.Credential, needs ...entry.RequiredPermission) *entry.Error
}
