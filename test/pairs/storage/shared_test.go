//go:build integration

package storage

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// TestSharedDisk has two ZFS heads on one disk of an array, with nothing but its reservations to keep them apart: nobody is
// powered off, and no guard resets.
func TestSharedDisk(t *testing.T) {
	needFull(t)
	const (
		head  = "QUORATE_LEASE=store " + shipped + "/head " + shipped + "/zfs.conf "
		keys  = "sg_persist -nk /dev/sda >/dev/null || true; sg_persist -nk /dev/sda"
		write = "dd if=/dev/zero of=/dev/sda bs=512 seek=1 count=1 oflag=direct" // ZFS leaves the first 8 KiB alone
	)
	p := newPair(t, shipped+"/zfs.conf", "fencing: none, ttl: 30s")
	array := newGuest(t, p.lab, "array", 9)
	array.powerOn()
	for _, g := range p.heads {
		g.files["/etc/quorate/agent.yaml"] += "reset: none\n"
		g.powerOn()
	}
	array.wait("true")
	array.sh(". " + shipped + `/iscsi.conf; QUORATE_LEASE=array ADDRESS=10.0.9.9 DEVICE=/dev/vdb INITIATORS="iqn.2026-01.org.example:a iqn.2026-01.org.example:b"; . ` + shipped + "/parts/iscsi; iscsi_up")
	for _, g := range p.heads {
		g.wait("true")
		g.sh("portal=10.0.9.9; " + login + ". " + shipped + `/zfs.conf; mkdir -p ${DISKS%/*} /run/lock/zfs; ln -s /dev/sda $DISKS; modprobe fuse; zfs-fuse --no-kstat-mount -m 16 >/dev/null 2>&1`)
		g.wait("zpool list")
	}
	p.heads[0].sh("zpool create -f -o cachefile=none tank /dev/sda; zpool export tank")
	p.enableAgents()
	refuses := func(g *guest, script, says string) {
		t.Helper()
		if out, err := g.try(t.Context(), script); err == nil || !strings.Contains(out, says) {
			t.Fatalf("%s: %s: %q, %v", g.Name(), script, out, err)
		}
	}

	old, epoch := p.heal()
	next := p.other(old)
	if epoch != 1 {
		t.Fatalf("epoch %d before any fault", epoch)
	}
	old.sh("echo one >/tank/file; sync /tank/file")
	must.NoError(t, lab.CheckContains(next.sh(keys), "1 registered", " 0x1\n"))
	refuses(next, write, "Invalid exchange")
	refuses(next, "QUORATE_EPOCH=1 "+head+"promote", "does not hold")
	refuses(next, "zpool list tank", "no such pool")

	// The holder keeps the pool imported beyond its lease, since nothing runs there that would tell it.
	old.sh(freeze)
	p.serving(next)
	must.NoError(t, lab.CheckContains(next.sh("cat /tank/file; echo two >>/tank/file; sync /tank/file; "+keys), "one\n", "1 registered", " 0x2\n"))
	old.wait(keys, " 0x2\n")
	refuses(old, write, "Invalid exchange")
	refuses(old, "QUORATE_EPOCH=1 "+head+"promote", "does not hold")
	// Nor does it register if it was held up just after its look at the lease.
	refuses(old, `fail() { echo "$*"; exit 1; }; mine=/run/late QUORATE_EPOCH=1; . `+shipped+"/zfs.conf; . "+shipped+"/parts/reservation; reservation_up", "later epoch")
	refuses(old, write, "Invalid exchange")

	next.sh("zpool scrub tank")
	next.wait("zpool status tank", "scrub completed", "with 0 errors", "No known data errors")
	next.sh("kill $(busybox pidof witness-agent)") // its guard takes no notice
	next.wait(keys, "NO registered")
	refuses(next, "zpool list tank", "no such pool")
}
