package member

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

// MemberCmd records a change of membership, who wanted it and why. Raft keeps the
// membership itself; the state keeps what has to outlive it: the names that were
// removed. A "remove" is recorded before it is done, so that a crash in between
// leaves a name that cannot come back, and a removal that can be repeated.
type MemberCmd struct {
	Op     string `json:"op"` // one of MemberAdd, MemberRemove, MemberPromote, MemberDemote, MemberUpdate
	Name   string `json:"name"`
	Peer   string `json:"peer,omitempty"`
	From   string `json:"from,omitempty"` // update, remove: the peer address that it had
	By     string `json:"by,omitempty"`
	Reason string `json:"reason,omitempty"`
	Rule   string `json:"rule,omitempty"` // that was overridden
}

func (MemberCmd) CommandName() string { return "member" }
func (c MemberCmd) Requester() (by string, what message.Message) {
	return c.By, message.New("command.membership", "operation", c.Op, "witness", c.Name)
}

var _ entry.Attributable = MemberCmd{}

// MemberLead records that somebody let another witness lead.
const MemberLead = "lead"

// maxRemoved bounds the names that are remembered; the oldest falls out.
const maxRemoved = 1000

// RemovedName is a witness that was removed, as a snapshot has it.
type RemovedName struct {
	Name  string `json:"name"`
	Index uint64 `json:"index"`
}

// WitnessRemovalIndex returns the entry with which the witness called name was removed; 0 =
// none of that name was.
func (s *Roster) WitnessRemovalIndex(name string) uint64 { i, _ := s.removed.Get(name); return i }

func (tx Tx) member(c MemberCmd) {
	if c.Name == "" || len(c.Name) > 63 {
		tx.Err = entry.Errorf(entry.CodeInvalid, "a witness name must have 1 to 63 bytes")
		return
	}
	ev := entry.Event{Kind: "witness-" + c.Op, Severity: entry.SeverityWarn, Rule: c.Rule}
	switch c.Op {
	case MemberAdd:
		if at := tx.State.WitnessRemovalIndex(c.Name); at != 0 {
			tx.Err = entry.Refusedf("witness.name", "the name %q cannot be reused, because a witness with that name was removed. "+
				"The removal is Raft log entry %d. Choose a name that was never used", c.Name, at)
			return
		}
		ev.Message = message.New("witness.added", "witness", c.Name, "address", c.Peer)
	case MemberUpdate:
		ev.Message = message.New("witness.moved",
			"witness", c.Name, "address", c.Peer, "name_servers", tx.leaveAddress(c.Name, c.From, c.Peer))
	case MemberPromote:
		ev.Message = message.New("witness.promoted", "witness", c.Name)
	case MemberDemote:
		ev.Message = message.New("witness.demoted", "witness", c.Name)
	case MemberRemove:
		tx.retire(c.Name)
		tx.leaveAddress(c.Name, c.From, "")
		tx.excuse(c.Name)
		tx.State.nodeKeys = tx.State.nodeKeys.Delete(c.Name) // nothing is sealed to it any more
		ev.Message = message.New("witness.removed", "witness", c.Name)
	case MemberLead:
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

// HostOf returns the host of an address with or without a port, in one spelling, to be compared.
func HostOf(address string) string {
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
	Witness string `json:"witness"`
	Peer    string `json:"peer" doc:"former address, as host:port"`
	Now     string `json:"now,omitempty" doc:"current address, as host:port; absent if the witness was removed"`
	Left    int64  `json:"left" doc:"time of the change, in Unix milliseconds"`
	Tried   bool   `json:"tried,omitempty" doc:"true if the witness returned to its previous address within an hour"`
}

// maxFormer bounds the addresses that are remembered; the oldest falls out.
const maxFormer = 32

// Is says whether an address, with or without a port, is of that machine.
func (f FormerAddress) Is(address string) bool { return HostOf(address) == HostOf(f.Peer) }

// String names the address, and what became of its witness.
func (f FormerAddress) String() string {
	if f.Now == "" {
		return fmt.Sprintf("%s, the address of the removed witness %s", HostOf(f.Peer), f.Witness)
	}
	return fmt.Sprintf("%s, the former address of witness %s (now at %s)", HostOf(f.Peer), f.Witness, HostOf(f.Now))
}

// FormerAddresses returns what witnesses have left, oldest first, but for the machines at these addresses.
func (s *Roster) FormerAddresses(but []string) []FormerAddress {
	return slices.DeleteFunc(slices.Clone(s.former), func(f FormerAddress) bool { return slices.ContainsFunc(but, f.Is) })
}

// MovedTo returns host:port that a witness has last moved to; "" if it has not, or was removed.
func (s *Roster) MovedTo(name string) string {
	for _, f := range s.former {
		if f.Witness == name {
			return f.Now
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
	if from = cmp.Or(tx.State.MovedTo(name), from); from == to {
		return message.None
	}
	left := FormerAddress{Witness: name, Peer: from, Now: to, Left: tx.State.Wall}
	var list []FormerAddress
	for _, f := range tx.State.former {
		if f.Witness == name {
			f.Now = to
			left.Tried = left.Tried || f.Peer == to && !f.Tried && left.Left-f.Left < time.Hour.Milliseconds()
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
