package memlog

import (
	"testing"
	"time"

	"github.com/quorate/quorate/witness"
)

// WaitForState returns with the first state in which something holds, and fails the test after a minute without one.
func (n *Node) WaitForState(t testing.TB, what string, holds func(*witness.State) bool) {
	t.Helper()
	late := time.After(time.Minute)
	for changed := n.Changed(); !holds(n.State()); changed = n.Changed() {
		select {
		case <-changed:
		case <-late:
			t.Fatal("waited in vain for " + what)
		}
	}
}
