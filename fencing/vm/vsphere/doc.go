//go:build vmclients

// Package vsphere fences a VM through the SOAP API of vCenter or of a standalone ESXi host.
//
// vCenter answers from a cache, so "poweredOff" alone does not show that a VM is off. Start reading
// at status.go, which has the rules. README.md describes the settings.
package vsphere
