//go:build linux

package pid1

import (
	"errors"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"
)

// TestStuckWitness: a process that waits for a dead disk does not end, whatever it is
// told. Whoever waits for it hangs as well, and the machine is never started again.
func TestStuckWitness(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nobody = 1 << 30 // more than there can be
		if err := stop(nobody, make(chan unix.WaitStatus)); !errors.Is(err, errStuck) {
			t.Error(err)
		}
	})
}
