package witness

import (
	"fmt"
	"hash/fnv"
	"net/netip"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/message"
	"github.com/quorate/quorate/witness/zone"
)

// Apply returns the state after e, the answer for whoever proposed it, and the
// events that it caused. It is deterministic and never changes s. An entry
// that breaks a safety rule of the state machine itself makes it panic: a
// witness that stops is safer than one that goes on wrongly.
func (s *State) Apply(e entry.Entry) (*State, Result, []entry.Event) {
	next := *s
	next.wire()
	a := &applier{Tx: entry.Tx{State: &next.Log, Entry: e}, State: &next}
	a.Hooks = a
	if c, ok := e.Cmd.(AttributedCommand); ok {
		a.Entry.Cmd, a.Attribution = c.Cmd, &c.Attribution
	}
	next.Index, next.Term = e.Index, e.Term
	next.Now = max(s.Now, e.Stamp.Time)
	next.Wall = e.Stamp.Wall

	row, known := commands[a.Entry.Cmd.CommandName()]
	if !known {
		panic(fmt.Sprintf("witness: Raft log entry %d has the command %T, which this version does not support", e.Index,
			a.Entry.Cmd))
	}
	if a.chargeQuota() {
		row.Apply(a, a.Entry.Cmd)
		a.refusal()
	}
	a.forgetDrafts(s)
	if len(a.Events) > 0 {
		a.trail().WarnLaggingArchives()
	}
	if next.DNSIndex != s.DNSIndex {
		next.DNSWall = next.Wall
		if next.Incarnation == s.Incarnation {
			next.Serials.Increment(next.ConfigVersion != s.ConfigVersion)
		}
	}
	res := Result{Index: e.Index, Revision: next.KV.Revision(), ID: a.ID, Err: a.Err}
	res.Txn, _ = a.Reply.(*kv.TxnResult)
	res.Qnetd, _ = a.Reply.([]corosync.QnetdReply)
	next.digest = a.mix(s.digest)
	return &next, res, a.Events
}

// Result is what applying an entry answers to whoever proposed it. It travels
// from the leader to a forwarding follower, so it is plain data.
type Result struct {
	Index    uint64                `json:"index"`
	Revision int64                 `json:"rev,omitempty"` // key space revision after it
	Txn      *kv.TxnResult         `json:"txn,omitempty"`
	ID       uint64                `json:"id,omitempty"`    // of the request or plan that it made
	Qnetd    []corosync.QnetdReply `json:"qnetd,omitempty"` // for each message of a QnetdCmd
	Err      *entry.Error          `json:"err,omitempty"`
}

// applier is the transaction of the whole state.
type applier struct {
	entry.Tx
	State *State
}

// Archived, WitnessRemoved, Resealed, WitnessMoved and CausedBy are what one room may cause in another: see [Rooms].
func (tx *applier) ArchivedSeq() uint64 { return tx.State.MinArchivedSeq() }

func (tx *applier) WitnessRemoved(name string) {
	tx.pools().DropProbeResults(func(w string) bool { return w == name })
}

func (tx *applier) SecretsResealed() { tx.secrets().DropUnusedDataKeys() }

// WitnessMoved lets `ns` follow a witness, and returns in how many zones. That is a new
// version of the configuration, so that a change that was planned before does not undo it.
func (tx *applier) WitnessMoved(from, now string) (zones int) {
	f := membership.FormerAddress{Peer: from, CurrentPeer: now}
	to, err := netip.ParseAddr(membership.CanonicalHost(f.CurrentPeer))
	if err != nil || f.MatchesHost(f.CurrentPeer) {
		return 0
	}
	cfg := *tx.State.Config
	cfg.Zones = slices.Clone(cfg.Zones)
	for i, z := range cfg.Zones {
		if !slices.ContainsFunc(z.NS, func(ns zone.NameServer) bool { return f.MatchesHost(ns.Address) }) {
			continue
		}
		var servers []zone.NameServer
		for _, ns := range z.NS {
			if f.MatchesHost(ns.Address) {
				ns.Address = to.String()
			}
			if !slices.Contains(servers, ns) {
				servers = append(servers, ns)
			}
		}
		cfg.Zones[i].NS = servers
		zones++
	}
	if zones > 0 {
		tx.setConfig(&cfg)
		tx.State.DNSIndex = tx.Entry.Index
	}
	return zones
}

