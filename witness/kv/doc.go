// Package kv implements an etcd v3 compatible, multi-version key space as an immutable value.
//
// A [Store] is never modified. Every write returns a new Store that shares all unchanged data with
// the old one, at a cost of O(log n) per changed key. Any number of goroutines may read any Store
// without locks. The writer publishes the newest Store, for example through an atomic pointer.
//
// The package is deterministic. It has no clock, no goroutines, no randomness, and no output that
// depends on the order of a Go map. The same sequence of calls gives the same Store, byte for byte,
// on every replica. Lease IDs and all decisions about time come from the caller.
//
// Every operation behaves as in etcd v3, which the differential test of package etcdapi checks
// against etcd 3.4. There is one addition: a lease can be dead while its keys still exist
// ([Store.MarkLeaseDead], [Store.ReviveLease]). This lets the key that names a primary outlive its
// lease until that primary is known to have stopped.
//
// The Store keeps the byte slices that it is given, and returns its own slices without copying
// them. The caller must not modify either afterwards.
//
// Start reading at [Store] and [Store.Txn]. The underlying persistent tree is in map.go.
package kv
