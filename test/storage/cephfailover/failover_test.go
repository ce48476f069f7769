//go:build integration

package cephfailover

import (
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/storage/cephlab"
)

// claimsPowerOff matches the texts that would be wrong for a host that is fenced only from Ceph.
var claimsPowerOff = regexp.MustCompile(`.*(powered off|confirmed off|gw1 is off|power-off of|\| off ).*`)

func TestFrozenPrimary(t *testing.T) {
	f := newFixture(t)
	f.waitForVerifiedAddresses(t, f.a)
	t.Log(f.Ctl(t, "cluster", "show", "disk"))
	writer := f.a.startWriter(t)
	must.Equal(t, f.canOverwrite(t, writer), true, "the check detects the writes of an unfenced host")

	f.a.freezeAgent(t)
	f.waitForPrimary(t, f.b)
	must.Equal(t, f.hasVIP(t, f.a), false)
	must.Equal(t, f.canOverwrite(t, writer), false, "the former primary can write")
	must.NoError(t, lab.CheckContains(writer.Output(), "write failed")) // Its qemu-nbd is still running.
	f.WaitCtlOutput(t, cephlab.Timeout, "Ceph blocklist (confirmed)", "fence", "status", "gw1")
	for _, command := range []string{
		"status", "cluster show disk", "fence status", "fence test gw1", "events", "doctor", "cluster explain disk",
	} {
		out, _ := f.CtlWithInput(t, "", strings.Fields(command)...)
		t.Logf("witnessctl %s\n%s", command, out)
		if line := claimsPowerOff.FindString(out); line != "" {
			t.Errorf("witnessctl %s claims a power-off: %s", command, line)
		}
	}
	for command, rule := range map[string]string{
		"fence on gw1":            "fence.storage-only",
		"fence reboot gw1 --yes":  "fence.storage-only",
		"fence unblock gw1 --yes": "unblock.stopped",
	} {
		out, _ := f.CtlWithInput(t, "", strings.Fields(command+" --reason test")...)
		must.NoError(t, lab.CheckContains(out, rule))
	}

	f.ceph.Ceph(t, "osd", "blocklist", "rm", f.a.IP())
	f.WaitCtlOutput(t, cephlab.Timeout, "may be able to write to Ceph again", "events")
	f.WaitCtlOutput(t, cephlab.Timeout, "is fenced from its storage",
		"fence", "off", "gw1", "--allow-storage", "--yes", "--override", "fence.rate", "--reason", "test")

	f.a.KillAll(t)
	f.a.MustStart(t, f.a.agent)
	f.unblock(t, f.a)
	f.Ctl(t, "switchover", "disk", "--to", "a", "--reason", "test")
	f.waitForPrimary(t, f.a)
	// The failover has tested the device of gw1.
	f.WaitCtlOutput(t, cephlab.Timeout, `"host": "automatic"`, "cluster", "show", "disk", "-o", "json")
}

// The primary, its BMC and the Raft leader are cut off together, but the primary still reaches Ceph.
func TestSiteIsCutOff(t *testing.T) {
	f := newFixture(t)
	bmc := f.Lab.AddBMC(t, 1, f.a.Host)
	f.Apply(t, strings.NewReplacer(
		"devices:\n", "devices:\n"+bmc.DeviceYAML("bmc")+"\n",
		"{level: 1, device: ceph-gw1}", "{level: 1, device: bmc}, {level: 2, device: ceph-gw1}",
	).Replace(f.manifest))
	leader := f.WaitLeader(t)
	others := f.Others(leader)
	f.Lab.AddWAN(t, lab.GoodLink).Place(t, "remote", others[0].Host, others[1].Host)
	writer := f.a.startWriter(t)
	must.Equal(t, f.canOverwrite(t, writer), true, "the check detects the writes of an unfenced host")

	site := []*lab.Host{f.a.Host, bmc.Host, leader.Host}
	f.Lab.Partition(t, site, []*lab.Host{f.b.Host, others[0].Host, others[1].Host})
	f.waitForPrimary(t, f.b)
	must.Equal(t, f.isBlocklisted(t, f.a), true)
	must.Equal(t, f.hasVIP(t, f.a), false)
	must.Equal(t, f.canOverwrite(t, writer), false, "the former primary can write")

	for _, h := range site {
		f.Lab.Heal(t, h)
	}
	f.WaitCtlOutput(t, cephlab.Timeout, "was already on", "fence", "on", "gw1", "--reason", "test")
	f.unblock(t, f.a)
	f.Ctl(t, "switchover", "disk", "--to", "a", "--reason", "test")
	f.waitForPrimary(t, f.a)
}
