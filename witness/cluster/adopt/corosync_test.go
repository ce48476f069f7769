package adopt

import (
	"errors"
	"os/exec"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/manifest"
)

const twoNodes = `# by hand
totem {
  version: 2
  cluster_name: hacluster
  config_version: 7
}
nodelist {
  node {
    ring0_addr: 10.1.0.1
    ring1_addr: 10.2.0.1
    name: n1
    nodeid: 1
  }
  node {
    ring0_addr: n2
    nodeid: 2
  }
}
quorum {
  provider: corosync_votequorum
  two_node: 1
  wait_for_all: 1
  device {
    model: net
    net {
      host: old.example.org
      algorithm: ffsplit
    }
  }
}
`

func fakeLookup(name string) ([]string, error) {
	if name == "n2" {
		return []string{"10.1.0.2"}, nil
	}
	return nil, errors.New("no such host")
}

func TestCorosync(t *testing.T) {
	c := must.Get(ReadCorosync(Source{"corosync.conf", []byte(twoNodes)}, fakeLookup))(t)
	text := must.Get(manifest.Render(&c.Config))(t)
	const want = `hosts:
  - name: n1
    addresses:
      - 10.1.0.1
      - 10.2.0.1
  - name: n2
    addresses:
      - 10.1.0.2
clusters:
  - name: hacluster
    kind: corosync
    members:
      - name: n1
        host: n1
        node_id: 1
      - name: n2
        host: n2
        node_id: 2
`
	if string(text) != want {
		t.Errorf("got\n%s", text)
	}
	if len(c.Notes) != 1 || !strings.Contains(c.Notes[0], "old.example.org") {
		t.Errorf("notes: %q", c.Notes)
	}

	// The setting two_node silently disables a quorum device, so it is removed. The other settings
	// stay.
	conf, version := c.WithQuorumDevice("witness", "ffsplit")
	head, _, _ := strings.Cut(twoNodes, "quorum {")
	const quorum = `quorum {
  provider: corosync_votequorum
  wait_for_all: 1
  device {
    model: net
    timeout: 5000
    sync_timeout: 15000
    votes: 1
    net {
      host: witness
      algorithm: ffsplit
      tls: required
      tie_breaker: lowest
    }
  }
}
`
	if want := strings.Replace(head, "config_version: 7", "config_version: 8", 1) + quorum; conf != want ||
		version != 8 {
		t.Errorf("version %d, got\n%s", version, conf)
	}

	script := c.NodeScript(QuorumDevice{
		Host:         "witness",
		Addresses:    []string{"10.0.1.11", "10.0.2.11"},
		Algorithm:    "ffsplit",
		CACert:       []byte("CA\n"),
		ClientPKCS12: []byte("P12"),
	})
	if i := strings.IndexByte(string(script), '@'); i >= 0 && strings.Contains(string(script), "@NAME@") {
		t.Error("a placeholder is left")
	}
	if !strings.Contains(string(script), "2) witnesses='10.0.2.11 10.0.1.11' ;;") {
		t.Error("both nodes connect to the same witness first, want different witnesses")
	}
	check := exec.CommandContext(t.Context(), "sh", "-n")
	check.Stdin = strings.NewReader(string(script))
	if out, err := check.CombinedOutput(); err != nil {
		t.Errorf("the script is none: %v\n%s", err, out)
	}
}

func TestNodesAvoidTheWitnessAtAnotherNodesSite(t *testing.T) {
	c := must.Get(ReadCorosync(Source{"corosync.conf", []byte(twoNodes)}, fakeLookup))(t)
	c.SetSite(c.Config.Hosts[0].Name, "south")
	c.SetSite(c.Config.Hosts[1].Name, "north")
	script := c.NodeScript(QuorumDevice{
		Addresses: []string{"w1", "w2", "w3"},
		Sites:     map[string]string{"w1": "north", "w2": "south", "w3": "west"},
	})
	must.Contain(t, string(script), "1) witnesses='w2 w3 w1'", "2) witnesses='w1 w3 w2'")
}

func TestCorosyncErrors(t *testing.T) {
	_, err := ReadCorosync(Source{
		"c",
		[]byte("nodelist {\n node {\n  ring0_addr: nobody\n  nodeid: 1\n }\n node {\n  ring0_addr: 10.0.0.1\n }\n}\n"),
	}, fakeLookup)
	for _, want := range []string{
		"cluster_name",
		"line 2: cannot resolve ring0_addr nobody",
		"line 6: this node has no nodeid",
		"nodelist has 1",
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("nothing about %q in\n%v", want, err)
		}
	}
	for _, text := range []string{"}", "totem {", "totem", "a {\n}\n}"} {
		if _, err := ReadCorosync(Source{"c", []byte(text)}, fakeLookup); err == nil {
			t.Errorf("%q was accepted, want an error", text)
		}
	}
}
