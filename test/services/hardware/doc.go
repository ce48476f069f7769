// Package hardware tests the hardware health, the contracts and the retention of backups, with real
// witnesses, witnessctl, pgBackRest and Barman. The BMCs serve the trees of package redfishtree.
package hardware
