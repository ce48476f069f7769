// Package scale compares three witnesses with a three-node etcd cluster, one after the other, under
// the load of 100 to 10,000 simulated Patroni clusters. `make bench` and `make bench-growth` run it.
package scale
