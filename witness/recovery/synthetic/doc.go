// Package synthetic is the client that each witness keeps on a cluster to measure what a move costs: it writes through the
// cluster's name at fixed times, and remembers what it was told.
//
// [Measure] is the pure core: attempts in, recovery time and recovery point out. [Client] makes the attempts with a [Writer];
// [OpenTCP] is the driver whose writer only connects, and package postgres has the one that writes. docs/measuring.md is the page.
package synthetic
