// Package raftlog stores the Raft log, the current term and the vote on disk.
//
// The log is a hashicorp/raft-wal, with segments of a few MiB and one sync for each append. The
// term and the vote are in a raft-boltdb file. Both are in the subdirectory "raft" of the witness's
// data directory. That subdirectory is created atomically, so the log and the vote either both
// exist or are both missing:
//
//	raft/stable.db                       term, vote, and the floor (see floorKey)
//	raft/wal-meta.db                     raft-wal's list of segments
//	raft/00000000000000000001-….wal      entries
//
// raft-wal assumes that synced data never changes. It treats damage at the end of its last segment
// as a torn write, and it reads entries without verifying a checksum. This package adds to every
// entry a checksum, and the index up to which the log was synced when the entry was written. See
// record.go.
//
// The package does not interpret entries and does not store snapshots. Start with store.go. The
// checks that run before the first write are in open.go and tail.go.
package raftlog
