// Package storage tests what needs a kernel of its own: DRBD, the NFS server, the iSCSI target, SCSI reservations, ZFS, and the
// reset of a machine by the agent's guard. Each head is a virtual machine with Debian's kernel, in a host of a lab with real
// witnesses. It runs the files of image/package/storage as they are shipped.
package storage
