//go:build vmclients

package vsphere

import (
	"context"
	"net/netip"
	"slices"
	"strings"

	"github.com/vmware/govmomi/vim25/methods"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/quorate/quorate/fencing"
)

const (
	uuidPath    = "summary.config.instanceUuid"
	devicesPath = "config.hardware.device"
)

// FindVMs implements [fencing.VMFinder], and logs out afterwards. A name matches the name in the
// inventory or the guest's host name. Host names and IP addresses require VMware Tools.
//
// vCenter keeps the VMs of a lost host in its inventory, so the result includes them, with an
// unknown state.
func (d *Device) FindVMs(ctx context.Context, query fencing.VMQuery) (found []fencing.VM, err error) {
	defer func() {
		closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), d.config.Timing().CloseTimeout)
		defer cancel()
		_ = d.Close(closing) // The result is valid even if the logout fails.
	}()
	err = d.session.runQuery(ctx, func() error {
		found = nil
		matches, err := d.session.searchInventory(ctx, query)
		if err != nil {
			return err
		}
		for _, match := range matches {
			description, err := d.session.describeVM(ctx, match)
			if err != nil {
				return err
			}
			found = append(found, description)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	slices.SortFunc(found, func(a, b fencing.VM) int { return strings.Compare(a.Name, b.Name) })
	return found, nil
}

// searchInventory returns the VMs that match the query, except for templates.
func (s *session) searchInventory(ctx context.Context, query fencing.VMQuery) (matches []object, err error) {
	// The view belongs to the session, so the logout removes it.
	view, err := requireResponse(methods.CreateContainerView(ctx, s.client, &types.CreateContainerView{
		This: valueOf(s.content.ViewManager), Container: s.content.RootFolder,
		Type: []string{"VirtualMachine"}, Recursive: true,
	}))
	if err != nil {
		return nil, err
	}
	paths := []string{"name", uuidPath, "summary.config.template", "guest.hostName", "guest.ipAddress", "guest.net"}
	// The virtual hardware is much larger than all other properties together.
	if len(query.MACs) > 0 {
		paths = append(paths, devicesPath)
	}
	filter := types.PropertyFilterSpec{
		ObjectSet: []types.ObjectSpec{
			{Obj: view.Returnval, Skip: new(true), SelectSet: followReferences(view.Returnval, "view")},
		},
		PropSet: []types.PropertySpec{{Type: "VirtualMachine", PathSet: paths}},
	}
	err = s.visitObjects(ctx, filter, func(o object) error {
		canRun := property[string](o, uuidPath) != "" && !property[bool](o, "summary.config.template")
		if canRun && matchesQuery(o, query) {
			matches = append(matches, o)
		}
		return o.checkComplete()
	})
	return matches, err
}

func matchesQuery(vm object, query fencing.VMQuery) bool {
	names := []string{property[string](vm, "name"), property[string](vm, "guest.hostName")}
	return haveCommonValue(query.Names, names) ||
		haveCommonValue(normalizeAddresses(query.Addresses), guestAddresses(vm)) ||
		haveCommonValue(query.MACs, macAddresses(vm))
}

// haveCommonValue ignores empty values and the case of letters.
func haveCommonValue(wanted, values []string) bool {
	return slices.ContainsFunc(wanted, func(want string) bool {
		return want != "" && slices.ContainsFunc(values, func(v string) bool { return strings.EqualFold(v, want) })
	})
}

func (s *session) describeVM(ctx context.Context, match object) (fencing.VM, error) {
	current, err := s.readStatus(ctx, match.Obj)
	if err != nil {
		return fencing.VM{}, err
	}
	hardware, err := s.retrieveObject(ctx, match.Obj, devicesPath)
	if err != nil {
		return fencing.VM{}, err
	}
	state, _ := current.powerState()
	placement, err := s.readPlacement(ctx, current)
	// An account that has a role only on its VMs can fence them, but cannot read their hosts.
	if isFault[*types.NoPermission](err) {
		err = nil
	}
	return fencing.VM{
		Name:      current.name,
		Settings:  map[string]string{"uuid": property[string](match, uuidPath)},
		Addresses: guestAddresses(match),
		MACs:      macAddresses(hardware),
		State:     state,
		Placement: placement,
	}, err
}

func guestAddresses(vm object) []string {
	addresses := []string{property[string](vm, "guest.ipAddress")}
	for _, nic := range property[types.ArrayOfGuestNicInfo](vm, "guest.net").GuestNicInfo {
		addresses = append(addresses, nic.IpAddress...)
	}
	return normalizeAddresses(addresses)
}

// normalizeAddresses returns the valid IP addresses in their standard form, sorted and unique.
func normalizeAddresses(texts []string) (addresses []string) {
	for _, text := range texts {
		if address, err := netip.ParseAddr(text); err == nil {
			addresses = append(addresses, address.Unmap().String())
		}
	}
	slices.Sort(addresses)
	return slices.Compact(addresses)
}

func macAddresses(vm object) (macs []string) {
	for _, device := range property[types.ArrayOfVirtualDevice](vm, devicesPath).VirtualDevice {
		if card, ok := device.(types.BaseVirtualEthernetCard); ok && card.GetVirtualEthernetCard().MacAddress != "" {
			macs = append(macs, strings.ToLower(card.GetVirtualEthernetCard().MacAddress))
		}
	}
	return macs
}
