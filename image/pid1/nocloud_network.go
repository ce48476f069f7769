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

// networkConfig is cloud-init's file network-config: https://cloudinit.readthedocs.io,
// "Networking config Version 1" and "Version 2".
type networkConfig struct {
	Network *networkConfig // all of it may be below this key

	Config []struct { // version 1, as Proxmox writes it
		Type, Name string
		MAC        string                `yaml:"mac_address"`
		Address    settings.List[string] // of name servers
		Subnets    []cloudSubnet
	}

	Ethernets             map[string]cloudCard // version 2, that of netplan
	Bonds, VLANs, Bridges map[string]any
}

type cloudSubnet struct {
	Type, Address, Netmask, Gateway string
	DNS                             settings.List[string] `yaml:"dns_nameservers"`
	Routes                          []struct{ Network, Destination, Gateway string }
}

type cloudCard struct {
	Match              struct{ MACAddress, Name string }
	DHCP4              bool
	Addresses          []string
	Gateway4, Gateway6 string
	Routes             []cloudRoute
	Nameservers        struct{ Addresses []string }
}

type cloudRoute struct{ To, Via string }

// cloudNetwork returns the settings for the one card that an appliance uses: the first
// with a gateway, or else the first.
func cloudNetwork(seed fs.FS) (map[string]string, error) {
	var file networkConfig
	var off struct{ Config string }
	if readCloud(seed, "network-config", &off) == nil && off.Config == "disabled" {
		return nil, nil
	}
	if err := readCloud(seed, "network-config", &file); err != nil {
		return nil, err
	}
	cards, err := cmp.Or(file.Network, &file).cards()
	if len(cards) == 0 {
		return nil, err
	}
	card := cards[max(0, slices.IndexFunc(cards, func(c cloudCard) bool { return c.gateways() != "" }))]
	out := map[string]string{"interface": card.Match.MACAddress, "dns": strings.Join(card.Nameservers.Addresses, ",")}
	// Names such as ens18 are those of udev, which is not here.
	if out["interface"] == "" && strings.TrimRight(card.Match.Name, "0123456789") == "eth" {
		out["interface"] = card.Match.Name
	}
	// A fixed address ends DHCP, which one of IPv6 alone is not meant to.
	if fixed := strings.Join(card.Addresses, ","); !card.DHCP4 || strings.Contains(fixed, ".") {
		out["address"], out["gateway"] = fixed, card.gateways()
	}
	return out, nil
}

// cards returns those of either version in the form of version 2.
func (n *networkConfig) cards() (cards []cloudCard, err error) {
	const unread = "network-config on the cloud-init (NoCloud) disk contains an unsupported entry (%s). " +
		"Configure the network under the key `quorate` in user-data instead"
	if len(n.Bonds)+len(n.VLANs)+len(n.Bridges) > 0 {
		return nil, fmt.Errorf(unread, "bond, VLAN or bridge")
	}
	for _, name := range slices.Sorted(maps.Keys(n.Ethernets)) {
		card := n.Ethernets[name]
		card.Match.Name = cmp.Or(card.Match.Name, name)
		cards = append(cards, card)
	}
	var dns []string
	for _, entry := range n.Config {
		switch entry.Type {
		case "physical":
			var card cloudCard
			card.Match.MACAddress, card.Match.Name = entry.MAC, entry.Name
			for _, subnet := range entry.Subnets {
				card.add(subnet)
			}
			cards = append(cards, card)
		case "nameserver":
			dns = append(dns, entry.Address...)
		default:
			return nil, fmt.Errorf(unread, entry.Type)
		}
	}
	for i := range cards {
		cards[i].Nameservers.Addresses = append(cards[i].Nameservers.Addresses, dns...)
	}
	return cards, nil
}

func (c *cloudCard) add(s cloudSubnet) {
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
	c.Addresses, c.Routes = append(c.Addresses, s.Address), append(c.Routes, cloudRoute{"default", s.Gateway})
	for _, r := range s.Routes {
		c.Routes = append(c.Routes, cloudRoute{cmp.Or(r.Network, r.Destination), r.Gateway})
	}
}

func (c *cloudCard) gateways() string {
	all := []string{c.Gateway4, c.Gateway6}
	for _, r := range c.Routes {
		if slices.Contains([]string{"default", "0.0.0.0", "::"}, strings.TrimSuffix(r.To, "/0")) {
			all = append(all, r.Via)
		}
	}
	return strings.Join(slices.DeleteFunc(all, func(g string) bool { return g == "" }), ",")
}
