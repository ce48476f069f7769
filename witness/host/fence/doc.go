// Package fence operates the fence devices of the configured hosts. The [Fencer] executes a power
// action and reports whether it was confirmed. The [Checker] tests the devices before they are
// needed.
//
// The package makes no decisions, but receives its actions from package leader. The drivers, and
// the rules for confirming a power-off, are in package fencing. This package adds the witnesses'
// own observations: a host that shows signs of life is not off, whatever its device reports.
//
// Start reading at [Fencer.Execute] in power.go, which contains the whole sequence of a power-off.
package fence
