// Package etcd tests the etcd API of real witnessd processes with etcd's own clients. It checks
// linearizability and leases under kills, pauses and partitions, and the locks of clientv3. It also
// compares the speed with that of real etcd servers.
//
// All tests need the build tag integration, and run in the environment of test/lab.
package etcd
