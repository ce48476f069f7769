package cli

import (
	"testing"

	"github.com/quorate/quorate/test/must"
)

func TestCorosyncAdoptionRejectsFailoverFlags(t *testing.T) {
	for _, flag := range [][2]string{{"--fencing", "self"}, {"--fencing", "required"}, {"--site-failover", "sync"}} {
		code, _, errs := runCLI(t, "cluster", "adopt", "--corosync", "-", "--dry-run", flag[0], flag[1])
		must.Equal(t, code, 1)
		must.Contain(t, errs, flag[0]+" cannot be combined with --corosync")
	}
}
