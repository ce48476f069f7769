// Package fence is where the declared hosts meet their fence devices. The [Fencer] carries out a power
// action and says what it has proven; the [Checker] asks the devices long before they are needed.
//
// It decides nothing: witness/leader hands it the actions. Nor does it speak to a device itself: the
// drivers, and what counts as proof of off, are in package fencing. What it adds is the witnesses' own
// knowledge: a host that shows signs of life is not off, whatever its device says.
//
// Start at [Fencer.Execute] in power.go, which has the whole way of a power-off.
package fence
