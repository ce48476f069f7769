//go:build linux

package pid1

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/quorate/quorate/image/settings"
)

// networkConfig is cloud-init's file network-config. See "Networking config Version 1" and "Version
// 2" at https://cloudinit.readthedocs.io.
type networkConfig struct {
	Network *networkConfig // The whole configuration may be nested under this key.

	Config []struct { // Config is version 1, which Proxmox writes.
		Type, Name string
		MAC        string                `yaml:"mac_address"`
		Address    settings.List[string] // Address lists DNS servers.
		Subnets    []cloudSubnet
	}

	Ethernets             map[string]cloudInterface // Ethernets is version 2, the format of netplan.
	Bonds, VLANs, Bridges map[string]any
}

// cloudSubnet is a subnet of an interface in version 1 of the format.
type cloudSubnet struct {
	Type, Address, Netmask, Gateway string
	DNS                             settings.List[string] `yaml:"dns_nameservers"`
	Routes                          []struct{ Network, Destination, Gateway string }
}

// cloudInterface is an Ethernet interface in version 2 of the format.
type cloudInterface struct {
	Match              struct{ MACAddress, Name string }
	DHCP4              bool
	Addresses          []string
	Gateway4, Gateway6 string
	Routes             []cloudRoute
	Nameservers        struct{ Addresses []string }
}

type cloudRoute struct{ To, Via string }

// cloudNetwork reads network-config, and returns the settings for the one interface that the
// appliance uses: the first with a gateway, or else the first. It returns nil if the file is
// missing, is disabled, or has no interfaces.
func cloudNetwork(seed fs.FS) (map[string]string, error) {
	var file networkConfig
	var off struct{ Config string }
	if readCloudFile(seed, "network-config", &off) == nil && off.Config == "disabled" {
		return nil, nil
	}
	if err := readCloudFile(seed, "network-config", &file); err != nil {
		return nil, err
	}
	ifaces, err := cmp.Or(file.Network, &file).listInterfaces()
	if len(ifaces) == 0 {
		return nil, err
	}
	hasGateway := func(c cloudInterface) bool { return c.defaultGateways() != "" }
	iface := ifaces[max(0, slices.IndexFunc(ifaces, hasGateway))]
	out := map[string]string{"interface": iface.Match.MACAddress, "dns": strings.Join(iface.Nameservers.Addresses, ",")}
	// Only kernel names such as eth0 can be used. Names such as ens18 come from udev, which the
	// appliance does not have.
	if out["interface"] == "" && strings.TrimRight(iface.Match.Name, "0123456789") == "eth" {
		out["interface"] = iface.Match.Name
	}
	// A static address disables DHCP on the appliance. If the file enables DHCP and has only IPv6
	// addresses, that is not intended, so those addresses are ignored.
	if fixed := strings.Join(iface.Addresses, ","); !iface.DHCP4 || strings.Contains(fixed, ".") {
		out["address"] = fixed
		out["gateway"] = iface.defaultGateways()
	}
	return out, nil
}

// listInterfaces returns the interfaces of either version of the format, converted to version 2. It
// returns an error for bonds, VLANs, bridges and other unsupported entries.
func (n *networkConfig) listInterfaces() (ifaces []cloudInterface, err error) {
	const unsupportedFormat = "the cloud-init file network-config contains an unsupported entry (%s). Configure the " +
		"network in the `quorate` section of the file user-data instead"
	if len(n.Bonds)+len(n.VLANs)+len(n.Bridges) > 0 {
		return nil, fmt.Errorf(unsupportedFormat, "bond, VLAN or bridge")
	}
	for _, name := range slices.Sorted(maps.Keys(n.Ethernets)) {
		iface := n.Ethernets[name]
		iface.Match.Name = cmp.Or(iface.Match.Name, name)
		ifaces = append(ifaces, iface)
	}
	var dns []string
	for _, entry := range n.Config {
		switch entry.Type {
		case "physical":
			var iface cloudInterface
			iface.Match.MACAddress = entry.MAC
			iface.Match.Name = entry.Name
			for _, subnet := range entry.Subnets {
				iface.addSubnet(subnet)
			}
			ifaces = append(ifaces, iface)
		case "nameserver":
			dns = append(dns, entry.Address...)
		default:
			return nil, fmt.Errorf(unsupportedFormat, entry.Type)
		}
	}
	for i := range ifaces {
		ifaces[i].Nameservers.Addresses = append(ifaces[i].Nameservers.Addresses, dns...)
	}
	return ifaces, nil
}

// addSubnet merges a version 1 subnet into the interface. It converts a dotted netmask to a prefix
// length.
func (c *cloudInterface) addSubnet(s cloudSubnet) {
	c.DHCP4 = c.DHCP4 || s.Type == "dhcp" || s.Type == "dhcp4"
	c.Nameservers.Addresses = append(c.Nameservers.Addresses, s.DNS...)
	if s.Address == "" {
		return
	}
	if ones, bits := net.IPMask(net.ParseIP(s.Netmask).To4()).Size(); bits > 0 {
		s.Netmask = fmt.Sprint(ones)
	}
	if s.Netmask != "" && !strings.Contains(s.Address, "/") {
		s.Address += "/" + s.Netmask
	}
	c.Addresses = append(c.Addresses, s.Address)
	c.Routes = append(c.Routes, cloudRoute{"default", s.Gateway})
	for _, r := range s.Routes {
		c.Routes = append(c.Routes, cloudRoute{cmp.Or(r.Network, r.Destination), r.Gateway})
	}
}

// defaultGateways returns the default gateways of the interface, separated by commas.
func (c *cloudInterface) defaultGateways() string {
	all := []string{c.Gateway4, c.Gateway6}
	for _, r := range c.Routes {
		if slices.Contains([]string{"default", "0.0.0.0", "::"}, strings.TrimSuffix(r.To, "/0")) {
			all = append(all, r.Via)
		}
	}
	return strings.Join(slices.DeleteFunc(all, func(g string) bool { return g == "" }), ",")
}
