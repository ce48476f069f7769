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

// Apply applies one committed Raft log entry. It returns the next state, the result for the
// proposer, and the events that the entry caused. A refused command is reported in [Result.Err].
//
// Apply is deterministic and never modifies s, so every witness computes the same state from the
// same log. It panics if the entry has an unknown command or breaks a safety rule of the state
// machine itself. A witness that stops is safer than one that continues with a wrong state.
func (s *State) Apply(e entry.Entry) (*State, Result, []entry.Event) {
	next := *s
	// The copy's pointers between features still refer to s, and must be redirected to the copy.
	next.linkFeatures()
	tx := &applier{Tx: entry.Tx{State: &next.Log, Entry: e}, State: &next}
	tx.Hooks = tx
	if c, ok := e.Cmd.(AttributedCommand); ok {
		tx.Entry.Cmd = c.Cmd
		tx.Attribution = &c.Attribution
	}
	next.Index = e.Index
	next.Term = e.Term
	next.Now = max(s.Now, e.Stamp.Time)
	next.Wall = e.Stamp.Wall

	handler, known := commands[tx.Entry.Cmd.CommandName()]
	if !known {
		panic(fmt.Sprintf("witness: Raft log entry %d has the command %T, which this version does not support", e.Index,
			tx.Entry.Cmd))
	}
	// A command whose author has exceeded the rate limit for commands is refused without being run.
	if tx.chargeQuota() {
		handler.Apply(tx, tx.Entry.Cmd)
		tx.recordRefusal()
	}
	tx.PruneRateLimitsIfDue(s.Now)
	tx.routingTx().FollowPrimaries(&s.Registry)
	// Discard the uploaded parts of configuration changes that will never be finished.
	tx.dropAbandonedDrafts(s)
	// A pending change is valid only for the configuration version that its author saw. A restored
	// state may also contain changes that were rejected after the backup.
	if next.ConfigVersion != s.ConfigVersion || next.Incarnation != s.Incarnation {
		tx.changeTx().SupersedePending()
	}
	if len(tx.Events) > 0 {
		tx.auditTx().WarnLaggingArchives()
	}
	// DNSIndex is the index of the last entry that changed a DNS response. If this entry did, the
	// zone serials must increase, and DNSSEC signatures are valid from its wall time. A restore
	// increments Incarnation and sets the serials itself.
	if next.DNSIndex != s.DNSIndex {
		next.DNSWall = next.Wall
		if next.Incarnation == s.Incarnation {
			next.Serials.Increment(next.ConfigVersion != s.ConfigVersion)
		}
	}
	res := Result{Index: e.Index, Revision: next.KV.Revision(), ID: tx.ID, Err: tx.Err}
	res.Txn, _ = tx.Reply.(*kv.TxnResult)
	res.Qnetd, _ = tx.Reply.([]corosync.QnetdReply)
	next.digest = tx.nextDigest(s.digest)
	return &next, res, tx.Events
}

// Result is the response to the proposer of a Raft log entry. It is plain data, because the leader
// sends it to the follower that forwarded the command.
type Result struct {
	// Index is the Raft log index of the entry.
	Index uint64 `json:"index"`
	// Revision is the revision of the etcd key-value store after the entry.
	Revision int64 `json:"rev,omitempty"`
	// Txn is the result of an etcd transaction.
	Txn *kv.TxnResult `json:"txn,omitempty"`
	// ID identifies what the entry created, such as a request or a configuration version.
	ID uint64 `json:"id,omitempty"`
	// Qnetd has one reply for each message of a [corosync.QnetdCmd].
	Qnetd []corosync.QnetdReply `json:"qnetd,omitempty"`
	// Err is set if the command was refused.
	Err *entry.Error `json:"err,omitempty"`
}

// applier is the transaction that applies one entry to the whole state. It implements
// [entry.Hooks], through which one feature package queries or affects another.
type applier struct {
	entry.Tx
	State *State
}

// ArchivedSeq implements [entry.Hooks]. It returns the sequence number up to which all signing
// witnesses have archived the events.
func (tx *applier) ArchivedSeq() uint64 { return tx.State.MinArchivedSeq() }

// WitnessRemoved implements [entry.Hooks]. It drops the removed witness's health check results for
// DNS pools, its reports about hosts, and its location.
func (tx *applier) WitnessRemoved(name string) {
	tx.hostTx().DropReportsOf(name)
	tx.hostTx().SetWitnessLocation(name, host.Location{})
	tx.poolTx().DropProbeResults(func(w string) bool { return w == name })
}

// SecretsResealed implements [entry.Hooks]. It drops the old data keys that no secret is encrypted
// with anymore.
func (tx *applier) SecretsResealed() { tx.secretTx().DropUnusedDataKeys() }

