// Package synthetic is the client that each witness keeps on a cluster to measure what a move costs: it writes through the
// cluster's name at fixed times, and remembers what it was told.
//
// [Measure] is the pure core: attempts in, recovery time and recovery point out. [Client] makes the attempts with a [Writer];
// [OpenTCP] is the driver whose writer only connects. [Counter] is the driver that packages mariadb and redis share, and
// package postgres has its own writer. See docs/guides/measuring.md.
package synthetic
