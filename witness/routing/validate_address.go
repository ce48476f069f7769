package routing

import (
	"fmt"
	"net/netip"
	"net/url"
	"strings"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

func (v validator) checkAnycast() {
	addresses := v.config.BGP.DNSAnycast
	if len(addresses) > maxAddresses {
		v.Add("bgp.dns_anycast", "`dns_anycast` has %d addresses, but the limit is %d", len(addresses), maxAddresses)
	}
	for i, text := range addresses {
		path := fmt.Sprintf("bgp.dns_anycast[%d]", i)
		if address, ok := v.claimAddress(path, text, "an anycast address in `bgp.dns_anycast`"); ok {
			v.checkRouterExists(path, address)
		}
	}
}

// checkServiceAddresses checks the service addresses of the cluster at an index.
func (v validator) checkServiceAddresses(index int, kinds cluster.Kinds) {
	spec := &v.config.Clusters[index]
	if count := len(spec.ServiceAddresses); count > maxAddresses {
		v.Add(fmt.Sprintf("clusters[%d].service_addresses", index),
			"cluster %q has %d service addresses, but the limit is %d", spec.Name, count, maxAddresses)
	}
	for i, configured := range spec.ServiceAddresses {
		path := fmt.Sprintf("clusters[%d].service_addresses[%d]", index, i)
		use := fmt.Sprintf("a service address of cluster %q", spec.Name)
		address, ok := v.claimAddress(path+".address", configured.Address, use)
		if configured.Method == "" {
			v.Add(path+".method", "a service address of cluster %q has no method. Set `method` to %s or %s",
				spec.Name, cluster.MethodBGP, cluster.MethodVIP)
		}
		v.OneOf(path+".method", configured.Method, "", cluster.MethodBGP, cluster.MethodVIP)
		if configured.Method != cluster.MethodBGP {
			continue
		}
		if kind := kinds.Of(spec); kind.Name() == spec.Kind && !kind.Traits().SinglePrimary {
			v.Add(path+".method", "`method: bgp` is not supported for a cluster of kind %s. "+
				"The witnesses do not know which of its nodes runs the service. Use `method: vip`", spec.Kind)
		} else if ok {
			v.checkRouterExists(path+".address", address)
			v.checkNextHops(path+".address", address, spec)
		}
	}
}

// checkRouterExists checks that a session can carry the route to an address.
func (v validator) checkRouterExists(path string, address netip.Addr) {
	switch family := familyOf(address); {
	case len(v.config.Routers) == 0:
		v.AddMissing("setting", "routers", path, "%s cannot be announced, because no router is configured. "+
			"Add your routers to `routers`, and set `bgp.local_as`", address)
	case !v.routerFamilies[family]:
		v.AddMissing("setting", "routers", path, "%[1]s cannot be announced, because no router has an %[2]s address. "+
			"Add an %[2]s address to each router's `addresses`", address, family)
	}
}

// checkNextHops checks that the route to a service address can point to every member.
func (v validator) checkNextHops(path string, address netip.Addr, spec *cluster.ClusterSpec) {
	for _, member := range spec.Members {
		if h := v.Config.Host(member.Host); h != nil && !findNextHop(h.Addresses, address).IsValid() {
			v.Add(path, "%[1]s cannot be routed to host %[2]q. The host has no %[3]s address to use as the next hop. "+
				"Add an %[3]s address to the host's `addresses`. The address must not be link-local",
				address, h.Name, familyOf(address))
		}
	}
}

// listDeviceHosts returns the host names and IP addresses at which a fence device is reached.
func listDeviceHosts(device *host.Device) (hosts []string) {
	endpoints := device.Settings["url"] + " " + device.Settings["address"]
	for endpoint := range strings.FieldsSeq(strings.ReplaceAll(endpoints, ",", " ")) {
		hosts = append(hosts, endpoint) // An IPv6 address without a port needs no brackets.
		if !strings.Contains(endpoint, "//") {
			endpoint = "//" + endpoint
		}
		if parsed, err := url.Parse(endpoint); err == nil {
			hosts = append(hosts, parsed.Hostname())
		}
	}
	return hosts
}

// recordUses records the use of addresses that another section validates.
func (v validator) recordUses(addresses []string, use string) {
	for _, text := range addresses {
		if address, err := netip.ParseAddr(text); err == nil && v.uses[address.Unmap()] == "" {
			v.uses[address.Unmap()] = use
		}
	}
}

// claimAddress checks that text is a routable address that has no other use, and records its use. The
// second result is false if text is not such an address, but true if the address is only used twice.
func (v validator) claimAddress(path, text, use string) (netip.Addr, bool) {
	address, err := netip.ParseAddr(text)
	prefix, prefixErr := netip.ParsePrefix(text)
	switch {
	case prefixErr == nil:
		v.Add(path, "%q has a prefix length. Write only the address, %s", text, prefix.Addr())
	case err != nil:
		v.Add(path, "%q is not an IP address. Write an address such as 192.0.2.10 or 2001:db8::10", text)
	case address.Is4In6():
		v.Add(path, "%q is an IPv4-mapped IPv6 address. Write the IPv4 address, %s", text, address.Unmap())
	case address.IsMulticast():
		v.Add(path, "%q is a multicast address. Use a unicast address", text)
	case address.IsLinkLocalUnicast() || address.Zone() != "":
		v.Add(path, "%q is link-local or has a zone suffix (such as %%eth0). "+
			"Use a routable address without a zone", text)
	case !isRoutable(address):
		v.Add(path, "%q is not the address of a single machine. Use a unicast address", text)
	case v.uses[address] != "":
		v.Add(path, "%s is used twice. It is already %s. Choose an address that has no other use",
			address, v.uses[address])
		return address, true
	default:
		v.uses[address] = use
		return address, true
	}
	return netip.Addr{}, false
}

func familyOf(address netip.Addr) string {
	if address.Is4() {
		return "IPv4"
	}
	return "IPv6"
}
