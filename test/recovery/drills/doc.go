// Package drills tests drills end to end through witnessctl, with real witnesses, a real Patroni
// cluster, and BMCs that cut the power.
package drills
