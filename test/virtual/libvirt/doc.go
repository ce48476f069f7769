// Package libvirt tests the libvirt fence driver against real libvirt daemons and guests.
package libvirt
