//go:build vmclients

package main

import (
	"github.com/quorate/quorate/fencing/vm/ec2"
	"github.com/quorate/quorate/fencing/vm/libvirt"
	"github.com/quorate/quorate/fencing/vm/proxmox"
	"github.com/quorate/quorate/fencing/vm/remote"
	"github.com/quorate/quorate/fencing/vm/vsphere"
)

// drivers has one entry for each entry of vm.Parsers. An entry has the form
// "NAME": remote.NewDriver(NAME.New).
var drivers = map[string]remote.Driver{
	"ec2":     remote.NewDriver(ec2.New),
	"libvirt": remote.NewDriver(libvirt.New),
	"proxmox": remote.NewDriver(proxmox.New),
	"vsphere": remote.NewDriver(vsphere.New),
}
