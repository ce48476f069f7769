package memlog

import (
	"testing"
	"time"

	"github.com/quorate/quorate/witness"
)

// WaitForState waits until the state satisfies the condition, and fails the test after a minute.
func (n *Node) WaitForState(t testing.TB, what string, condition func(*witness.State) bool) {
	t.Helper()
	deadline := time.After(time.Minute)
	for changed := n.Changed(); !condition(n.State()); changed = n.Changed() {
		select {
		case <-changed:
		case <-deadline:
			t.Fatal("waited in vain for " + what)
		}
	}
}
