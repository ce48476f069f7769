package arch

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// TestOnlyWitnessBGPLinksGoBGP checks that GoBGP adds nothing to the memory usage of a witness without
// routers, and that no message from a router can crash a Raft voter.
func TestOnlyWitnessBGPLinksGoBGP(t *testing.T) {
	args := []string{"list", "-buildvcs=false", "-tags", "vmclients", "-f", "{{.ImportPath}} {{.Deps}}"}
	args = append(args, must.Get(filepath.Glob("../../cmd/*"))(t)...)
	var linking []string
	for line := range strings.Lines(string(must.Get(exec.CommandContext(t.Context(), "go", args...).Output())(t))) {
		if program, dependencies, _ := strings.Cut(line, " "); strings.Contains(dependencies, "github.com/osrg/gobgp") {
			linking = append(linking, program)
		}
	}
	must.Equal(t, strings.Join(linking, " "), module+"/cmd/witness-bgp")
}
