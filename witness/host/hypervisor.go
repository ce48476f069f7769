package host

import (
	"fmt"
	"slices"
	"strings"
)

// A VM driver cannot confirm a power-off while the VM's hypervisor is down. A host may therefore
// have hypervisor levels: later fencing levels whose devices switch a whole hypervisor, and name it
// in Device.Hypervisor. Package fence decides whether such a level may be used.

// vmDrivers lists the drivers that fence a VM through its platform. The value is true if the
// driver can show that a VM is on an unreachable hypervisor and nowhere else.
var vmDrivers = map[string]bool{"libvirt": true, "proxmox": true, "vsphere": false, "ec2": false}

// IsVMDriver reports whether the device fences a VM or a cloud instance through its platform.
func (d *Device) IsVMDriver() bool {
	_, ok := vmDrivers[d.Driver]
	return ok
}

// VMDevice returns the host's first fence device with a VM driver, or nil.
func (h *Host) VMDevice(cfg Config) *Device {
	for _, step := range h.Fence {
		if d := cfg.Device(step.Device); d != nil && d.IsVMDriver() {
			return d
		}
	}
	return nil
}

// FindHostOfVM returns the state of the host that the applied configuration fences with a device of
// this name for the same VM, or nil. The device need not be part of that configuration.
func (s *Inventory) FindHostOfVM(device *Device) *HostState {
	if !device.IsVMDriver() || !switchesSameTarget(s.Config.Device(device.Name), device) {
		return nil
	}
	for i := range s.configuredHosts {
		if h := &s.configuredHosts[i]; h.usesDevice(device.Name) {
			return s.Host(h.Name)
		}
	}
	return nil
}

// IsVM reports whether the configuration shows that the named host is a VM, because the host has a
// hypervisor or a VM driver.
func (s *Inventory) IsVM(name string) bool {
	spec := s.hostSpec[name]
	return spec != nil && (spec.Hypervisor != "" || spec.VMDevice(s.Config) != nil)
}

// LevelHypervisor returns the hypervisor that a fencing level powers off, or "" if the level
// switches only the host itself.
func (h *Host) LevelHypervisor(cfg Config, level int) string {
	for _, step := range h.Fence {
		if step.Level != level {
			continue
		}
		if d := cfg.Device(step.Device); d != nil && d.Hypervisor != "" {
			return d.Hypervisor
		}
	}
	return ""
}

// HasHypervisorLevel reports whether a fencing level of the host powers off a hypervisor.
func (h *Host) HasHypervisorLevel(cfg Config) bool {
	return slices.ContainsFunc(h.Fence, func(step FenceStep) bool { return h.LevelHypervisor(cfg, step.Level) != "" })
}

// PossibleHypervisorContacts returns the other available witnesses that may still reach the
// hypervisor of a VM, because they have not reported the contrary after the given log index.
func (v View) PossibleHypervisorContacts(spec *Host, after uint64) []string {
	device := spec.VMDevice(v.State.Config)
	return slices.DeleteFunc(v.Available(), func(witness string) bool {
		if witness == v.Self() || device == nil {
			return true
		}
		path, _ := v.State.Host(spec.Name).findFencePath(device.Name, witness)
		return path.NoContactIndex > after
	})
}

// isOtherHypervisor reports whether a device switches a hypervisor, and the host is known to run on
// another one. The power state of such a device says nothing about the host.
func (s *Inventory) isOtherHypervisor(h *HostState, device string) bool {
	d := s.Config.Device(device)
	if d == nil || d.Hypervisor == "" {
		return false
	}
	return h.Location.Hypervisor != "" && h.Location.Hypervisor != d.Hypervisor
}

// FenceHypervisors returns the hypervisors that the fencing levels of the host can power off.
func (h *Host) FenceHypervisors(cfg Config) (names []string) {
	for _, level := range h.FenceLevels() {
		if name := h.LevelHypervisor(cfg, level); name != "" && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// DescribeHypervisorPowerOff returns the warning for an operator who is about to power off a VM that
// has fencing levels for the given hypervisors.
func DescribeHypervisorPowerOff(hostName string, hypervisors []string) string {
	return fmt.Sprintf("If the hypervisor of %s is unreachable, Quorate may power off the whole hypervisor (%s). "+
		"That fences the host, "+
		"but also stops all other guests of the hypervisor", hostName, strings.Join(hypervisors, " or "))
}

// checkHypervisorDevice rejects a device that names a hypervisor but cannot switch one.
func (v *Validator) checkHypervisorDevice(path string, d *Device) {
	if d.Hypervisor != "" && (d.IsVMDriver() || d.IsPassive()) {
		v.Add(path+".hypervisor", "device %q has the key `hypervisor`, but its driver %s cannot power off a "+
			"hypervisor. Remove the key. It is meant for a hypervisor's own BMC or PDU, and does not say where a "+
			"VM runs", d.Name, d.Driver)
	}
}

// checkHypervisorLevels rejects a hypervisor level that is mixed with other devices, that has no
// suitable VM driver before it, or that comes before a level that spares the other guests.
func (v *Validator) checkHypervisorLevels(path string, h *Host) {
	for i, step := range h.Fence {
		d := v.Config.Device(step.Device)
		hypervisor := h.LevelHypervisor(v.Config, step.Level)
		if d == nil || hypervisor == "" {
			continue
		}
		at := fmt.Sprintf("%s.fence[%d]", path, i)
		vm := h.VMDevice(v.Config)
		isLaterOwnLevel := func(other FenceStep) bool {
			own := v.Config.Device(other.Device)
			return other.Level > step.Level && own != nil && own.switchesOnlyHost()
		}
		switch {
		case d.Hypervisor != hypervisor:
			v.Add(at, "fencing level %d of host %q mixes devices for different machines. The level powers off "+
				"hypervisor %s, but device %q is not configured for that hypervisor. Give each hypervisor its "+
				"own level", step.Level, h.Name, hypervisor, d.Name)
		case vm == nil || !vmDrivers[vm.Driver]:
			v.Add(at, "host %q needs a `libvirt` or `proxmox` device. Quorate uses it to check where the VM runs "+
				"before device %q powers off the hypervisor. Add such a device as fencing level 1. If you "+
				"cannot, remove %[2]q from the host's `fence` list and rely on synchronous replication to "+
				"prevent split-brain", h.Name, d.Name)
		case vm.Driver == "libvirt" && !vm.HasURLWithHost(hypervisor):
			v.Add(at, "the `url` list of device %[2]q has no entry for hypervisor %[1]s. Quorate needs that "+
				"connection to detect a failure of the hypervisor. Add a libvirt URI with %[1]s as its host name",
				hypervisor, vm.Name)
		case slices.ContainsFunc(h.Fence, isLaterOwnLevel):
			v.Add(at+".level", "the `level` of device %q is too low. The device powers off the whole hypervisor %s, "+
				"so Quorate must try the other devices of host %q first. Give this device a higher `level` than "+
				"those devices", d.Name, hypervisor, h.Name)
		}
	}
}

// switchesOnlyHost reports whether the device switches a host without affecting other guests.
func (d *Device) switchesOnlyHost() bool { return d.Hypervisor == "" && !d.IsPassive() }

// HasURLWithHost reports whether an entry of the device's setting url has the given host.
func (d *Device) HasURLWithHost(name string) bool {
	urls := d.Settings["url"]
	return strings.Contains(urls, "//"+name+"/") || strings.Contains(urls, "//"+name+":")
}
