package cli

import (
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/host"
)

// vmHost is a host whose VM must be found.
type vmHost struct {
	name      string
	addresses []string
	selector  string // selector is the value of --vm for this host, or empty.
}

// platformVM is a VM together with the platform on which it was found.
type platformVM struct {
	adminapi.FoundVM
	platform host.Device
}

// matchMethod says how a VM was recognized. Its value completes the phrase "matched by".
type matchMethod string

const (
	matchedBySelector matchMethod = "--vm"
	matchedByAddress  matchMethod = "IP address"
	matchedByName     matchMethod = "name only"
)

// vmMatch is the VM that was found for a host.
type vmMatch struct {
	host   string
	vm     platformVM
	method matchMethod
}

// newVMSearch returns a search for every VM that could belong to one of the hosts.
func newVMSearch(hosts []vmHost) (search adminapi.VMSearchRequest) {
	for _, h := range hosts {
		search.Names = append(search.Names, h.vmNames()...)
		search.Addresses = append(search.Addresses, h.addresses...)
		if mac, err := net.ParseMAC(h.selector); err == nil {
			search.MACs = append(search.MACs, mac.String())
		} else if h.selector != "" {
			search.Names = append(search.Names, h.selector)
		}
	}
	return search
}

// vmNames returns the names that the VM of the host is likely to have.
func (h vmHost) vmNames() []string {
	if short := shortName(h.name); short != "" && short != h.name {
		return []string{h.name, short}
	}
	return []string{h.name}
}

// matchVMs returns the VM of each host that has exactly one, and an error for each other host. Two
// hosts never get the same VM.
func matchVMs(hosts []vmHost, vms []platformVM) (matches []vmMatch, errs []error) {
	for _, h := range hosts {
		match, err := h.matchVM(vms)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		i := slices.IndexFunc(matches, func(m vmMatch) bool { return m.vm.identify() == match.vm.identify() })
		if i >= 0 {
			errs = append(errs, fmt.Errorf("hosts %s and %s match the same VM, so fencing one host would stop both.\n"+
				"Select the VM of each host with --vm HOST=MAC.%s", matches[i].host, h.name, listVMs(match.vm)))
			continue
		}
		matches = append(matches, match)
	}
	return matches, errs
}

// matchVM returns the only VM that can be the host.
//
// A wrong match would power off another machine in a failover. A copy of a VM often keeps its name,
// and a stopped copy can keep its configured address. Without a selector, the name therefore counts
// only if no address contradicts it, and the VM must be running.
func (h vmHost) matchVM(vms []platformVM) (vmMatch, error) {
	method, candidates := h.findCandidates(vms)
	fix := fmt.Sprintf("\nTo select the VM yourself, pass --vm %s=MAC. Run `ip link` on the host to get its MAC "+
		"address.", h.name)
	switch {
	case len(candidates) == 0 && method == matchedBySelector:
		related := filterVMs(vms, func(vm platformVM) bool { return h.hasAddressOf(vm) || h.hasNameOf(vm) })
		return vmMatch{}, fmt.Errorf("no VM matches --vm %s=%s.\nCheck this value, and check that the account in the "+
			"--vm-platform file can see the VM.%s",
			h.name, h.selector, listVMs(related...))
	case len(candidates) == 0:
		return vmMatch{}, fmt.Errorf("no VM has the address or the name of host %s (%s).\nCheck that the account in "+
			"the --vm-platform file can see the VM.%s", h.name, strings.Join(h.addresses, ", "), fix)
	case len(candidates) > 1:
		return vmMatch{}, fmt.Errorf("%d VMs match %s by %s. Select one with --vm %[2]s=MAC or --vm %[2]s=ID.%[4]s",
			len(candidates), h.name, method, listVMs(candidates...))
	}
	vm := candidates[0]
	switch {
	case method == matchedByName && hasIPAddressLike(vm, h.addresses):
		return vmMatch{}, fmt.Errorf("host %s matches a VM by name, but that VM does not have the host's IP address "+
			"(%s). It may be a different machine.%s%s", h.name, strings.Join(h.addresses, ", "), fix, listVMs(vm))
	case method != matchedBySelector && vm.State != string(fencing.PowerOn):
		return vmMatch{}, fmt.Errorf("the only VM that matches host %s is not running. It may be a copy of the real "+
			"VM.%s%s",
			h.name, fix, listVMs(vm))
	}
	return vmMatch{host: h.name, vm: vm, method: method}, nil
}

