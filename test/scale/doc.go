// Package scale measures three witnesses and three etcd, in turns, under 100 to 10,000 Patroni clusters: make bench-growth.
package scale
