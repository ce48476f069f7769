//go:build integration

package storage

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

func skipUnlessFullRun(t *testing.T) {
	t.Helper()
	if !isFullRun {
		t.Skip("`make integration RUN=pairs` runs this one: its machines take minutes")
	}
}

// iscsiLoginScript attaches the iSCSI target at $portal to a guest as /dev/sda.
const iscsiLoginScript = `modprobe -a iscsi_tcp sd_mod; echo InitiatorName=iqn.2026-01.org.example:$name >/etc/iscsi/initiatorname.iscsi; iscsid
iscsiadm -m node -T iqn.2026-01.org.example:store -p $portal -o new; iscsiadm -m node -l
until [ -b /dev/sda ]; do sleep 1; done
`

// delayClientTracking makes nfsdcld start slowly, as it does on a busy host.
const delayClientTracking = `mv /sbin/nfsdcld /sbin/nfsdcld.real
printf '#!/bin/sh\nsleep 5\nexec /sbin/nfsdcld.real "$@"\n' >/sbin/nfsdcld; chmod +x /sbin/nfsdcld
`

// TestNFSAndISCSIFailover lets the kernel's own NFS and iSCSI clients write numbers during a power
// loss and a switchover of the storage servers (heads). No client may see an error, and no
// completed write may be missing.
func TestNFSAndISCSIFailover(t *testing.T) {
	skipUnlessFullRun(t)
	for _, testCase := range []struct{ name, format, open, write, read string }{
		{
			"nfs", "mkfs.ext4 -q /dev/drbd0; mount /dev/drbd0 /mnt; mkdir -m 777 /mnt/export; umount /mnt",
			// If the client loses its lock, every later write to the file fails.
			"mount -t nfs4 -o sync,timeo=50 10.0.9.100:/ /mnt; exec 9>/mnt/numbers; flock 9",
			"echo $i >&9", "grep -q WRITE /proc/locks; cat /srv/store/export/numbers",
		},
		{
			"iscsi", "true", "portal=10.0.9.100; " + iscsiLoginScript,
			"echo $i | dd of=/dev/sda bs=512 seek=$i oflag=direct conv=sync,nocreat status=none",
			"dd if=/dev/vdb bs=1M count=1 iflag=direct status=none | tr -d '\\0'",
		},
	} {
		t.Run(testCase.name, func(t *testing.T) {
			p := newDRBDPair(t, installedDir+"/"+testCase.name+".conf", testCase.format, nil)
			client := newGuest(t, p.lab, "user", 9)
			client.powerOn()
			first, _ := p.restoreHealth()
			client.waitForOutput("true")
			client.runScript(fmt.Sprintf("%s\n(i=1; while %s; do echo $i >>/run/done; i=$((i+1)); sleep 0.5; done; "+
				"echo failed >>/run/done) >/dev/console 2>&1 &", testCase.open, testCase.write))
			waitForMoreWrites := func(after string, began time.Time) (n int) {
				client.waitForOutput("test -s /run/done")
				n = must.Get(strconv.Atoi(strings.TrimSpace(client.runScript("tail -1 /run/done"))))(t) + 2
				client.waitForOutput(fmt.Sprintf("grep -xE 'failed|%d' /run/done", n))
				if strings.Contains(client.runScript("tail -1 /run/done"), "failed") {
					t.Log(p.peerOf(first).runScript("uname -r; dmesg | grep -i nfs || true"))
					t.Fatalf("the client has seen an error after %s", after)
				}
				t.Logf("it writes %.0f s after %s", time.Since(began).Seconds(), after)
				return n
			}
			waitForMoreWrites("the start", time.Now())

			p.peerOf(first).runScript(delayClientTracking)
			began := time.Now()
			p.cutPower(first)
			p.waitUntilServing(p.peerOf(first))
			waitForMoreWrites("a power loss", began)

			second, _ := p.restoreHealth()
			began = time.Now()
			p.witnesses.Ctl(t, "switchover", "store", "--by", "anna", "--reason", "test")
			p.waitUntilServing(p.peerOf(second))
			n := waitForMoreWrites("a switchover", began)
			if second.isOff() {
				t.Log("the old head was too slow to step down, and was reset")
			}
			got := strings.Fields(p.peerOf(second).runScript(testCase.read))
			for i := range n {
				if i >= len(got) || got[i] != strconv.Itoa(i+1) {
					t.Fatalf("%d writes were completed, and the head has %v", n, got)
				}
			}
		})
	}
}
