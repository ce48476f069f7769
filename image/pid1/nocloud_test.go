//go:build linux

package pid1

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"
)

func TestNoCloud(t *testing.T) {
	const proxmox = `version: 1
config:
    - type: physical
      name: eth0
      mac_address: 'bc:24:11:00:00:01'
      subnets:
      - type: static
        address: '10.0.3.11'
        netmask: '255.255.254.0'
        gateway: '10.0.3.1'
      - type: static6
        address: 'fd00::11/64'
    - type: nameserver
      address:
      - '10.0.0.53'
      search:
      - 'example.org'
`
	for name, c := range map[string]struct{ user, vendor, meta, network, want, fault string }{
		"nothing for us": {user: "#!/bin/sh\necho", meta: `{"instance-id": "a"}`, network: "config: disabled"},
		"Proxmox": {
			user:    "#cloud-config\nhostname: w3\nfqdn: w3.example.org\nusers: [default]",
			vendor:  "quorate: {site: west}",
			network: proxmox,
			want: "map[address:10.0.3.11/23, " +
				"fd00::11/64 dns:10.0.0.53 gateway:10.0.3.1 interface:bc:24:11:00:00:01 name:w3 site:west]",
		},
		"ours wins": {
			user:    "hostname: other\nquorate: {name: w3, address: 10.9.0.2/24}",
			vendor:  "quorate: {name: w4, site: west}",
			network: proxmox,
			want:    "map[address:10.9.0.2/24 name:w3 site:west]",
		},
		"netplan, two cards": {
			user: "ntp: {servers: [a], pools: [b]}", meta: "local-hostname: w3.example.org",
			network: "network: {version: 2, ethernets: {eth0: {addresses: [10.1.0.2/24]}, eth1: {dhcp4: no, " +
				"addresses: [10.0.3.11/24], routes: [{to: 10.7.0.0/16, via: 10.0.3.7}, {to: 0.0.0.0/0, " +
				"via: 10.0.3.1}]}}}",
			want: "map[address:10.0.3.11/24 gateway:10.0.3.1 interface:eth1 name:w3 ntp:a, b]",
		},
		"DHCP": {
			network: "ethernets: {ens18: {dhcp4: yes, addresses: ['fd00::11/64'], " +
				"nameservers: {addresses: [10.0.0.53]}}}",
			want: "map[dns:10.0.0.53]",
		},
		"a bond": {
			user:    "quorate: {name: w3, join: x}",
			network: "bonds: {bond0: {}}",
			want:    "map[name:w3]",
			fault:   "in the `quorate` section",
		},
		"no netmask": {
			network: "config: [{type: physical, subnets: [{type: static, address: 10.0.3.11, netmask: 255.0.255.0}]}]",
			want:    "map[]",
			fault:   "255.0.255.0",
		},
		"not readable": {vendor: "a: [", fault: "vendor-data"},
	} {
		seed := fstest.MapFS{}
		for file, text := range map[string]string{
			"user-data":      c.user,
			"vendor-data":    c.vendor,
			"meta-data":      c.meta,
			"network-config": c.network,
		} {
			if text != "" {
				seed[file] = &fstest.MapFile{Data: []byte(text)}
			}
		}
		s, err := fromNoCloud(seed)
		got := ""
		if s != nil {
			got = fmt.Sprint(s.ToMap())
		}
		if got != c.want || (err == nil) != (c.fault == "") || !strings.Contains(fmt.Sprint(err), c.fault) {
			t.Errorf("%s: %s, %v", name, got, err)
		}
	}
}
