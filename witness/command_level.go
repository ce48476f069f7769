package witness

import "github.com/quorate/quorate/witness/entry"

// Needs returns the feature level that the state must have before a command may be proposed. It
// returns 0 for a command that every version understands.
func Needs(c entry.Command) int {
	if attributed, ok := c.(Attributed); ok {
		c = attributed.Cmd
	}
	if gated, ok := c.(entry.FeatureGated); ok {
		return gated.RequiredLevel()
	}
	return 0
}
