package cli

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster/adopt"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
)

// TestBMCFromFlagOrPrompt checks that a BMC can come from a flag or a prompt, and that invalid
// addresses are rejected.
func TestBMCFromFlagOrPrompt(t *testing.T) {
	for _, c := range []struct {
		bmc, typed, want string
	}{
		{"ipmi://fence@10.0.1.121", "secret\n", ""},
		{"", "ipmi://fence@10.0.1.121\nsecret\n", ""},
		{"", "", "no fence device was given for host pg1"},
		{"ipmi://fence@10.0.1.121", "", "cannot read your answer"},
		{"ipmi://10.0.1.121", "secret\n", "is invalid. Use https://USER@ADDRESS"},
		{"ipmi://fence:secret@10.0.1.121", "", "must not contain a password"},
	} {
		a := &app{stdin: strings.NewReader(c.typed), err: io.Discard}
		found := &adopt.Cluster{
			Config: witness.Config{Hosts: []host.Host{{Name: "pg1", Addresses: []string{"10.0.1.21"}}}},
		}
		given := map[string]string{}
		if c.bmc != "" {
			given["pg1"] = c.bmc
		}
		err := a.askBMCs(t.Context(), found, given, false)
		if c.want != "" {
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%q, %q: %v, want %q", c.bmc, c.typed, err, c.want)
			}
			continue
		}
		if err != nil || len(found.Config.Devices) != 1 {
			t.Errorf("%q, %q: %v", c.bmc, c.typed, err)
			continue
		}
		d, h := found.Config.Devices[0], found.Config.Hosts[0]
		hasSettings := d.Settings["address"] == "10.0.1.121" && d.Settings["user"] == "fence" &&
			d.Settings["password"] == "secret"
		isAssigned := len(h.Fence) == 1 && h.Fence[0].Device == d.Name
		if d.Driver != "ipmi" || !hasSettings || !isAssigned {
			t.Errorf("%q: %+v %+v", c.bmc, d, h)
		}
	}
	a := &app{err: io.Discard}
	err := a.askBMCs(t.Context(), &adopt.Cluster{}, map[string]string{"pg9": "ipmi://a@b"}, true)
	if err == nil || !strings.Contains(err.Error(), "no such host") {
		t.Errorf("got %v for a BMC of an unknown host, want a no such host error", err)
	}
}

const corosyncConf = `totem {
  version: 2
  cluster_name: files
}
nodelist {
  node {
    ring0_addr: 10.3.0.1
    name: n1
    nodeid: 1
  }
  node {
    ring0_addr: 10.3.0.2
    name: n2
    nodeid: 2
  }
}
quorum {
  provider: corosync_votequorum
  two_node: 1
}
`

// TestAdoptCorosync checks that a dry run changes nothing. A real run adds the BMC that was typed,
// keeps the existing configuration, and names the node that has no BMC.
func TestAdoptCorosync(t *testing.T) {
	w := newRemediationFixture(t)
	w.installCA()
	w.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) {
		for i := range n.Witnesses {
			n.Witnesses[i].API = fmt.Sprintf("https://10.1.0.%d:8080", i+1)
		}
	})
	t.Chdir(t.TempDir())
	must.WriteFile(t, "corosync.conf", corosyncConf)
	before := w.mem.State().Index
	dry := w.runCommand("cluster adopt --corosync corosync.conf --dry-run")
	for _, want := range []string{"kind: corosync", "#     device {", "#         host: witness"} {
		if !strings.Contains(dry, want) {
			t.Errorf("the output of the dry run does not contain %q:\n%s", want, dry)
		}
	}
	if files, _ := os.ReadDir("."); w.mem.State().Index != before || len(files) != 1 ||
		strings.Contains(dry, "two_node") {
		t.Errorf("the dry run did something, or keeps two_node: %v\n%s", files, dry)
	}
	out := w.runCommand(`cluster adopt --corosync corosync.conf < ipmi://fence@10.0.1.121\nsecret\n\n`)
	cfg := w.mem.State().Config
	hasAllObjects := len(cfg.Clusters) == 2 && len(cfg.Hosts) == 5 && len(cfg.Devices) == 4
	if !hasAllObjects || len(cfg.Hosts[3].Fence) != 1 || len(cfg.Hosts[4].Fence) != 0 {
		t.Fatalf("%+v\n%s", cfg, out)
	}
	if !strings.Contains(out, "cannot fence n2, because no BMC") ||
		!strings.Contains(out, "ssh root@n1 sh < files.sh") {
		t.Error(out)
	}
	again := w.runCommand(`cluster adopt --corosync corosync.conf --bmc n2=ipmi://fence@10.0.1.122 < \nother\n`)
	if cfg = w.mem.State().Config; len(cfg.Hosts[3].Fence) != 1 || len(cfg.Hosts[4].Fence) != 1 {
		t.Errorf("the second time: %+v\n%s", cfg.Hosts, again)
	}
}
