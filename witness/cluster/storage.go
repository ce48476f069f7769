package cluster

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// A storage fence blocks the I/O of a host to one Ceph cluster, and leaves the host running.
//
// Invariant (safety rule 2): a host is storage-fenced only while every cluster on it keeps all its
// data on that Ceph cluster. HostState.Fenced therefore always means that no member on the host can
// commit, and HostState.IsOff is false for such a host. Otherwise a service with other data would
// get a second primary.

// RuleStorageOnly refuses a request that a storage fence device cannot fulfill. It cannot be
// overridden.
const RuleStorageOnly = "fence.storage-only"

// validateStorage checks that `data_on_ceph` agrees with the fence devices of the cluster's hosts.
func validateStorage(v *host.Validator, path string, spec *ClusterSpec, kind Kind) {
	isSupported := kind.Traits().SinglePrimary && kind.UsesFenceDevices(spec)
	if spec.DataOnCeph != "" && !isSupported {
		v.Add(path+".data_on_ceph", "cluster %q cannot use `data_on_ceph`. "+
			"The setting requires a Patroni or lease cluster with `fencing: required`", spec.Name)
	}
	if slices.Contains(spec.AcceptedEvidence, host.EvidenceStorage) && spec.DataOnCeph == "" {
		v.Add(path+".accepted_evidence", "cluster %q lists `storage` in `accepted_evidence`, but has no "+
			"`data_on_ceph`. If the members keep all their data on Ceph, set `data_on_ceph` to Ceph's `fsid`. "+
			"Otherwise remove `storage`",
			spec.Name)
	}
	for i, m := range spec.Members {
		at := fmt.Sprintf("%s.members[%d].host", path, i)
		switch d := v.Config.Host(m.Host).StorageDevice(v.Config); {
		case d == nil:
		case !isSupported:
			v.Add(at, "the fence device %q cannot fence a member of cluster %q. The device uses the Ceph blocklist, "+
				"which requires a Patroni or lease cluster with `fencing: required`. "+
				"Remove the device from host %q", d.Name, spec.Name, m.Host)
		case !d.IsForCeph(spec.DataOnCeph):
			v.Add(at, "`data_on_ceph` of cluster %[2]q is missing or differs from the `fsid` of fence device %[1]q. "+
				"The device only blocks access to that Ceph cluster, so host %[3]q could still write elsewhere. If "+
				"the members keep all their data there, set `data_on_ceph` to the device's `fsid`. Otherwise remove "+
				"the device from the host", d.Name, spec.Name, m.Host)
		case !spec.AcceptsEvidence(host.EvidenceStorage):
			v.Add(at, "cluster %q does not accept storage fencing, which is all that fence device %q can do. Add "+
				"`storage` to `accepted_evidence`, or remove the device from host %q", spec.Name, d.Name, m.Host)
		}
	}
}

// checkStorageDevicesKept refuses a configuration that removes or redirects a storage fence device
// that is in use. The witnesses could no longer check or remove its blocklist entries. An idle host
// may be removed as a whole, which leaves its entries in Ceph.
func (s *Registry) checkStorageDevicesKept(next Config) *entry.Error {
	for name, h := range s.HostStates().All() {
		d := s.HostSpec(name).StorageDevice(s.Config)
		if d == nil || d.HasSameBlocklistEntries(next.Host(name).StorageDevice(next)) {
			continue
		}
		if s.hasPendingStorageAction(name) || (h.IsBlocklisted() && next.Host(name) != nil) {
			return entry.Refusedf("config.storage-fenced",
				"cannot remove the fence device %[1]s, or change its `fsid` or `addresses`. "+
					"Host %[2]s may be on the Ceph blocklist, and unblocking it requires the current settings. "+
					"First run `witnessctl fence unblock %[2]s`", d.Name, name)
		}
	}
	return nil
}

// hasPendingStorageAction reports whether a pending action may change the host's blocklist entries.
func (s *Registry) hasPendingStorageAction(name string) bool {
	return slices.ContainsFunc(s.PendingActions(), func(a *Action) bool { return a.Host == name && a.usesStorage() })
}

// usesStorage reports whether the action may send a command to a storage fence device.
func (a *Action) usesStorage() bool { return a.AllowStorage || a.Kind == ActionUnblock }

// isCoveredByStorage reports whether the host has a storage fence device that stops the commits of
// every cluster on the host.
func (s *Registry) isCoveredByStorage(name string) bool {
	d := s.HostSpec(name).StorageDevice(s.Config)
	return d != nil && s.findClusterOnHost(name, func(c *Cluster, _ string) bool {
		isAccepted := c.Traits().SinglePrimary && c.Spec.AcceptsEvidence(host.EvidenceStorage)
		return !isAccepted || !d.IsForCeph(c.Spec.DataOnCeph)
	}) == nil
}

// mayFenceStorage reports whether the host may be fenced at its storage. request is nil if the
// witnesses decide automatically.
//
// No primary on the host may still believe in its lease. The witnesses cannot verify that the
// device lists the right addresses, and the host needs that time to give up its virtual IP.
func (s *Registry) mayFenceStorage(name string, request *Request, now entry.Time) bool {
	isAllowed := request == nil || request.AllowStorage
	return isAllowed && s.isCoveredByStorage(name) && s.RemainingPrimaryTime(name, now) == 0
}

