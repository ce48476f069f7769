package drain

import (
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/recovery"
)

// The DNS name that follows the primary must not match a host that happens to be named "primary".
func TestServiceNameIsNotAHostName(t *testing.T) {
	step := NewStep(recovery.StepInput{
		Step:    recovery.StepSpec{Cluster: "shop"},
		Members: []recovery.MemberLocation{{Member: "pg1", Host: "primary", Address: "10.0.0.1"}},
	})
	must.Equal(t, step.MemberAt("primary.example.org", "5432").Member, "pg1")
	must.Equal(t, step.MemberAt("primary.shop.db.example.org", "5432").Member, "")
}
