package health

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/witness/api"
)

// The steps for an appliance contain no command to run on that appliance. The steps for other
// witnesses are unchanged.
func TestNoShellOnAnAppliance(t *testing.T) {
	for cause, want := range map[string]string{
		ImpairedDiskFull:    "fewer backups",
		ImpairedDiskError:   "replace the disk of w2",
		ImpairedUnreachable: "to reach the peer port of w2",
		ImpairedCertificate: "its console",
		ImpairedRolledBack:  "recover.yaml",
		ImpairedStopped:     "power button",
		ImpairedRefused:     "its console",
	} {
		steps := (&Impairment{Witness: "w2", Cause: cause}).NextSteps()
		got := AdaptForAppliances(steps, []string{"w2"})
		if slices.ContainsFunc(got, func(r api.Remedy) bool { return r.Host != "" }) ||
			!strings.Contains(FormatSteps(got), want) {
			t.Errorf("%s: %+v", cause, got)
		}
		if got := AdaptForAppliances(steps, []string{"w1"}); !slices.Equal(got, steps) {
			t.Errorf("%s, of one that has a shell: %+v", cause, got)
		}
	}
}
