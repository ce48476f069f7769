//go:build linux

package pid1

import (
	"os"
	"testing"
	"testing/fstest"

	"github.com/quorate/quorate/test/must"
)

func TestHypervisorClockIsNotNICClock(t *testing.T) {
	class := t.TempDir()
	for _, c := range []struct{ device, name, want string }{
		{"ptp0", "525400123456\n", ""},
		{"ptp1", "KVM virtual PTP\n", "/dev/ptp1"},
	} {
		must.NoError(t, os.CopyFS(class, fstest.MapFS{c.device + "/clock_name": {Data: []byte(c.name)}}))
		if got := findHypervisorClock(class); got != c.want {
			t.Errorf("with %q: %q", c.name, got)
		}
	}
}
