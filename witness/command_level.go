package witness

import "github.com/quorate/quorate/witness/entry"

// RequiredFeatureLevel returns the feature level that the state must have before a command may be proposed. It
// returns 0 for a command that every version understands.
func RequiredFeatureLevel(c entry.Command) int {
	if attributed, ok := c.(AttributedCommand); ok {
		c = attributed.Cmd
	}
	if gated, ok := c.(entry.FeatureGated); ok {
		return gated.RequiredLevel()
	}
	return 0
}
