//go:build vmclients

// Package proxmox fences QEMU VMs through the API of Proxmox VE.
//
// The rules that decide whether a VM is off are in state.go and tasks.go. README.md lists them, and
// the source code of Proxmox VE on which they are based.
package proxmox
