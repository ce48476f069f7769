//go:build integration

package hybrid

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
)

// readMetadata returns the Windows ACL that a client sees for report.txt, and all its attributes.
func (d *deployment) readMetadata(t *testing.T, primary *gateway) string {
	t.Helper()
	return d.runSMBACLs(t) + primary.runShell(t, "cd /srv/files/share; getfattr -d -m - -e hex report.txt | sort")
}

func (d *deployment) runSMBACLs(t *testing.T, args ...string) string {
	t.Helper()
	argv := []string{"smbcacls", "-U", login, "--numeric", "//" + serviceName + "/files", "report.txt"}
	return lab.WaitText(t, timeout, func(ctx context.Context) (string, error) {
		return d.Client.TryRun(ctx, append(argv, args...)...)
	})
}

// createReport creates report.txt with ACLs, a stream and an attribute, and returns its metadata.
// The metadata changes after the content was replicated, and must be replicated on its own.
func (d *deployment) createReport(t *testing.T) string {
	t.Helper()
	d.waitPut(t, "report.txt")
	d.cloud.runShell(t, "files-data sync")
	d.waitSMB(t, "put report.txt report.txt:note; setea report.txt team sales")
	d.runSMBACLs(t, "--add", "ACL:S-1-22-1-2002:0/0/0x00120089")
	metadata := d.readMetadata(t, d.premises)
	must.Contain(t, metadata, "S-1-22-1-2002", "security.NTACL", "posix_acl_access", "DosStream.note", "user.team")
	return metadata
}

