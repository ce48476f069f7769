//go:build vmclients

package libvirt

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	golibvirt "github.com/digitalocean/go-libvirt"

	"github.com/quorate/quorate/fencing"
)

// domainXML holds the parts of a domain's definition that a search needs.
type domainXML struct {
	MACs []struct {
		Address string `xml:"address,attr"`
	} `xml:"devices>interface>mac"`
	Channels []struct {
		Name  string `xml:"name,attr"`
		State string `xml:"state,attr"`
	} `xml:"devices>channel>target"`
}

// hasGuestAgent reports whether the QEMU guest agent is running in the VM.
func (x domainXML) hasGuestAgent() bool {
	for _, channel := range x.Channels {
		if channel.Name == "org.qemu.guest_agent.0" && channel.State == "connected" {
			return true
		}
	}
	return false
}

// FindVMs implements [fencing.VMFinder]. A VM that several hypervisors know is returned once, as the
// hypervisor that runs it describes it.
func (d *Device) FindVMs(ctx context.Context, query fencing.VMQuery) ([]fencing.VM, error) {
	lists := make([][]fencing.VM, len(d.hypervisors))
	errs := d.runOnAll(func(i int, h *hypervisor) error {
		connectCtx, cancel := d.withCallTimeout(ctx)
		defer cancel()
		if err := d.connect(connectCtx, h); err != nil {
			return err
		}
		return d.query(ctx, h, func() (err error) {
			lists[i], err = listVMs(h.client, query)
			return err
		})
	})
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	byUUID := map[string]fencing.VM{}
	for _, found := range slices.Concat(lists...) {
		uuid := found.Settings["uuid"]
		known, isKnown := byUUID[uuid]
		if !isKnown || combineStates([]fencing.PowerState{known.State, found.State}) != known.State {
			byUUID[uuid] = found
		}
	}
	var matches []fencing.VM
	for _, uuid := range slices.Sorted(maps.Keys(byUUID)) {
		if matchesQuery(byUUID[uuid], query) {
			matches = append(matches, byUUID[uuid])
		}
	}
	return matches, nil
}

// matchesQuery reports whether the VM has at least one value of the query.
func matchesQuery(found fencing.VM, query fencing.VMQuery) bool {
	containsFold := func(list []string, value string) bool {
		return slices.ContainsFunc(list, func(item string) bool { return strings.EqualFold(item, value) })
	}
	hasMAC := func(mac string) bool { return containsFold(found.MACs, mac) }
	hasAddress := func(text string) bool {
		address, err := netip.ParseAddr(text)
		return err == nil && slices.Contains(found.Addresses, address.String())
	}
	return containsFold(query.Names, found.Name) || slices.ContainsFunc(query.MACs, hasMAC) ||
		slices.ContainsFunc(query.Addresses, hasAddress)
}

// listVMs describes all VMs of one hypervisor.
func listVMs(client *golibvirt.Libvirt, query fencing.VMQuery) ([]fencing.VM, error) {
	hostname, err := client.ConnectGetHostname()
	if err != nil {
		return nil, err
	}
	domains, _, err := client.ConnectListAllDomains(1, 0)
	if err != nil {
		return nil, err
	}
	var list []fencing.VM
	for _, domain := range domains {
		status, err := readStatus(client, domain)
		if err != nil {
			return nil, err
		}
		if !status.exists {
			continue
		}
		found, err := describeVM(client, status, hostname, query)
		if err == nil {
			list = append(list, found)
		} else if !golibvirt.IsNotFound(err) {
			return nil, err
		}
	}
	return list, nil
}

// describeVM reads the network interfaces of a VM, and returns its description. It omits the IP
// addresses of a VM that cannot match the query. Each witness regularly searches for its own VM, and
// must not wait for the guest agents of all other VMs.
func describeVM(
	client *golibvirt.Libvirt, status domainStatus, hostname string, query fencing.VMQuery,
) (fencing.VM, error) {
	found := fencing.VM{
		Name:     status.domain.Name,
		Settings: map[string]string{"uuid": formatUUID(status.domain.UUID)},
		State:    status.powerState(),
	}
	text, err := client.DomainGetXMLDesc(status.domain, 0)
	if err != nil {
		return found, err
	}
	var definition domainXML
	if err := xml.Unmarshal([]byte(text), &definition); err != nil {
		return found, fmt.Errorf("cannot parse the definition of the VM %s: %w", found.Name, err)
	}
	for _, mac := range definition.MACs {
		found.MACs = append(found.MACs, strings.ToLower(mac.Address))
	}
	if !status.isActive() {
		return found, nil
	}
	found.Placement.Hypervisor = hostname
	if len(query.Addresses) == 0 && !matchesQuery(found, query) {
		return found, nil
	}
	sources := []golibvirt.DomainInterfaceAddressesSource{
		golibvirt.DomainInterfaceAddressesSrcLease, golibvirt.DomainInterfaceAddressesSrcArp,
	}
	if definition.hasGuestAgent() {
		sources = append(sources, golibvirt.DomainInterfaceAddressesSrcAgent)
	}
	for _, source := range sources {
		// libvirt reports an error for a source that the VM lacks, or that the account may not use.
		interfaces, err := client.DomainInterfaceAddresses(status.domain, uint32(source), 0)
		if err != nil && !isResponse(err) {
			return found, err
		}
		found.Addresses = append(found.Addresses, addressesOf(interfaces, found.MACs)...)
	}
	slices.Sort(found.Addresses)
	found.Addresses = slices.Compact(found.Addresses)
	return found, nil
}

// addressesOf returns the IP addresses of the interfaces that have one of the MAC addresses. That
// omits the guest's loopback interface and its container bridges, whose addresses many VMs share.
func addressesOf(interfaces []golibvirt.DomainInterface, macs []string) []string {
	var addresses []string
	for _, nic := range interfaces {
		if len(nic.Hwaddr) == 0 || !slices.Contains(macs, strings.ToLower(nic.Hwaddr[0])) {
			continue
		}
		for _, entry := range nic.Addrs {
			if address, err := netip.ParseAddr(entry.Addr); err == nil {
				addresses = append(addresses, address.String())
			}
		}
	}
	return addresses
}
