package membership

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// RecordChange is the command that records a membership change, with its author and reason. Raft
// stores the membership itself. The state keeps what must outlive the membership, which is the
// names of removed witnesses.
//
// A removal is recorded before Raft performs it. A crash in between therefore leaves a name that
// cannot return, and a removal that can be repeated.
type RecordChange struct {
	// Op is OpAdd, OpRemove, OpPromote, OpDemote, OpUpdate or OpTransferLeadership.
	Op   string `json:"op"`
	Name string `json:"name"`
	Peer string `json:"peer,omitempty"`
	// FormerPeer is the previous peer address, for OpUpdate and OpRemove.
	FormerPeer string `json:"from,omitempty"`
	By         string `json:"by,omitempty"`
	Reason     string `json:"reason,omitempty"`
	// OverriddenRule is the ID of the rule that the author overrode.
	OverriddenRule string `json:"rule,omitempty"`
}

// CommandName returns the name of the command in the Raft log.
func (RecordChange) CommandName() string { return "member" }

// Requester returns the author and a description of the command, for the audit log.
func (c RecordChange) Requester() (by string, what message.Message) {
	return c.By, message.New("command.membership", "operation", c.Op, "witness", c.Name)
}

var _ entry.Attributable = RecordChange{}

// OpTransferLeadership records that an operator has transferred the Raft leadership.
const OpTransferLeadership = "lead"

// maxRemoved limits how many removed names are remembered. The oldest is dropped first.
const maxRemoved = 1000

// RemovedWitness is the snapshot form of a removed witness, with the Raft index of its removal.
type RemovedWitness struct {
	Name  string `json:"name"`
	Index uint64 `json:"index"`
}

// WitnessRemovalIndex returns the index of the Raft log entry that removed the named witness, or 0
// if no witness with that name was removed.
func (s *Roster) WitnessRemovalIndex(name string) uint64 { i, _ := s.removed.Get(name); return i }

// applyRecordChange emits the event for a membership change, and updates the state that depends on
// the change. An addition is refused if the name was removed before. A move records the former
// address. A removal retires the name, and deletes the public key of the witness.
func (tx Tx) applyRecordChange(c RecordChange) {
	if c.Name == "" || len(c.Name) > 63 {
		tx.Err = entry.Errorf(entry.CodeInvalid, "a witness name must have 1 to 63 bytes")
		return
	}
	ev := entry.Event{Kind: "witness-" + c.Op, Severity: entry.SeverityWarn, Rule: c.OverriddenRule}
	switch c.Op {
	case OpAdd:
		if at := tx.State.WitnessRemovalIndex(c.Name); at != 0 {
			tx.Err = entry.Refusedf("witness.name",
				"the name %q cannot be reused. A witness with that name was removed (Raft log entry %d). "+
					"Choose a name that was never used", c.Name, at)
			return
		}
		ev.Message = message.New("witness.added", "witness", c.Name, "address", c.Peer)
	case OpUpdate:
		ev.Message = message.New("witness.moved",
			"witness", c.Name, "address", c.Peer, "name_servers", tx.recordAddressChange(c.Name, c.FormerPeer, c.Peer))
	case OpPromote:
		ev.Message = message.New("witness.promoted", "witness", c.Name)
	case OpDemote:
		ev.Message = message.New("witness.demoted", "witness", c.Name)
	case OpRemove:
		tx.retireName(c.Name)
		tx.recordAddressChange(c.Name, c.FormerPeer, "")
		tx.clearUnreachable(c.Name)
		// No further data key is encrypted for this witness.
		tx.State.nodeKeys = tx.State.nodeKeys.Delete(c.Name)
		ev.Message = message.New("witness.removed", "witness", c.Name)
	case OpTransferLeadership:
		ev.Severity = entry.SeverityInfo
		ev.Message = message.New("witness.leader", "witness", c.Name)
	default:
		tx.Err = entry.Errorf(entry.CodeInvalid, "unknown witness operation %q", c.Op)
		return
	}
	ev.Message = message.New("witness.membership",
		"change", ev.Message, "by", c.By, "reason", tx.ReasonSuffix(c.Reason))
	tx.Emit(ev)
}