// writeDuring writes files while action runs, and returns those that were acknowledged.
func (d *deployment) writeDuring(t *testing.T, prefix string, action func()) (acknowledged []string) {
	ctx, cancel := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	writer.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			if name := fmt.Sprintf("%s-%d.txt", prefix, i); d.putFile(t.Context(), name) == nil {
				acknowledged = append(acknowledged, name)
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
	defer writer.Wait()
	defer cancel()
	action()
	cancel()
	writer.Wait()
	return acknowledged
}

func TestSwitchoverAndBack(t *testing.T) {
	d := deployExample(t)
	metadata := d.createReport(t)
	t.Log(d.Ctl(t, "cluster", "show", "files"))
	must.Equal(t, d.queryOverview(t).Cluster.Health.Status.OK(), false, "without automatic failover")
	must.Contain(t, d.runPlan(t, false, "files", "--to", "cloud"), "must verify its copy")

	rounds := 2
	if lab.IsFullRun() {
		rounds = 6
	}
	written := []string{"report.txt"}
	from, to := d.premises, d.cloud
	for round := range rounds {
		written = append(written, d.writeDuring(t, fmt.Sprint(round), func() {
			must.Contain(t, d.runPlan(t, true, "files-to-"+to.member), "has every write of the primary")
			d.waitServing(t, to)
		})...)
		must.Equal(t, d.findLost(t, written...), "", "as the lost files")
		must.Equal(t, d.readMetadata(t, to), metadata)
		d.waitReplicating(t, from)
		must.Equal(t, from.runShell(t, "ls /srv/files/unreplicated"), "")
		from, to = to, from
	}
	must.Equal(t, len(written) > 1, true, "for whether the client has written")
	t.Logf("%d switchovers with %d acknowledged files", rounds, len(written))
}

func TestStoppedSwitchover(t *testing.T) {
	d := deployExample(t)
	epoch := d.queryOverview(t).Cluster.Epoch
	d.cloud.runShell(t, `cp /etc/samba/smb.conf /root
		printf '%s\n' 'vfs objects = acl_tdb' 'write list = alice' 'strict sync = no' >>/etc/samba/smb.conf
		systemctl disable --now files-sync.timer`)
	must.Contain(t, d.runPlan(t, false, "files-to-cloud"), "acl_tdb", "write list", "strict sync", "files-sync.timer")
	d.cloud.runShell(t, "cp /root/smb.conf /etc/samba; systemctl enable files-sync.timer")

	// A damaged copy stops the plan before clients notice, and the next snapshot repairs the copy.
	d.cloud.runShell(t, "files-data sync; cd /srv/files/current;"+corruptFile)
	must.Contain(t, d.runPlan(t, false, "files-to-cloud"), "different content 'probe.txt'")
	d.waitPut(t, "before.txt")
	d.cloud.runShell(t, "files-data sync; files-data verify")

	// The last transfer fails while the share is read-only.
	d.Lab.Cut(t, d.premises.Host, d.cloud.Host)
	must.Contain(t, d.runPlan(t, false, "files-to-cloud"), "ssh exited")
	must.Equal(t, d.findLost(t, "before.txt"), "")
	must.Equal(t, d.putFile(t.Context(), "refused.txt") != nil, true, "for whether a write is refused")
	d.WaitCtlOutput(t, timeout, "files-resume", "cluster", "show", "files")
	d.Lab.Heal(t, d.cloud.Host)

	// A copy that was verified for a canceled switchover is not promoted after writes have resumed.
	d.cloud.runShell(t, "files-data release-final")
	const monitor = "QUORATE_MEMBER=cloud files-ha monitor"
	must.Equal(t, strings.Contains(d.cloud.runShell(t, monitor), "unfit="), false, "after the verification")
	d.cloud.runShell(t, "files-data sync")
	d.runPlan(t, true, "files-resume")
	must.Contain(t, d.cloud.runShell(t, monitor), "unfit=")
	d.waitServing(t, d.premises)
	must.Equal(t, d.queryOverview(t).Cluster.Epoch, epoch)

	// After a crash of Samba, the primary restarts with its own files.
	d.premises.runShell(t, "systemctl kill --signal=KILL smbd")
	lab.WaitFor(t, timeout, "a new epoch", func() bool { return d.queryOverview(t).Cluster.Epoch > epoch })
	d.waitServing(t, d.premises)
	d.waitReplicating(t, d.cloud)
	// The lag is known only after the standby has followed the restarted primary. The hang below
	// would prevent that, and the lag check would then stay unknown.
	lab.WaitFor(t, timeout, "the lag of the standby", func() bool {
		hasLag := func(m api.MemberView) bool { return m.Name == d.cloud.member && m.Lag != nil }
		return slices.ContainsFunc(d.queryOverview(t).Cluster.Members, hasLag)
	})

	// The primary answers over SSH, but never finishes a snapshot, as if its disk were hung.
	d.premises.runShell(t, `systemd-run -p Type=forking flock /run/files/data.lock setsid -f sleep infinity`)
	d.cloud.runShell(t, "systemctl start --no-block files-sync")
	d.Apply(t, "checks: [{name: files-lag, driver: lag, cluster: files, settings: {max_lag_time: 5s}}]")
	d.WaitCtlOutput(t, timeout, "behind premises", "check", "list")
	d.cloud.runShell(t, "! flock --nonblock /run/files/data.lock true")

	// A hung Samba keeps its lease, so the plan must power its host off.
	d.premises.runShell(t, "systemctl kill --signal=STOP smbd")
	d.runPlan(t, true, "files-to-cloud", "--failover")
	d.waitServing(t, d.cloud)
	must.Equal(t, d.premises.IsDown(), true, "for whether the old primary is off")
}

// corruptFile changes one byte, but neither the size nor the modification time.
const corruptFile = `touch -r data/probe.txt /tmp/time; printf X 1<>data/probe.txt; touch -r /tmp/time data/probe.txt`

// backdateManifest makes a valid manifest two hours older.
const backdateManifest = `python3 -c '
import pathlib, runpy
tool, path = runpy.run_path("/usr/local/bin/files-data"), pathlib.Path("manifest")
manifest = tool["read_manifest"](path)
manifest["time"] -= 7200
tool["write_manifest"](path, **manifest)'`

// requireDamageStopsFailover damages the only copy in several ways, and restores it each time.
func (d *deployment) requireDamageStopsFailover(t *testing.T) {
	epoch := d.queryOverview(t).Cluster.Epoch
	d.cloud.runShell(t, "rsync -aAX /srv/files/current/ /root/intact")
	for _, damage := range [][]string{
		{
			corruptFile + `; rm data/report.txt; touch data/$'odd\n\xff'`,
			"different content 'probe.txt'", "missing 'report.txt'", "extra 'odd",
		},
		{"setfattr -x security.NTACL data/report.txt", "different permissions or attributes 'report.txt'"},
		{"rm manifest", "the manifest is missing"},
		{": >manifest; rm data/*", "the manifest is missing, empty"},
		{"truncate -s -20 manifest", "or damaged"},
		{"cp /root/first-manifest manifest", "belongs to another snapshot", "extra 'report.txt'"},
		{backdateManifest, "is older than"},
	} {
		d.cloud.runShell(t, "cd /srv/files/current;"+damage[0])
		must.Contain(t, d.runPlan(t, false, "files-to-cloud", "--failover"), damage[1:]...)
		must.Equal(t, d.queryOverview(t).Cluster.Epoch, epoch, "after", damage[0])
		must.Equal(t, d.cloud.isListening(t), false, "after", damage[0])
		d.cloud.runShell(t, "rsync -aAXc --delete /root/intact/ /srv/files/current/")
	}
}

// startStalledTransfer returns when a part of a new snapshot has arrived at the cloud gateway.
func (d *deployment) startStalledTransfer(t *testing.T) {
	d.premises.runShell(t, `head -c 30M /dev/urandom >/srv/files/share/video.bin
		nft 'add table ip slow; add chain ip slow out { type filter hook output priority 0; }'
		nft add rule ip slow out tcp sport 22 quota over 2 mbytes drop`)
	d.cloud.runShell(t, "systemctl start --no-block files-sync")
	lab.WaitFor(t, timeout, "a partial file", func() bool {
		return len(must.Get(filepath.Glob(d.cloud.dataPath("incoming/data/.video.bin.*")))(t)) > 0
	})
}

func (d *deployment) waitNoPrimary(t *testing.T) {
	t.Helper()
	lab.WaitFor(t, timeout, "the release of the lease", func() bool { return d.queryOverview(t).Cluster.Primary == "" })
}

// requireSafeReturn checks that the old primary rejoins, keeps late.txt, and does not replace the
// files of its successor. It then moves the service back.
func (d *deployment) requireSafeReturn(t *testing.T) {
	d.premises.runShell(t, "systemctl start smbd")
	must.Equal(t, d.premises.isListening(t), false, "on the old primary")
	d.waitReplicating(t, d.premises)
	d.WaitCtlOutput(t, timeout, "extra 'late.txt'", "events")
	d.WaitCtlOutput(t, timeout, "keeps unreplicated files", "cluster", "show", "files")
	must.Equal(t, d.findLost(t, "late.txt", "newer.txt"), "late.txt")
	d.runPlan(t, true, "files-to-premises")
	d.waitServing(t, d.premises)
	must.Equal(t, d.findLost(t, "late.txt", "newer.txt"), "late.txt")
	must.Equal(t, d.premises.runShell(t, "cat /srv/files/unreplicated/*/share/late.txt"), "late.txt")
}

func TestSiteLoss(t *testing.T) {
	d := deployExample(t)
	d.cloud.runShell(t, "cp /srv/files/current/manifest /root/first-manifest")
	metadata := d.createReport(t)

	// One file changes throughout the last complete snapshot, and the next transfer never ends.
	d.premises.runShell(t, `touch /srv/files/share/busy.log
		systemd-run --unit busy bash -c 'while :; do echo $$RANDOM 1<>/srv/files/share/busy.log; done'`)
	beforeSnapshot := time.Now().Add(-2 * time.Second) // The reported time is rounded down.
	d.cloud.runShell(t, "systemctl stop files-sync.timer; files-data sync")
	d.premises.runShell(t, "systemctl stop busy")
	beforeLostWrite := time.Now()
	d.waitPut(t, "late.txt")
	d.startStalledTransfer(t)
	d.wan.FailSite(t, "north")

	d.waitNoPrimary(t)
	t.Log(d.Ctl(t, "cluster", "show", "files"))
	d.runPlan(t, false, "files-to-cloud")
	must.Contain(t, d.runPlan(t, false, "files", "--failover"), "must verify its copy")
	must.Contain(t, d.runPlan(t, false, "files", "--to", "cloud", "--override", "lease.behind"),
		"must verify its copy")
	d.requireDamageStopsFailover(t)

	out := d.runPlan(t, true, "files-to-cloud", "--failover")
	must.Contain(t, out, "match the manifest", "possibly incomplete: 'busy.log'")
	since := strings.TrimPrefix(regexp.MustCompile(`changes since \S+`).FindString(out), "changes since ")
	if at := must.Get(time.Parse(time.RFC3339, since))(t); at.Before(beforeSnapshot) || at.After(beforeLostWrite) {
		t.Errorf("the loss is reported since %s, want between %s and %s", at, beforeSnapshot, beforeLostWrite)
	}
	d.waitServing(t, d.cloud)
	must.Equal(t, d.findLost(t, "report.txt", "late.txt"), "late.txt")
	must.Equal(t, d.readMetadata(t, d.cloud), metadata)
	d.waitPut(t, "newer.txt")

	// The gateway boots before the WAN returns, so no witness can tell it about its successor.
	d.premises.PowerOn(t)
	d.premises.BootSystemd(t, d.premises.mounts...)
	d.premises.runShell(t, "nft delete table ip slow")
	must.Equal(t, d.premises.isListening(t), false, "after a boot without witnesses")
	d.wan.RestoreSite(t, "north")
	d.Start(t, d.Nodes[0])
	d.requireSafeReturn(t)
}

func TestPartitionWithAcceptedDamage(t *testing.T) {
	d := deployExample(t)
	d.cloud.runShell(t, "systemctl stop files-sync.timer; files-data sync")
	d.waitPut(t, "late.txt")
	d.wan.Cut(t, "north")
	d.waitNoPrimary(t)
	must.Equal(t, d.premises.isListening(t), false, "at the isolated site")

	// An acceptance covers only the problems that the operator has seen.
	d.cloud.runShell(t, "cd /srv/files/current;"+corruptFile+"; files-data verify || files-data accept; touch data/x")
	must.Contain(t, d.runPlan(t, false, "files-to-cloud", "--failover"), "extra 'x'")
	d.cloud.runShell(t, "files-data accept")
	must.Contain(t, d.runPlan(t, true, "files-to-cloud", "--failover"), "FAILED the verification")
	d.waitServing(t, d.cloud)
	d.waitPut(t, "newer.txt")
	d.wan.Heal(t, "north")
	d.requireSafeReturn(t)
}
