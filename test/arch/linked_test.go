package arch

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// TestClientsLinkNoServerPackage checks that programs on database hosts, and programs in other
// modules, do not link the server.
func TestClientsLinkNoServerPackage(t *testing.T) {
	clientOnly := []string{"internal", "witness/api", "witness/client"}
	agent := slices.Concat(clientOnly, []string{"witness/agent", "witness/epoch", "hw"})
	for dir, allowed := range map[string][]string{
		"examples/go-client": clientOnly,
		"cmd/fence_witness":  agent,
		"cmd/witness-agent":  agent,
	} {
		list := exec.CommandContext(t.Context(), "go", "list", "-buildvcs=false", "-deps")
		list.Dir = filepath.Join("../..", dir)
		linked := string(must.Get(list.Output())(t))
		must.Contain(t, linked, module+"/witness/client")
		for path := range strings.FieldsSeq(linked) {
			own, isOurs := strings.CutPrefix(path, module+"/")
			if isOurs && own != dir && !isWithinAny(own, allowed) {
				t.Errorf("%s links %s", dir, own)
			}
		}
	}
}

func isWithinAny(path string, dirs []string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return isWithin(path, dir) })
}
