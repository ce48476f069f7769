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

// RecordChange records a change of membership, who wanted it and why. Raft keeps the
// membership itself; the state keeps what has to outlive it: the names that were
// removed. A "remove" is recorded before it is done, so that a crash in between
// leaves a name that cannot come back, and a removal that can be repeated.
type RecordChange struct {
	Op             string `json:"op"` // one of OpAdd, OpRemove, OpPromote, OpDemote, OpUpdate
	Name           string `json:"name"`
	Peer           string `json:"peer,omitempty"`
	FormerPeer     string `json:"from,omitempty"` // update, remove: the peer address that it had
	By             string `json:"by,omitempty"`
	Reason         string `json:"reason,omitempty"`
	OverriddenRule string `json:"rule,omitempty"` // that was overridden
}

func (RecordChange) CommandName() string { return "member" }
func (c RecordChange) Requester() (by string, what message.Message) {
	return c.By, message.New("command.membership", "operation", c.Op, "witness", c.Name)
}

var _ entry.Attributable = RecordChange{}

// OpTransferLeadership records that somebody let another witness lead.
const OpTransferLeadership = "lead"

// maxRemoved bounds the names that are remembered; the oldest falls out.
const maxRemoved = 1000

// RemovedWitness is a witness that was removed, as a snapshot has it.
type RemovedWitness struct {
	Name  string `json:"name"`
	Index uint64 `json:"index"`
}

// WitnessRemovalIndex returns the entry with which the witness called name was removed; 0 =
// none of that name was.
func (s *Roster) WitnessRemovalIndex(name string) uint64 { i, _ := s.removed.Get(name); return i }

func (tx Tx) member(c RecordChange) {
	if c.Name == "" || len(c.Name) > 63 {
		tx.Err = entry.Errorf(entry.CodeInvalid, "a witness name must have 1 to 63 bytes")
		return
	}
	ev := entry.Event{Kind: "witness-" + c.Op, Severity: entry.SeverityWarn, Rule: c.OverriddenRule}
	switch c.Op {
	case OpAdd:
		if at := tx.State.WitnessRemovalIndex(c.Name); at != 0 {
			tx.Err = entry.Refusedf("witness.name", "the name %q cannot be reused, because a witness with that name was removed. "+
				"The removal is Raft log entry %d. Choose a name that was never used", c.Name, at)
			return
		}
		ev.Message = message.New("witness.added", "witness", c.Name, "address", c.Peer)
	case OpUpdate:
		ev.Message = message.New("witness.moved",
			"witness", c.Name, "address", c.Peer, "name_servers", tx.leaveAddress(c.Name, c.FormerPeer, c.Peer))
	case OpPromote:
		ev.Message = message.New("witness.promoted", "witness", c.Name)
	case OpDemote:
		ev.Message = message.New("witness.demoted", "witness", c.Name)
	case OpRemove:
		tx.retire(c.Name)
		tx.leaveAddress(c.Name, c.FormerPeer, "")
		tx.excuse(c.Name)
		tx.State.nodeKeys = tx.State.nodeKeys.Delete(c.Name) // nothing is sealed to it any more
		ev.Message = message.New("witness.removed", "witness", c.Name)
	case OpTransferLeadership:
		ev.Severity, ev.Message = entry.SeverityInfo, message.New("witness.leader", "witness", c.Name)
	default:
		tx.Err = entry.Errorf(entry.CodeInvalid, "unknown witness operation %q", c.Op)
		return
	}
	ev.Message = message.New("witness.membership",
		"change", ev.Message, "by", c.By, "reason", tx.ReasonSuffix(c.Reason))
	tx.Emit(ev)
}

// retire keeps the name of a removed witness from ever being used again.
func (tx Tx) retire(name string) {
	if tx.State.WitnessRemovalIndex(name) != 0 {
		return
	}
	if tx.State.removed.Len() >= maxRemoved {
		oldest, first := "", tx.Entry.Index
		for n, at := range tx.State.removed.All() {
			if at < first {
				oldest, first = n, at
			}
		}
		tx.State.removed = tx.State.removed.Delete(oldest)
	}
	tx.State.removed = tx.State.removed.Set(name, tx.Entry.Index)
	tx.revokeAccess(name)
	tx.Hooks.WitnessRemoved(name)
}

// CanonicalHost returns the host of an address with or without a port, in one spelling, to be compared.
func CanonicalHost(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	if ip, err := netip.ParseAddr(address); err == nil {
		return ip.Unmap().String()
	}
	return strings.ToLower(strings.TrimSuffix(address, "."))
}

// FormerAddress is where a witness was before it moved, or was removed.
type FormerAddress struct {
	Witness     string `json:"witness"`
	Peer        string `json:"peer" doc:"former address, as host:port"`
	CurrentPeer string `json:"now,omitempty" doc:"current address, as host:port; absent if the witness was removed"`
	ChangedAt   int64  `json:"left" doc:"time of the change, in Unix milliseconds"`
	Reverted    bool   `json:"tried,omitempty" doc:"true if the witness returned to its previous address within an hour"`
}

// maxFormer bounds the addresses that are remembered; the oldest falls out.
const maxFormer = 32

// MatchesHost says whether an address, with or without a port, is of that machine.
func (f FormerAddress) MatchesHost(address string) bool {
	return CanonicalHost(address) == CanonicalHost(f.Peer)
}

// String names the address, and what became of its witness.
func (f FormerAddress) String() string {
	if f.CurrentPeer == "" {
		return fmt.Sprintf("%s, the address of the removed witness %s", CanonicalHost(f.Peer), f.Witness)
	}
	return fmt.Sprintf("%s, the former address of witness %s (now at %s)", CanonicalHost(f.Peer), f.Witness, CanonicalHost(f.CurrentPeer))
}

// FormerAddresses returns what witnesses have left, oldest first, but for the machines at these addresses.
func (s *Roster) FormerAddresses(but []string) []FormerAddress {
	return slices.DeleteFunc(slices.Clone(s.former), func(f FormerAddress) bool { return slices.ContainsFunc(but, f.MatchesHost) })
}

// MovedPeerAddress returns host:port that a witness has last moved to; "" if it has not, or was removed.
func (s *Roster) MovedPeerAddress(name string) string {
	for _, f := range s.former {
		if f.Witness == name {
			return f.CurrentPeer
		}
	}
	return ""
}

// leaveAddress notes that a witness leaves its address for another, or for none, and returns what
// there is to tell of name servers.
func (tx Tx) leaveAddress(name, from, to string) message.Message {
	if from == "" { // The witness has never had an address.
		return message.None
	}
	if from = cmp.Or(tx.State.MovedPeerAddress(name), from); from == to {
		return message.None
	}
	left := FormerAddress{Witness: name, Peer: from, CurrentPeer: to, ChangedAt: tx.State.Wall}
	var list []FormerAddress
	for _, f := range tx.State.former {
		if f.Witness == name {
			f.CurrentPeer = to
			left.Reverted = left.Reverted || f.Peer == to && !f.Reverted && left.ChangedAt-f.ChangedAt < time.Hour.Milliseconds()
		}
		if f.Witness != name || f.Peer != to && f.Peer != from {
			list = append(list, f)
		}
	}
	tx.State.former = append(list[max(0, len(list)+1-maxFormer):], left)
	if zones := tx.Hooks.WitnessMoved(from, to); zones > 0 {
		return message.New("witness.name-server-moved", "zones", zones, "version", tx.Entry.Index)
	}
	return message.None
}
