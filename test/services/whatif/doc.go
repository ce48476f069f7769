// Package whatif checks the predictions of `witnessctl whatif` against real failures of Patroni and
// Redis clusters.
package whatif