// findCandidates returns the VMs that match the host by the most reliable method that applies.
func (h vmHost) findCandidates(vms []platformVM) (matchMethod, []platformVM) {
	if h.selector != "" {
		return matchedBySelector, filterVMs(vms, h.selects)
	}
	if candidates := filterVMs(vms, h.hasAddressOf); len(candidates) > 0 {
		return matchedByAddress, candidates
	}
	return matchedByName, filterVMs(vms, h.hasNameOf)
}

func filterVMs(vms []platformVM, keep func(platformVM) bool) []platformVM {
	return slices.DeleteFunc(slices.Clone(vms), func(vm platformVM) bool { return !keep(vm) })
}

// selects reports whether the host's selector is a MAC address, the name or an ID of the VM.
func (h vmHost) selects(vm platformVM) bool {
	if mac, err := net.ParseMAC(h.selector); err == nil {
		return containsFold(vm.MACs, mac.String())
	}
	return containsFold(append(slices.Collect(maps.Values(vm.Settings)), vm.Name), h.selector)
}

func (h vmHost) hasNameOf(vm platformVM) bool { return containsFold(h.vmNames(), vm.Name) }

func (h vmHost) hasAddressOf(vm platformVM) bool {
	own := parseIPAddresses(h.addresses)
	return slices.ContainsFunc(parseIPAddresses(vm.Addresses), func(ip netip.Addr) bool {
		return slices.Contains(own, ip)
	})
}

// hasIPAddressLike reports whether the platform knows an address of the VM that has the same IP
// version as one of addresses.
func hasIPAddressLike(vm platformVM, addresses []string) bool {
	return slices.ContainsFunc(parseIPAddresses(vm.Addresses), func(ip netip.Addr) bool {
		return slices.ContainsFunc(parseIPAddresses(addresses), func(own netip.Addr) bool {
			return own.Is4() == ip.Is4()
		})
	})
}

// parseIPAddresses omits invalid, loopback and link-local addresses, which identify no machine.
func parseIPAddresses(texts []string) (ips []netip.Addr) {
	for _, text := range texts {
		if ip, err := netip.ParseAddr(text); err == nil && ip.IsGlobalUnicast() {
			ips = append(ips, ip.Unmap())
		}
	}
	return ips
}

func containsFold(list []string, text string) bool {
	return slices.ContainsFunc(list, func(item string) bool { return strings.EqualFold(item, text) })
}

// identify returns the name, the platform and the IDs of the VM.
func (vm platformVM) identify() string {
	var ids []string
	for _, name := range slices.Sorted(maps.Keys(vm.Settings)) {
		ids = append(ids, name+" "+vm.Settings[name])
	}
	return fmt.Sprintf("%s on %s (%s)", vm.Name, vm.platform.Name, strings.Join(ids, ", "))
}

// listVMs returns the candidates for an error message, each on a new line.
func listVMs(vms ...platformVM) string {
	var text strings.Builder
	for _, vm := range vms {
		facts := slices.Concat([]string{"power state " + vm.State},
			mapSlice(vm.Addresses, func(ip string) string { return "IP " + ip }),
			mapSlice(vm.MACs, func(mac string) string { return "MAC " + mac }))
		if vm.Hypervisor != "" {
			facts = append(facts, "hypervisor "+vm.Hypervisor)
		}
		text.WriteString("\n  - Candidate VM " + escape.Line(vm.identify()+": "+strings.Join(facts, ", ")))
	}
	return text.String()
}

func (m vmMatch) describe() string {
	return fmt.Sprintf("Host %s is the VM %s. It was matched by %s.", m.host, m.vm.identify(), m.method)
}

// newDevice returns the fence device of the VM, which has the settings of the platform and the IDs
// of the VM.
func (m vmMatch) newDevice() host.Device {
	device := m.vm.platform
	device.Name = vmDeviceName(m.host)
	device.Settings = map[string]string{}
	maps.Copy(device.Settings, m.vm.platform.Settings)
	delete(device.Settings, "name") // Each device needs its own name in the fencing evidence.
	maps.Copy(device.Settings, m.vm.Settings)
	return device
}
