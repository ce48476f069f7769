package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/cluster/adopt"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
)

// newAdoptFixture returns a fixture whose witnesses have a CA and API addresses, and changes to an
// empty working directory.
func newAdoptFixture(t *testing.T) *remediationFixture {
	w := newRemediationFixture(t)
	w.installCA()
	w.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) {
		for i := range n.Witnesses {
			n.Witnesses[i].API = fmt.Sprintf("https://10.1.0.%d:8080", i+1)
		}
	})
	t.Chdir(t.TempDir())
	return w
}

func TestAdoptRecordsSites(t *testing.T) {
	w := newAdoptFixture(t)
	must.WriteFile(t, "corosync.conf", corosyncConf)
	siteOf := func(name string) string {
		return (&adopt.Cluster{Config: *w.mem.State().Config}).Host(name).Site
	}
	const command = "cluster adopt --corosync corosync.conf "
	if out := w.runCommand(command + "--site n9=east"); !strings.Contains(out, "no such host") {
		t.Errorf("a site for an unknown host: %s", out)
	}
	out := w.runCommand(command + `--site n1=east < \n\n`)
	if siteOf("n1") != "east" || !strings.Contains(out, "n2 has no site") {
		t.Errorf("n1 is at %q: %s", siteOf("n1"), out)
	}
	out = w.runCommand(command + `--site n2=west < \n\n`)
	if got := siteOf("n1") + " " + siteOf("n2"); got != "east west" || strings.Contains(out, "has no site") {
		t.Errorf("after the second run the sites are %q: %s", got, out)
	}
}

func TestPromptSitesOffersTheWitnessSites(t *testing.T) {
	var prompts strings.Builder
	a := &app{stdin: strings.NewReader("south\n"), err: &prompts}
	found := &adopt.Cluster{Config: witness.Config{Hosts: []host.Host{{Name: "pg1", Site: "north"}, {Name: "pg2"}}}}
	must.NoError(t, a.promptSites(found, []adminapi.WitnessInfo{{Site: "north"}, {Site: "south"}, {Site: "south"}}))
	if found.Host("pg2").Site != "south" ||
		!strings.HasSuffix(prompts.String(), "[the witnesses are at north, south]: ") {
		t.Errorf("prompts %q, hosts %+v", prompts.String(), found.Config.Hosts)
	}
}