// describeInvalidStorageFence explains why the storage fence of an action does not count, or returns
// message.None if it counts. Signs of life are no reason, because the host keeps running.
func (s *Registry) describeInvalidStorageFence(action *Action) message.Message {
	if !action.AllowStorage || !s.mayFenceStorage(action.Host, nil, s.Now) {
		return message.New("fencing.no-evidence", "grade", host.EvidenceStorage)
	}
	return s.describeMisplacedPrimary(action.Host)
}

// FencingKind returns the kind of an action or a request for use with [message.ActionName]. It
// avoids the term power-off if the host may only be fenced at its storage.
func FencingKind(kind string, allowStorage bool) string {
	if allowStorage {
		return "fence"
	}
	return kind
}

// DescribeFencing returns "fenced" for a host with a storage fence device, and otherwise "powered
// off".
func (s *Registry) DescribeFencing(name string) string {
	if s.HostSpec(name).StorageDevice(s.Config) != nil {
		return "fenced"
	}
	return "powered off"
}

// recordStorageAction updates the blocklist state of a host after an action that may have used its
// storage fence device. paths holds the executor's observations of the devices.
func (tx Tx) recordStorageAction(action *Action, paths []host.Observation) {
	state := tx.State.Host(action.Host).Blocklist
	wasCommandSent := slices.ContainsFunc(paths, func(o host.Observation) bool {
		return o.FromAttempt && tx.State.Config.Device(o.Device).FencesStorage()
	})
	switch {
	case action.Kind == ActionUnblock && action.Outcome == OutcomeConfirmed:
		tx.liftStorageFence(action.Host)
		state = host.BlocklistNone
	case action.Outcome == OutcomeRefused:
	case action.Outcome == OutcomeConfirmed && action.EvidenceKind == host.EvidenceStorage:
		state = host.BlocklistConfirmed
		tx.RecordStorageFence(action.Host, action.ExecutedBy)
	case action.Kind == ActionUnblock, wasCommandSent && state == host.BlocklistNone:
		state = host.BlocklistUnconfirmed
	}
	tx.setBlocklist(action.Host, state)
}

// ObserveStorage compares the reading of a storage fence device with the recorded state, because an
// administrator of Ceph can change the blocklist. A reading never confirms or lifts a fence.
func (tx Tx) ObserveStorage(observation host.Observation) {
	h := tx.State.Host(observation.Host)
	isOutdated := observation.AfterFencedIndex != h.BlocklistIndex || tx.State.hasPendingStorageAction(h.Name)
	if isOutdated || tx.State.HostSpec(h.Name).StorageDevice(tx.State.Config) == nil {
		return
	}
	switch {
	case observation.Down == h.IsBlocklisted():
	case observation.Down, h.IsStorageFenced():
		tx.setBlocklist(h.Name, host.BlocklistUnconfirmed)
	default:
		tx.setBlocklist(h.Name, host.BlocklistNone)
	}
}

// setBlocklist stores the blocklist state of a host, which makes earlier readings outdated. If the
// host loses its storage fence, the promotions that rely on that fence are blocked.
func (tx Tx) setBlocklist(name string, state host.BlocklistState) {
	old := tx.State.Host(name)
	h := *old
	h.Blocklist = state
	h.BlocklistIndex = tx.Entry.Index
	tx.SetHost(&h)
	if state == old.Blocklist || state != host.BlocklistUnconfirmed {
		return
	}
	text := DescribeBlocklist(&h)
	if h.HasLostStorageFence() {
		tx.setRunning(name, text)
	}
	tx.Emit(entry.Event{
		Kind: "storage-fence-unconfirmed", Severity: entry.SeverityAlert, Cluster: tx.State.Placements[name].Cluster,
		Host: name, Message: text,
	})
}

// DescribeBlocklist describes a host for which HostState.IsBlocklisted is true.
func DescribeBlocklist(h *host.HostState) message.Message {
	switch {
	case h.HasLostStorageFence():
		return message.New("fencing.storage-lost", "host", h.Name)
	case h.Blocklist == host.BlocklistUnconfirmed:
		return message.New("fencing.storage-unconfirmed", "host", h.Name)
	}
	return message.New("fencing.storage-fenced", "host", h.Name)
}

// storageViolations returns a line for each violation of the rules for storage fences by the change
// from prev to next.
func storageViolations(prev, next *Registry) (out []string) {
	for name, h := range next.HostStates().All() {
		if h.IsStorageFenced() && !next.isCoveredByStorage(name) {
			out = append(out, name+" is fenced only through the Ceph blocklist, "+
				"but runs a cluster whose data may be elsewhere")
		}
		isUnblocking := func(a *Action) bool { return a.Host == name && a.Kind == ActionUnblock }
		if prev.Host(name).IsStorageFenced() && !h.Fenced && !slices.ContainsFunc(prev.PendingActions(), isUnblocking) {
			out = append(out, name+" is no longer recorded as fenced, although it was not unblocked in Ceph")
		}
	}
	return out
}
