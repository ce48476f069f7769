// Package hypervisor tests the placement of VMs and the failover after the loss of a hypervisor. It
// uses real witnesses, real Patroni and the real Proxmox VE driver, with a simulated platform.
package hypervisor
