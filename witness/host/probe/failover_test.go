package probe

import "testing"

func TestPrimaryThatIsShuttingDownIsNotWritable(t *testing.T) {
	for _, c := range []struct {
		role, state string
		want        bool
	}{
		{"master", "running", true},
		{"primary", "unknown", true},
		{"primary", "stop failed", true},
		{"master", "stopping", false},
		{"replica", "running", false},
	} {
		if got := (&patroniStatus{Role: c.role, State: c.state}).isWritable(); got != c.want {
			t.Errorf("a %s in the state %q is writable: %v", c.role, c.state, got)
		}
	}
}
