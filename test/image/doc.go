// Package image boots the appliance image in QEMU, through the firmware and without KVM. The tests
// observe it from outside, over its network and on its console.
package image
