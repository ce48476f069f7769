// Package storage tests the features that need their own kernel: DRBD, the NFS server, the iSCSI
// target, SCSI reservations, ZFS, and the reset of a machine by the agent's self-fencing.
//
// Each head (storage server) is a virtual machine with Debian's kernel, which runs inside a host of
// a test environment with real witnesses. The heads run the files of image/package/storage as they
// are shipped.
package storage
