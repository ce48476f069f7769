package host

import (
	"fmt"
	"slices"
	"strings"
)

// A storage fence device makes a storage system reject the I/O of a host, which keeps running.
// Package cluster has the rules for this weaker kind of fencing.

// DriverCeph is the driver that adds the addresses of a host to the OSD blocklist of Ceph.
const DriverCeph = "ceph"

// SignalStorage is the kind of Observation with which a witness reports the reading of a storage
// fence device. Down means that the host is on the blocklist. Observation.AfterFencedIndex is the
// HostState.BlocklistIndex that the witness knew before it read the device.
const SignalStorage = "storage"

// BlocklistState is what the witnesses know about a host's entries in the blocklist of its storage.
type BlocklistState string

// These are the values of HostState.Blocklist.
const (
	BlocklistNone BlocklistState = ""
	// BlocklistConfirmed means that the storage rejects all I/O of the host.
	BlocklistConfirmed BlocklistState = "confirmed"
	// BlocklistUnconfirmed means that the storage may or may not accept the I/O of the host.
	BlocklistUnconfirmed BlocklistState = "unconfirmed"
)

// IsStorageFenced reports whether the host was fenced only at its storage, and may be running.
func (h *HostState) IsStorageFenced() bool { return h.Fenced && h.Evidence == EvidenceStorage }

// IsBlocklisted reports whether the storage rejects the I/O of the host, or may do so. No member on
// such a host is promoted.
func (h *HostState) IsBlocklisted() bool { return h.Blocklist != BlocklistNone }

// HasLostStorageFence reports whether the host was fenced only at its storage, and may be able to
// write to that storage again although it was not unblocked.
func (h *HostState) HasLostStorageFence() bool {
	return h.IsStorageFenced() && h.Blocklist != BlocklistConfirmed
}

// KeepStorageFence handles a sign that a fenced host is running, and reports whether the host stays
// fenced because of its storage fence. A later power-off then no longer counts as the evidence.
func (tx Tx) KeepStorageFence(name string) bool {
	h := *tx.State.Host(name)
	if h.Blocklist == BlocklistConfirmed && h.Evidence != EvidenceStorage {
		h.Evidence = EvidenceStorage
		h.PowerOn.FencedIndex = 0
		tx.SetHost(&h)
	}
	return h.IsStorageFenced()
}

// FencesStorage reports whether the device blocks the storage I/O of a host instead of switching its
// power. It returns false for nil.
func (d *Device) FencesStorage() bool { return d != nil && d.Driver == DriverCeph }

// IsForCeph reports whether a storage fence device belongs to the Ceph cluster with this fsid.
func (d *Device) IsForCeph(fsid string) bool {
	return fsid != "" && strings.EqualFold(d.Settings["fsid"], fsid)
}

// blockedAddresses returns the sorted addresses that a storage fence device puts on the blocklist.
func (d *Device) blockedAddresses() []string {
	addresses := strings.Fields(strings.ReplaceAll(d.Settings["addresses"], ",", " "))
	slices.Sort(addresses)
	return addresses
}

// HasSameBlocklistEntries reports whether two storage fence devices block the same addresses in the
// same Ceph cluster. It returns false if other is nil.
func (d *Device) HasSameBlocklistEntries(other *Device) bool {
	isSameCeph := other != nil && other.IsForCeph(d.Settings["fsid"])
	return isSameCeph && slices.Equal(d.blockedAddresses(), other.blockedAddresses())
}

// StorageDevice returns the storage fence device of the host, or nil. h may be nil.
func (h *Host) StorageDevice(cfg Config) *Device {
	if h == nil {
		return nil
	}
	for _, step := range h.Fence {
		if d := cfg.Device(step.Device); d.FencesStorage() {
			return d
		}
	}
	return nil
}

// HasOnlyStorageDevice reports whether the witnesses can fence the host at its storage, but cannot
// switch its power. h may be nil.
func (h *Host) HasOnlyStorageDevice(cfg Config) bool {
	return h.StorageDevice(cfg) != nil && !slices.ContainsFunc(h.Fence, func(step FenceStep) bool {
		d := cfg.Device(step.Device)
		return d != nil && !d.FencesStorage() && !d.IsPassive()
	})
}