// observe takes the edges that a witness saw into the state.
func (tx *applier) observe(o host.Observe) {
	for _, item := range o.Items {
		if item.Kind == host.SignalRenewal {
			tx.clusters().ObserveRenewal(o.Witness, item)
			continue
		}
		switch {
		case item.Kind == host.SignalCheck:
			tx.pools().ObservePool(o.Witness, item)
		case tx.State.HostSpec(item.Host) == nil:
		case item.Kind == host.SignalFence:
			tx.hosts().ObservePath(o.Witness, item)
		case item.Kind == host.SignalPower:
			tx.hosts().ObservePower(o.Witness, item)
			tx.clusters().RefuteIfDeviceWrong(item.Host)
		default:
			tx.clusters().ObserveMember(o.Witness, item)
		}
	}
}

// refusal records a command of a person or a program that was refused and left no other trace.
func (tx *applier) refusal() {
	p, ok := tx.Entry.Cmd.(entry.Attributable)
	if !ok || tx.Err == nil || len(tx.Events) > 0 {
		return
	}
	if _, ok := tx.Entry.Cmd.(Configure); ok && tx.Err.Code == entry.CodeConflict {
		return // somebody else was faster, and it is asked again
	}
	by, what := p.Requester()
	tx.Emit(entry.Event{
		Kind: "refused", Severity: entry.SeverityWarn, Rule: tx.Err.Rule,
		Message: message.New("log.command-refused",
			"by", textutil.TruncateName(by), "command", what.Truncate(textutil.MaxNameBytes), "cause", tx.Err.Cause()),
	})
}

// EventOwner returns who can make an event happen as often as they like; "" for what always is recorded: power actions, proofs,
// what people do, configuration and access.
// The result is a key in the state, so it must not be reworded.
func (tx *applier) EventOwner(ev entry.Event) string {
	if r := tx.State.Request(ev.Request); r != nil {
		if strings.HasPrefix(ev.Kind, "requested-") || ev.Kind == "request-"+cluster.StatusRefused {
			return tx.State.EventQuotaOwner(r.Principal)
		}
		// A member's requests use no quota, so all events about the requests themselves have a budget.
		if r.Requester != "" && (strings.HasPrefix(ev.Kind, "request-") || ev.Kind == "approval-required") {
			return tx.State.EventQuotaOwner(r.Principal)
		}
		return ""
	}
	switch c := tx.Entry.Cmd.(type) {
	case zone.WriteRecords:
		return "DNS key " + textutil.TruncateName(c.Key)
	case cluster.RequestCmd:
		return tx.State.EventQuotaOwner(c.Request.Principal)
	case cluster.DecisionCmd:
		if len(c.Decision.Actions) > 0 {
			return ""
		}
	case host.Observe:
		if ev.Kind != "signal" {
			return ""
		}
	case cluster.Txn, cluster.LeaseRevoke, cluster.LeaseExpire, corosync.QnetdCmd, corosync.QnetdExpire, corosync.QnetdAlert, cluster.WriteObservation, zone.ExternalUpdate, zone.ExternalUpdateResult,
		lease.MemberUpdate, lease.PositionBatch, cluster.MemberProbe, corosync.SBDReport:
	default:
		return ""
	}
	if ev.Kind == "unconfigured-cluster" {
		return "unconfigured"
	}
	return textutil.Either(ev.Cluster == "", "", "cluster "+ev.Cluster)
}

// mix folds this entry into the rolling fingerprint.
func (tx *applier) mix(digest uint64) uint64 {
	h := fnv.New64a()
	var buf [48]byte
	put := func(i int, v uint64) {
		for b := range 8 {
			buf[8*i+b] = byte(v >> (8 * b))
		}
	}
	put(0, digest)
	put(1, tx.Entry.Index)
	put(2, tx.State.KV.Digest())
	put(3, tx.State.LastEventSeq())
	put(4, uint64(tx.State.Now))
	put(5, tx.State.DNSIndex)
	_, _ = h.Write(buf[:])
	_, _ = h.Write(tx.DigestExtra)
	for i := range tx.Events {
		_, _ = h.Write([]byte(tx.Events[i].Hash))
	}
	return h.Sum64()
}
