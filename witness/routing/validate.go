package routing

import (
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// These are the limits of a configuration.
const (
	maxRouters   = 64
	maxAddresses = 8 // The limit applies to each cluster, and to the anycast addresses.
	// maxPasswordBytes is the longest TCP MD5 key that Linux accepts.
	maxPasswordBytes = 80

	minHoldTime    = 3 * time.Second // RFC 4271, section 4.2, defines the range of the hold time.
	maxHoldTime    = math.MaxUint16 * time.Second
	maxRestartTime = 4095 * time.Second // The field has 12 bits (RFC 4724, section 3).
)

// reservedAS has the AS numbers that no speaker may use (RFC 6793 and RFC 7300).
var reservedAS = []uint32{23456, math.MaxUint16, math.MaxUint32}

// OneASAdvice explains why an AS number for each witness is not supported.
const OneASAdvice = "all witnesses must use the same AS number. Otherwise, routers would ignore the route priority " +
	"(MED) and could send clients to the old primary. Set `bgp.local_as` to one number"

// Config has the parts of the configuration that concern routing.
type Config struct {
	BGP      BGPSpec
	Routers  []RouterSpec
	Clusters []cluster.ClusterSpec
	Hosts    []host.Host
	Devices  []host.Device
	// Witnesses has the names in the section `witnesses`.
	Witnesses []string
	// NameServers has the addresses of the name servers of all zones.
	NameServers []string
}

// validator checks the routing configuration.
type validator struct {
	*host.Validator
	config *Config
	// uses maps each address to a description of its first use, such as `an address of host "db1"`.
	uses map[netip.Addr]string
	// routerFamilies has the address families for which a router is configured.
	routerFamilies map[string]bool
}

// Validate checks the BGP settings, the routers and the service addresses, and adds all errors to v.
// The sites and hosts must have been validated before.
func Validate(v *host.Validator, config Config, kinds cluster.Kinds) {
	check := validator{v, &config, map[netip.Addr]string{}, map[string]bool{}}
	hasAddresses := func(spec cluster.ClusterSpec) bool { return len(spec.ServiceAddresses) > 0 }
	check.checkSessionSettings()
	check.checkRouters()
	if len(config.BGP.DNSAnycast) == 0 && !slices.ContainsFunc(config.Clusters, hasAddresses) {
		return
	}
	for i := range config.Hosts {
		check.recordUses(config.Hosts[i].Addresses, fmt.Sprintf("an address of host %q", config.Hosts[i].Name))
	}
	// A route to the address of a fence device would block every failover that needs the device.
	for i := range config.Devices {
		device := &config.Devices[i]
		check.recordUses(listDeviceHosts(device), fmt.Sprintf("the address of fence device %q", device.Name))
	}
	check.checkAnycast()
	// An anycast address is meant to be the address of a name server, so only service addresses conflict.
	check.recordUses(config.NameServers, "the address of a name server in `zones`")
	for i := range config.Clusters {
		check.checkServiceAddresses(i, kinds)
	}
}

// checkSessionSettings checks the section `bgp`, except for the anycast addresses.
func (v validator) checkSessionSettings() {
	bgp := &v.config.BGP
	if bgp.LocalAS != 0 {
		v.checkAS("bgp.local_as", bgp.LocalAS)
	} else if len(v.config.Routers) > 0 {
		v.AddMissing("setting", "bgp.local_as", "bgp.local_as",
			"the witnesses have no AS number, so they cannot connect to the routers. "+
				"Set `bgp.local_as`, for example to a private AS number from 64512 to 65534")
	}
	v.checkSeconds("hold_time", bgp.HoldTime, minHoldTime, maxHoldTime)
	v.checkSeconds("restart_time", bgp.RestartTime, time.Second, maxRestartTime)
	v.OneOf("bgp.graceful_restart", bgp.GracefulRestart, "", "on", "off")
	v.OneOf("bgp.without_quorum", bgp.WithoutQuorum, "", WithoutQuorumKeep, WithoutQuorumWithdraw)
}

func (v validator) checkAS(path string, as uint32) {
	if slices.Contains(reservedAS, as) {
		v.Add(path, "the AS number %d is reserved. "+
			"Use a number that is assigned to you, or a private AS number from 64512 to 65534", as)
	}
}

// checkSeconds checks an optional timer in the section `bgp`. The protocol carries whole seconds.
func (v validator) checkSeconds(key string, value entry.Duration, lowest, highest time.Duration) {
	d := time.Duration(value)
	isValid := d >= lowest && d <= highest && d%time.Second == 0
	if d != 0 && !isValid {
		v.Add("bgp."+key, "BGP does not support a `%s` of %s. Use a whole number of seconds from %ds to %ds",
			key, d, lowest/time.Second, highest/time.Second)
	}
}

func (v validator) checkRouters() {
	if count := len(v.config.Routers); count > maxRouters {
		v.Add("routers", "the configuration has %d routers, but the limit is %d", count, maxRouters)
	}
	for i := range v.config.Routers {
		router := &v.config.Routers[i]
		path := fmt.Sprintf("routers[%d]", i)
		v.CheckName(v.DefinedNames("router"), path+".name", router.Name, "router")
		if router.Site != "" && !v.DefinedNames("site")[router.Site] {
			v.AddMissing("site", router.Site, path+".site",
				"router %q refers to site %q, which is not configured. Correct the name, or add the site to `sites`",
				router.Name, router.Site)
		}
		if router.AS == 0 {
			v.Add(path+".as", "router %q has no AS number. Set `as` to the AS number of the router", router.Name)
		}
		v.checkAS(path+".as", router.AS)
		v.checkRouterAddresses(path+".addresses", router)
		v.checkRouterWitnesses(path+".witnesses", router)
		v.checkRouterSettings(path+".settings", router)
	}
}

func (v validator) checkRouterAddresses(path string, router *RouterSpec) {
	if len(router.Addresses) == 0 {
		v.Add(path, "router %q has no addresses. List its IPv4 address, its IPv6 address, or both", router.Name)
	}
	families := map[string]bool{}
	for i, text := range router.Addresses {
		at := fmt.Sprintf("%s[%d]", path, i)
		address, ok := v.claimAddress(at, text, fmt.Sprintf("an address of router %q", router.Name))
		if !ok {
			continue
		}
		family := familyOf(address)
		if families[family] {
			v.Add(at, "router %q has more than one %s address. "+
				"For a second session, configure a second router with another name", router.Name, family)
		}
		families[family] = true
		v.routerFamilies[family] = true
	}
}

func (v validator) checkRouterWitnesses(path string, router *RouterSpec) {
	seen := map[string]bool{}
	for i, name := range router.Witnesses {
		at := fmt.Sprintf("%s[%d]", path, i)
		if seen[name] {
			v.Add(at, "router %q lists witness %q twice. Remove one of the entries", router.Name, name)
		} else if !slices.Contains(v.config.Witnesses, name) {
			v.AddMissing("witness", name, at, "router %q refers to witness %q, which is not configured. "+
				"Correct the name, or add the witness to the top-level list `witnesses`", router.Name, name)
		}
		seen[name] = true
	}
}

// checkRouterSettings checks the password. The length of an encrypted password was checked before its
// encryption.
func (v validator) checkRouterSettings(path string, router *RouterSpec) {
	for _, key := range textutil.SortedKeys(router.Settings) {
		value := router.Settings[key]
		switch {
		case key != "password":
			v.Add(path+"."+key, "router %q has the unknown setting %q. "+
				"Only `password` is allowed under `settings`",
				router.Name, key)
		case value == "":
			v.Add(path+"."+key, "the password of router %q is empty. Enter the password, or remove the setting",
				router.Name)
		case len(value) > maxPasswordBytes && !entry.IsSealed(value):
			v.Add(path+"."+key, "the password of router %q is too long for TCP MD5. Use at most %d bytes",
				router.Name, maxPasswordBytes)
		}
	}
}

// Warnings returns the routers to which not all witnesses connect.
func Warnings(config Config) (warnings []host.ValidationError) {
	for i, router := range config.Routers {
		isConnected := func(name string) bool { return slices.Contains(router.Witnesses, name) }
		omitted := slices.DeleteFunc(slices.Clone(config.Witnesses), isConnected)
		if len(router.Witnesses) == 0 || len(omitted) == 0 {
			continue
		}
		warnings = append(warnings, host.ValidationError{
			Path: fmt.Sprintf("routers[%d].witnesses", i),
			Msg: fmt.Sprintf("the `witnesses` setting of router %q omits %s. During a network partition, the "+
				"router could miss a failover and keep the route to the old primary. Remove that setting, so that "+
				"all witnesses connect to the router",
				router.Name, strings.Join(omitted, ", ")),
		})
	}
	return warnings
}