// checkStorageLevel requires that a storage fence device is alone in its fencing level, and is tried
// after all devices that switch the power. The evidence of each level then has only one meaning.
func (v *Validator) checkStorageLevel(path string, h *Host) {
	for i, step := range h.Fence {
		d := v.Config.Device(step.Device)
		if !d.FencesStorage() {
			continue
		}
		at := fmt.Sprintf("%s.fence[%d]", path, i)
		if d.Hypervisor != "" {
			v.Add(at+".device", "device %q only blocks access to Ceph, so it cannot power off a hypervisor. "+
				"Remove its `hypervisor` setting", d.Name)
		}
		isMisplaced := func(other FenceStep) bool {
			device := v.Config.Device(other.Device)
			isLater := other.Level > step.Level && device != nil && !device.IsPassive()
			return other != step && (other.Level == step.Level || isLater)
		}
		if slices.ContainsFunc(h.Fence, isMisplaced) {
			v.Add(at+".level", "device %q must come last for host %q, in a fencing level of its own. The device only "+
				"blocks access to Ceph and leaves the host running, so Quorate must try a power-off first. Use "+
				"at most one Ceph fence device per host",
				d.Name, h.Name)
		}
	}
}

// checkBlockedAddresses rejects a storage fence device that would block another host. The failed
// host would count as fenced while it can still write.
func (v *Validator) checkBlockedAddresses(list []Host) {
	ownerOf := map[string]string{}
	for i := range list {
		for _, address := range list[i].Addresses {
			ownerOf[CanonicalAddress(address)] = list[i].Name
		}
	}
	for i := range list {
		h := &list[i]
		d := h.StorageDevice(v.Config)
		if d == nil {
			continue
		}
		for _, text := range d.blockedAddresses() {
			address := CanonicalAddress(text)
			if owner := ownerOf[address]; address != "" && owner != "" && owner != h.Name {
				v.Add(fmt.Sprintf("hosts[%d].fence", i), "the Ceph fence device of host %q lists address %s, which "+
					"belongs to host %q. Fencing would block the wrong host. Give each host its own Ceph fence "+
					"device, and list only that host's addresses", h.Name, text, owner)
				continue
			}
			ownerOf[address] = h.Name
		}
	}
}

// IsStorageLevel reports whether a fencing level consists of the host's storage fence device.
func (h *Host) IsStorageLevel(cfg Config, level int) bool {
	d := h.StorageDevice(cfg)
	return d != nil && slices.Contains(h.Fence, FenceStep{Level: level, Device: d.Name})
}

// observeStorageClients records that a check has found every Ceph user of a storage fence device
// connected, and only from the addresses that the device blocks.
func (tx Tx) observeStorageClients(witness string, item Observation) {
	if trust := tx.State.DeviceTrust(item.Host, item.Device); !trust.ReportedOn && !item.Down {
		trust.ReportedOn = true
		tx.storeTrust(item.Host, witness, trust)
	}
}

// RecordStorageFence marks the storage fence device of a host as tested after a confirmed fence.
//
// Ceph confirms an entry for any address. The fence therefore counts as a test only if the device's
// Ceph users were seen at the blocked addresses, and all of these are addresses of this host.
func (tx Tx) RecordStorageFence(name, executor string) {
	spec := tx.State.HostSpec(name)
	d := spec.StorageDevice(tx.State.Config)
	isUnknown := func(address string) bool { return !slices.Contains(spec.Addresses, address) }
	if d == nil || slices.ContainsFunc(d.blockedAddresses(), isUnknown) {
		return
	}
	if trust := tx.State.DeviceTrust(name, d.Name); trust.ReportedOn && !trust.FollowsHost {
		trust.FollowsHost = true
		tx.storeTrust(name, executor, trust)
	}
}

func (tx Tx) storeTrust(name, witness string, trust DeviceTrust) {
	trust.Witness = witness
	trust.Since = tx.State.Now
	trust.Index = tx.Entry.Index
	h := *tx.State.Host(name)
	h.setDeviceTrust(trust)
	tx.SetHost(&h)
}

// IsStorageFenceTested reports whether the host has a storage fence device that was tested.
func (s *Inventory) IsStorageFenceTested(name string) bool {
	d := s.HostSpec(name).StorageDevice(s.Config)
	return d != nil && s.DeviceTrust(name, d.Name).FollowsHost
}
