// Package cephfailover tests examples/ceph-fencing with real witnesses, agents, qemu-nbd and Ceph. A
// failed primary is fenced through the OSD blocklist, replaced, and unblocked again.
package cephfailover
