package witness

import "github.com/quorate/quorate/witness/entry"

// RequiredFeatureLevel returns the feature level that the state must have before a command may be
// proposed, or 0 for a command that every version understands. The feature level rises only after
// all witnesses are upgraded, so no witness receives a command that it cannot apply.
func RequiredFeatureLevel(c entry.Command) int {
	if attributed, ok := c.(AttributedCommand); ok {
		c = attributed.Cmd
	}
	if gated, ok := c.(entry.FeatureGated); ok {
		return gated.RequiredLevel()
	}
	return 0
}
