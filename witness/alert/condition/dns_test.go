package condition

import (
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/entry"
)

func TestOverrideIsDescribedByItsEffect(t *testing.T) {
	for want, override := range map[string]entry.Override{
		"the pool's DNS responses are frozen": {State: entry.OverrideHold},
		"the pool's TTL is lowered":           {State: entry.OverridePrepare},
		"DNS prefers target a":                {State: entry.OverridePrimary, Target: "a"},
		"target a is treated as down":         {State: entry.OverrideDown, Target: "a"},
	} {
		must.Equal(t, describeOverride(&override), want)
	}
}