// retireName records that a witness was removed, so that its name cannot be used again, and revokes
// its access. If maxRemoved names are already stored, it drops the oldest. It does nothing if the
// name is already retired.
func (tx Tx) retireName(name string) {
	if tx.State.WitnessRemovalIndex(name) != 0 {
		return
	}
	if tx.State.removed.Len() >= maxRemoved {
		oldest := ""
		oldestIndex := tx.Entry.Index
		for n, at := range tx.State.removed.All() {
			if at < oldestIndex {
				oldest = n
				oldestIndex = at
			}
		}
		tx.State.removed = tx.State.removed.Delete(oldest)
	}
	tx.State.removed = tx.State.removed.Set(name, tx.Entry.Index)
	tx.revokeAccess(name)
	// This discards the witness's reports about hosts and DNS pools.
	tx.Hooks.WitnessRemoved(name)
}

// CanonicalHost returns the host of an address, which may have a port, in a normalized form for
// comparisons. IPv4-mapped addresses become IPv4, and names become lowercase without a trailing
// dot.
func CanonicalHost(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	if ip, err := netip.ParseAddr(address); err == nil {
		return ip.Unmap().String()
	}
	return strings.ToLower(strings.TrimSuffix(address, "."))
}

// FormerAddress is the address that a witness had before it moved or was removed.
type FormerAddress struct {
	Witness     string `json:"witness"`
	Peer        string `json:"peer" doc:"former address, as host:port"`
	CurrentPeer string `json:"now,omitempty" doc:"current address, as host:port; absent if the witness was removed"`
	ChangedAt   int64  `json:"left" doc:"time at which the witness changed its address or was removed, in Unix milliseconds"`
	Reverted    bool   `json:"tried,omitempty" doc:"true if the witness used this address for less than an hour, and then returned to the address that it had before"`
}

// maxFormerAddresses limits how many former addresses are remembered. The oldest is dropped first.
const maxFormerAddresses = 32

// MatchesHost reports whether address has the same host as the former address. Ports are ignored.
func (f FormerAddress) MatchesHost(address string) bool {
	return CanonicalHost(address) == CanonicalHost(f.Peer)
}

// String describes the former address, and says whether its witness has moved or was removed.
func (f FormerAddress) String() string {
	if f.CurrentPeer == "" {
		return fmt.Sprintf("%s, the address of the removed witness %s", CanonicalHost(f.Peer), f.Witness)
	}
	return fmt.Sprintf("%s, the former address of witness %s (now at %s)",
		CanonicalHost(f.Peer), f.Witness, CanonicalHost(f.CurrentPeer))
}

// FormerAddresses returns the addresses that witnesses have left, oldest first. It omits those
// whose host matches an address in except.
func (s *Roster) FormerAddresses(except []string) []FormerAddress {
	return slices.DeleteFunc(slices.Clone(s.formerAddresses), func(f FormerAddress) bool {
		return slices.ContainsFunc(except, f.MatchesHost)
	})
}

// MovedPeerAddress returns the host:port to which a witness has most recently moved. It returns ""
// if the witness has not moved or was removed.
func (s *Roster) MovedPeerAddress(name string) string {
	for _, f := range s.formerAddresses {
		if f.Witness == name {
			return f.CurrentPeer
		}
	}
	return ""
}

// recordAddressChange records that a witness has moved from one peer address to another, or was
// removed if to is "". Name servers in DNS zones follow the move. It returns a message about the
// updated zones, or message.None if there are none.
func (tx Tx) recordAddressChange(name, from, to string) message.Message {
	if from == "" { // The witness has never had an address.
		return message.None
	}
	// An earlier recorded move takes precedence over from, so that a repeated command has no
	// effect.
	from = cmp.Or(tx.State.MovedPeerAddress(name), from)
	if from == to {
		return message.None
	}
	latest := FormerAddress{Witness: name, Peer: from, CurrentPeer: to, ChangedAt: tx.State.Wall}
	var kept []FormerAddress
	for _, earlier := range tx.State.formerAddresses {
		if earlier.Witness != name {
			kept = append(kept, earlier)
			continue
		}
		earlier.CurrentPeer = to
		// A return to an address within an hour reverts the move, unless that move was itself a
		// revert.
		isRecent := latest.ChangedAt-earlier.ChangedAt < time.Hour.Milliseconds()
		if earlier.Peer == to && !earlier.Reverted && isRecent {
			latest.Reverted = true
		}
		// The new address is no longer a former one, and latest replaces any record of the old
		// address.
		if earlier.Peer != to && earlier.Peer != from {
			kept = append(kept, earlier)
		}
	}
	tx.State.formerAddresses = append(kept[max(0, len(kept)+1-maxFormerAddresses):], latest)
	if zones := tx.Hooks.WitnessMoved(from, to); zones > 0 {
		return message.New("witness.name-server-moved", "zones", zones, "version", tx.Entry.Index)
	}
	return message.None
}
