//go:build vmclients

package proxmox

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/panics"
)

var (
	networkKey   = regexp.MustCompile(`^net\d+$`)
	cloudInitKey = regexp.MustCompile(`^ipconfig\d+$`)
)

// FindVMs implements [fencing.VMFinder]. It takes the addresses of a VM from its cloud-init settings,
// and from its guest agent if the agent responds and the token may query it. It omits templates and
// containers.
func (d *Device) FindVMs(ctx context.Context, query fencing.VMQuery) ([]fencing.VM, error) {
	d.current, d.location = nil, nil
	if err := d.ensureEndpoint(ctx); err != nil {
		return nil, err
	}
	guests, err := d.current.listGuests(ctx)
	if err != nil {
		return nil, err
	}
	guests = slices.DeleteFunc(guests, func(guest resource) bool { return guest.Type != "qemu" })
	matches := make([]*fencing.VM, len(guests))
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var group panics.Group
	for worker := range maxConnections {
		group.Go(func() {
			for i := worker; i < len(guests) && ctx.Err() == nil; i += maxConnections {
				var err error
				if matches[i], err = d.current.matchVM(ctx, guests[i], query); err != nil {
					fail(fmt.Errorf("the search is incomplete, because VM %d on the node %s cannot be read.\n%w",
						guests[i].VMID, guests[i].Node, err))
				}
			}
		})
	}
	group.Wait()
	if err := context.Cause(ctx); err != nil {
		return nil, err
	}
	var found []fencing.VM
	for _, match := range matches {
		if match != nil {
			found = append(found, *match)
		}
	}
	return found, nil
}

// matchVM describes the guest, or returns nil if the guest does not match the query.
func (e *endpoint) matchVM(ctx context.Context, guest resource, query fencing.VMQuery) (*fencing.VM, error) {
	config, err := e.readConfig(ctx, guest)
	if err != nil || config.textOf("template") == "1" {
		return nil, err
	}
	found := &fencing.VM{
		Name:      config.textOf("name"),
		Settings:  map[string]string{"vmid": strconv.Itoa(guest.VMID), "uuid": config.smbiosUUID()},
		MACs:      config.listMACs(),
		Addresses: config.listStaticAddresses(),
	}
	if config.hasGuestAgent() && (len(query.Addresses) > 0 || isMatch(found, query)) {
		found.Addresses = append(found.Addresses, e.readAgentAddresses(ctx, guest)...)
	}
	if !isMatch(found, query) {
		return nil, nil
	}
	slices.Sort(found.Addresses)
	found.Addresses = slices.Compact(found.Addresses)
	status, err := e.readStatus(ctx, guest)
	if err != nil {
		return nil, err
	}
	found.State = classifyStatus(status, config).state
	if status.Status == "running" {
		found.Placement.Hypervisor = guest.Node
	}
	return found, nil
}

func isMatch(found *fencing.VM, query fencing.VMQuery) bool {
	hasName := func(name string) bool { return name != "" && strings.EqualFold(name, found.Name) }
	hasMAC := func(mac string) bool { return slices.Contains(found.MACs, strings.ToLower(mac)) }
	hasAddress := func(text string) bool {
		address, err := netip.ParseAddr(text)
		return err == nil && slices.Contains(found.Addresses, address.Unmap().String())
	}
	return slices.ContainsFunc(query.Names, hasName) || slices.ContainsFunc(query.MACs, hasMAC) ||
		slices.ContainsFunc(query.Addresses, hasAddress)
}

// listMACs returns the MAC addresses from values such as "virtio=BC:24:11:00:00:01,bridge=vmbr0".
func (c vmConfig) listMACs() []string {
	var macs []string
	for _, key := range slices.Sorted(maps.Keys(c)) {
		if !networkKey.MatchString(key) {
			continue
		}
		for part := range strings.SplitSeq(c.textOf(key), ",") {
			_, value, _ := strings.Cut(part, "=")
			if mac, err := net.ParseMAC(value); err == nil {
				macs = append(macs, mac.String())
			}
		}
	}
	return macs
}

// listStaticAddresses returns the IP addresses from values such as "ip=10.0.1.21/24,ip6=auto".
func (c vmConfig) listStaticAddresses() []string {
	var addresses []string
	for key := range c {
		for _, name := range []string{"ip", "ip6"} {
			prefix, err := netip.ParsePrefix(c.propertyOf(key, name))
			if err == nil && cloudInitKey.MatchString(key) {
				addresses = append(addresses, prefix.Addr().String())
			}
		}
	}
	return addresses
}

func (c vmConfig) hasGuestAgent() bool {
	return slices.Contains(strings.Split(c.textOf("agent"), ","), "1") || c.propertyOf("agent", "enabled") == "1"
}

// readAgentAddresses returns the addresses that the guest agent reports, except for loopback and
// link-local ones. It returns nil if the agent cannot be queried, which is common.
func (e *endpoint) readAgentAddresses(ctx context.Context, guest resource) []string {
	response, _ := fetchData[struct {
		Interfaces []struct {
			Addresses []struct {
				IP string `json:"ip-address"`
			} `json:"ip-addresses"`
		} `json:"result"`
	}](ctx, e, vmPath(guest.Node, guest.VMID)+"/agent/network-get-interfaces")
	var addresses []string
	for _, networkInterface := range response.Interfaces {
		for _, entry := range networkInterface.Addresses {
			if address, err := netip.ParseAddr(entry.IP); err == nil && address.IsGlobalUnicast() {
				addresses = append(addresses, address.String())
			}
		}
	}
	return addresses
}
