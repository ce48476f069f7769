package fenceagent

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
)

// armedNode has the files, links (after "->") and program outputs of a node with diskless SBD.
var armedNode = map[string]string{
	"proc/7/exe":                           "->/usr/sbin/sbd",
	"proc/7/cmdline":                       "sbd: inquisitor\x00\x00",
	"proc/7/fd/4":                          "->/dev/watchdog",
	"proc/8/exe":                           "->/usr/sbin/sbd",
	"proc/8/cmdline":                       "sbd: watcher: Pacemaker\x00",
	"proc/9/exe":                           "->/usr/sbin/sbd",
	"proc/9/cmdline":                       "sbd: watcher: Cluster\x00",
	"etc/default/sbd":                      "#SBD_DEVICE=\"/dev/sda1\"\nSBD_OPTS=\n",
	"sys/class/watchdog/watchdog0/state":   "active\n",
	"sys/class/watchdog/watchdog0/timeout": "20\n",
	"cibadmin":                             propertyXML("no-quorum-policy", "stop"),
	"corosync-cmapctl":                     armedCmap,
}

const armedCmap = `quorum.device.model (str) = net
quorum.device.sync_timeout (u32) = 15000
runtime.config.totem.consensus (u32) = 3600
runtime.config.totem.token (u32) = 3000
`

func propertyXML(name, value string) string {
	return `<crm_config><cluster_property_set><nvpair name="` + name + `" value="` + value +
		`"/></cluster_property_set></crm_config>`
}

// nodeWith returns armedNode with some entries replaced.
func nodeWith(t *testing.T, changes map[string]string) localNode {
	files, root := maps.Clone(armedNode), t.TempDir()
	maps.Copy(files, changes)
	for name, content := range files {
		path := filepath.Join(root, name)
		must.NoError(t, os.MkdirAll(filepath.Dir(path), 0o755))
		if target, isLink := strings.CutPrefix(content, "->"); isLink {
			must.NoError(t, os.Symlink(target, path))
		} else {
			must.WriteFile(t, path, content)
		}
	}
	run := func(_ context.Context, argv ...string) (string, error) { return files[argv[0]], nil }
	return localNode{root: root, run: run}
}

func TestInspectSBD(t *testing.T) {
	want := api.SBDStatus{
		WatchdogTimeout:   fromMilliseconds(20_000),
		SyncTimeout:       fromMilliseconds(15_000),
		MembershipTimeout: fromMilliseconds(6600),
	}
	if got := nodeWith(t, nil).inspectSBD(t.Context()); got != want {
		t.Errorf("an armed node: %+v", got)
	}
	for problem, changes := range map[string]map[string]string{
		"sbd is not running": {"proc/7/exe": "->/tmp/impostor"},
		"SBD_PACEMAKER":      {"proc/8/cmdline": ""},
		"shared disk": {
			"proc/10/exe":     "->/usr/sbin/sbd",
			"proc/10/cmdline": "sbd: watcher: /dev/sda1 - slot: 0",
		},
		"only on diskless SBD": {"etc/default/sbd": `SBD_DEVICE="/dev/sda1"`},
		"debug mode":           {"etc/default/sbd": `SBD_OPTS="-v -ZZ"`},
		"SBD_WATCHDOG_DEV":     {"proc/7/fd/4": "->/dev/null"},
		"watchdog1 as":         {"proc/7/fd/4": "->/dev/watchdog1"},
		"watchdog0 as":         {"sys/class/watchdog/watchdog0/state": "inactive"},
		"softdog":              {"sys/class/watchdog/watchdog0/identity": "Software Watchdog"},
		"two_node":             {"corosync-cmapctl": armedCmap + "quorum.two_node (u8) = 1\n"},
		"last_man_standing":    {"corosync-cmapctl": armedCmap + "quorum.last_man_standing (u8) = 1\n"},
		"no quorum device":     {"corosync-cmapctl": ""},
		"no-quorum-policy":     {"cibadmin": propertyXML("no-quorum-policy", "ignore")},
		"maintenance-mode":     {"cibadmin": propertyXML("maintenance-mode", "TRUE")},
		"stonith-enabled":      {"cibadmin": propertyXML("stonith-enabled", "false")},
		"cannot be read":       {"cibadmin": ""},
	} {
		must.Contain(t, nodeWith(t, changes).inspectSBD(t.Context()).Problem, problem)
	}
}

// runOn makes the agent run on a node with the given name and state.
func runOn(t *testing.T, name string, node localNode) {
	realHostname, realNode := hostname, thisNode
	t.Cleanup(func() { hostname, thisNode = realHostname, realNode })
	hostname = func() (string, error) { return name, nil }
	thisNode = node
}

func TestSelfFencingReleasesPacemaker(t *testing.T) {
	for name, hasDevices := range map[string]bool{"unreachable BMC": true, "no fence device": false} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t, func(c *witness.Config) {
				if !hasDevices {
					c.Hosts[0].Fence = nil
					c.Hosts[1].Fence = nil
				}
			})
			runOn(t, "n1", nodeWith(t, nil))
			must.Contain(t, p.startAgent("action=monitor\ncluster=pair")(), "exit 0", "SBD would reset n1 within")
			p.loseNode1()
			runOn(t, "n2", nodeWith(t, nil))
			must.Contain(t, p.startAgent("timeout=0.3\naction=reboot\nplug=n1")(), "exit 1",
				"The witnesses also cannot confirm yet that SBD has reset the node")

			before := p.mem.State().Index
			wait := p.startAgent("action=reboot\nplug=n1")
			p.waitUntil("a request", func() bool { return p.mem.State().Index > before })
			p.mem.Advance(time.Minute)
			p.mem.Do(t, entry.Noop{})
			must.Contain(t, wait(), "exit 0", "n1 is already fenced, so no power-off is needed. Its SBD watchdog")
			if p.mem.State().Host("n1").Fenced || p.countRequests(cluster.RequestFenceOn) > 0 {
				t.Error("a reset by SBD was treated as a power-off")
			}
		})
	}
}
