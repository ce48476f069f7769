//go:build integration

package storage

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// TestSharedDisk runs two ZFS heads on one disk of a storage array. Only SCSI reservations keep the
// former primary from writing: no host is powered off, and self-fencing resets no machine.
func TestSharedDisk(t *testing.T) {
	skipUnlessFullRun(t)
	const (
		head = "QUORATE_LEASE=store " + installedDir + "/head " + installedDir + "/zfs.conf "
		keys = "sg_persist -nk /dev/sda >/dev/null || true; sg_persist -nk /dev/sda"
		// ZFS does not use the first 8 KiB.
		write = "dd if=/dev/zero of=/dev/sda bs=512 seek=1 count=1 oflag=direct"
	)
	p := newPair(t, installedDir+"/zfs.conf", "fencing: none, ttl: 30s")
	array := newGuest(t, p.lab, "array", 9)
	array.powerOn()
	for _, g := range p.heads {
		g.files["/etc/quorate/agent.yaml"] += "reset: none\n"
		g.powerOn()
	}
	array.waitForOutput("true")
	array.runScript(". " + installedDir + `/iscsi.conf; QUORATE_LEASE=array ADDRESS=10.0.9.9 DEVICE=/dev/vdb ` +
		`INITIATORS="iqn.2026-01.org.example:a iqn.2026-01.org.example:b"; . ` + installedDir +
		"/parts/iscsi; iscsi_up")
	for _, g := range p.heads {
		g.waitForOutput("true")
		g.runScript("portal=10.0.9.9; " + iscsiLoginScript + ". " + installedDir +
			`/zfs.conf; mkdir -p ${DISKS%/*} /run/lock/zfs; ln -s /dev/sda $DISKS; modprobe fuse; zfs-fuse ` +
			`--no-kstat-mount -m 16 >/dev/null 2>&1`)
		g.waitForOutput("zpool list")
	}
	p.heads[0].runScript("zpool create -f -o cachefile=none tank /dev/sda; zpool export tank")
	p.enableAgents()
	expectFailure := func(g *guest, script, wantOutput string) {
		t.Helper()
		if out, err := g.tryScript(t.Context(), script); err == nil || !strings.Contains(out, wantOutput) {
			t.Fatalf("%s: %s: %q, %v", g.Name(), script, out, err)
		}
	}

	old, epoch := p.restoreHealth()
	next := p.peerOf(old)
	if epoch != 1 {
		t.Fatalf("epoch %d before any fault", epoch)
	}
	old.runScript("echo one >/tank/file; sync /tank/file")
	must.NoError(t, lab.CheckContains(next.runScript(keys), "1 registered", " 0x1\n"))
	expectFailure(next, write, "Invalid exchange")
	expectFailure(next, "QUORATE_EPOCH=1 "+head+"promote", "does not hold")
	expectFailure(next, "zpool list tank", "no such pool")

	// The frozen agent cannot react, so the old primary keeps the pool imported after its lease has
	// expired.
	old.runScript(freezeAgentScript)
	p.waitUntilServing(next)
	must.NoError(t, lab.CheckContains(next.runScript("cat /tank/file; echo two >>/tank/file; sync /tank/file; "+keys),
		"one\n", "1 registered", " 0x2\n"))
	old.waitForOutput(keys, " 0x2\n")
	expectFailure(old, write, "Invalid exchange")
	expectFailure(old, "QUORATE_EPOCH=1 "+head+"promote", "does not hold")
	// The old primary must not register its key even if it was delayed just after it checked the
	// lease.
	expectFailure(old, `fail() { echo "$*"; exit 1; }; mine=/run/late QUORATE_EPOCH=1; . `+installedDir+
		"/zfs.conf; . "+installedDir+"/parts/reservation; reservation_up", "later epoch")
	expectFailure(old, write, "Invalid exchange")

	next.runScript("zpool scrub tank")
	next.waitForOutput("zpool status tank", "scrub completed", "with 0 errors", "No known data errors")
	next.runScript("kill $(busybox pidof witness-agent)") // The self-fencing process does not react to this.
	next.waitForOutput(keys, "NO registered")
	expectFailure(next, "zpool list tank", "no such pool")
}
