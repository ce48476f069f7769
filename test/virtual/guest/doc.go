// Package guest tests a failover of Patroni through the libvirt driver. The primary runs in a real
// libvirt guest. The tests boot Linux without KVM, so they run only if QUORATE_FULL is 1.
package guest