// WitnessMoved implements [entry.Hooks]. It replaces a witness's old IP address in the name servers
// (`ns`) of all zones, and returns the number of changed zones. Both addresses have the form
// host:port.
//
// The change creates a new configuration version, so that an update that is based on the earlier
// version cannot undo it.
func (tx *applier) WitnessMoved(oldAddress, newAddress string) (zones int) {
	former := membership.FormerAddress{Peer: oldAddress, CurrentPeer: newAddress}
	newIP, err := netip.ParseAddr(membership.CanonicalHost(former.CurrentPeer))
	if err != nil || former.MatchesHost(former.CurrentPeer) {
		return 0
	}
	cfg := *tx.State.Config
	cfg.Zones = slices.Clone(cfg.Zones)
	for i, z := range cfg.Zones {
		if !slices.ContainsFunc(z.NS, func(ns zone.NameServer) bool { return former.MatchesHost(ns.Address) }) {
			continue
		}
		var servers []zone.NameServer
		for _, ns := range z.NS {
			if former.MatchesHost(ns.Address) {
				ns.Address = newIP.String()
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

// applyObservations records the changes that one witness has observed, and passes each to the
// feature that it concerns. An observation is about a primary's overdue lease renewal, the health
// check of a DNS pool, the reachability of a fence device, the power state of a host, the location
// of a VM, or any other failure signal of a cluster member.
func (tx *applier) applyObservations(o host.Observe) {
	isRemoved := tx.State.WitnessRemovalIndex(o.Witness) != 0
	for _, item := range o.Items {
		if isRemoved && isDroppedOnRemoval(item) {
			continue // The witness keeps reporting until it has left the Raft configuration.
		}
		if item.Kind == host.SignalRenewal {
			tx.clusterTx().ObserveRenewal(o.Witness, item)
			continue
		}
		switch {
		case item.Kind == host.SignalCheck:
			tx.poolTx().ObservePool(o.Witness, item)
		case item.Kind == host.SignalLocation:
			tx.hostTx().ObserveLocation(o.Witness, item)
		case tx.State.HostSpec(item.Host) == nil:
			// Observations of a host that is not configured are ignored.
		case item.Kind == host.SignalFence:
			tx.hostTx().ObservePath(o.Witness, item)
		case item.Kind == host.SignalUnfinishedStop:
			tx.hostTx().ObserveUnfinishedStop(item)
		case item.Kind == host.SignalStorage:
			tx.clusterTx().ObserveStorage(item)
		case item.Kind == host.SignalPoweredOn:
			tx.clusterTx().ObservePoweredOn(item)
		case item.Kind == host.SignalPower:
			tx.hostTx().ObservePower(o.Witness, item)
			// If this report shows that a fence device claims Off for a running host, an earlier
			// confirmation that the host is off can no longer be trusted.
			tx.clusterTx().RefuteIfDeviceWrong(item.Host)
		default:
			tx.clusterTx().ObserveMember(o.Witness, item)
		}
	}
}

// isDroppedOnRemoval reports whether an observation only restores what WitnessRemoved has dropped.
// A sign of life of a fenced host always counts.
func isDroppedOnRemoval(item host.Observation) bool {
	switch item.Kind {
	case host.SignalFence, host.SignalReach, host.SignalSession, host.SignalCheck:
		return item.AfterFencedIndex == 0
	}
	return false
}

// recordRefusal emits an event if the command of an operator or a client was refused and has
// emitted no event itself. The refusal would otherwise be missing from the history.
func (tx *applier) recordRefusal() {
	attributable, ok := tx.Entry.Cmd.(entry.Attributable)
	if !ok || tx.Err == nil || len(tx.Events) > 0 {
		return
	}
	if _, ok := tx.Entry.Cmd.(Configure); ok && tx.Err.Code == entry.CodeConflict {
		return // Another change was applied first, and the caller tries again.
	}
	by, what := attributable.Requester()
	tx.Emit(entry.Event{
		Kind: "refused", Severity: entry.SeverityWarn, Rule: tx.Err.Rule,
		Message: message.New("log.command-refused",
			"by", textutil.TruncateName(by), "command", what.Truncate(textutil.MaxNameBytes), "cause", tx.Err.Cause()),
	})
}

// EventOwner implements [entry.Hooks]. It names the principal, DNS key or cluster that can cause
// the event arbitrarily often, so that the event counts against that owner's rate limit. It returns
// "" for events that are always recorded: power actions, fencing evidence, actions of operators,
// and changes of the configuration or of access control.
//
// The result is a key in the state, so it must not be reworded.
func (tx *applier) EventOwner(ev entry.Event) string {
	if r := tx.State.Request(ev.Request); r != nil {
		if strings.HasPrefix(ev.Kind, "requested-") || ev.Kind == "request-"+cluster.StatusRefused {
			return tx.State.EventQuotaOwner(r.Principal)
		}
		// A member's requests use no command quota, so all events about such requests are rate
		// limited.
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
	case cluster.Txn, cluster.LeaseRevoke, cluster.LeaseExpire, corosync.QnetdCmd, corosync.QnetdExpire,
		corosync.QnetdAlert, cluster.WriteObservation, zone.ExternalUpdate, zone.ExternalUpdateResult,
		lease.MemberUpdate, lease.PositionBatch, cluster.MemberProbe, corosync.SBDReport:
	// The events of these commands count against their cluster.
	default:
		return ""
	}
	if ev.Kind == "unconfigured-cluster" {
		return "unconfigured"
	}
	if ev.Cluster == "" {
		return ""
	}
	return "cluster " + ev.Cluster
}

// nextDigest returns the rolling fingerprint of the state after this entry, given the previous one.
// It hashes the main counters of the state and the entry's events. Witnesses compare their digests
// to detect that their states have diverged.
func (tx *applier) nextDigest(digest uint64) uint64 {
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
