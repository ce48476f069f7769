//go:build vmclients

// Package libvirt fences a QEMU virtual machine through the libvirt daemons of all hypervisors on
// which it can run. README.md describes the settings and the evidence. Start reading at [Device].
package libvirt
