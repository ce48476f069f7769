package cli

import (
	"testing"
	"time"

	"quorate/witness/httpapi"
)

// TestUpgradeGoneBack: whoever upgrades hears at once that a machine has gone back to its
// old version, and not after the longest time that an upgrade may take.
func TestUpgradeGoneBack(t *testing.T) {
	u := &upgrade{version: "0.3.0"}
	status := func(version string, alive bool, protection string) *httpapi.StatusBody {
		s := &httpapi.StatusBody{Protection: protection}
		s.Members = []httpapi.NodeMember{{Name: "w1", Version: "v0.2.0", Alive: true, Voter: true}, {Name: "w2", Version: version, Alive: alive, Voter: true}}
		return s
	}
	for _, c := range []struct {
		name string
		s    *httpapi.StatusBody
		ago  time.Duration
		done bool
		back bool
	}{
		{"it ends", status("v0.2.0", true, httpapi.Protected), 5 * time.Second, false, false},
		{"it starts", status("v0.2.0", false, ""), 5 * time.Minute, false, false},
		{"it copies the log", status("v0.3.0", true, ""), 5 * time.Minute, false, false},
		{"it votes", status("v0.3.0", true, httpapi.Protected), 5 * time.Minute, true, false},
		{"it has gone back", status("v0.2.0", true, httpapi.Protected), 5 * time.Minute, false, true},
	} {
		if done, err := u.outcome(c.s, "w2", c.ago); done != c.done || (err != nil) != c.back {
			t.Errorf("%s: %t, %v", c.name, done, err)
		}
	}
}
