//go:build integration

package stretch

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"syscall"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

const arbiterVolume = "replica 3 arbiter 1 10.0.1.31:/srv/files 10.0.2.31:/srv/files 10.0.3.31:/srv/files"

// gluster has three GlusterFS hosts, the first of which mounts the volume files at /mnt.
type gluster struct{ *fixture }

func startGluster(t *testing.T, volume string) gluster {
	g := gluster{newFixture(t, "gluster", "files")}
	for site := 1; site <= 3; site++ {
		g.bootHost(g.addHost(fmt.Sprint("gfs", site), site, 31))
	}
	g.runGluster("peer probe 10.0.2.31")
	g.runGluster("peer probe 10.0.3.31")
	g.runGluster("volume create files " + volume + " force")
	g.runGluster("volume set files cluster.heal-timeout 10")
	g.runGluster("volume start files force")
	g.waitState("unknown", "no agent on the storage hosts")
	g.startAgents(g.hosts...)
	g.waitState("healthy", "gfs1 healthy", "gfs2 healthy", "gfs3 healthy")
	g.retryShell("glusterfs -s localhost --volfile-id files /mnt")
	g.retryShell(writeFile)
	return g
}

const writeFile = "date +%N | timeout -s KILL 100 dd of=/mnt/file conv=fsync,notrunc"

func (g gluster) bootHost(h *lab.Host) {
	h.Boot(g.t, `mount -t tmpfs run /run; mount -t tmpfs -o ro mnt /mnt
for dir in /var/lib/glusterd /var/log/glusterfs /srv; do
  own=`+g.Lab.DataDir()+"/"+h.Name()+`$dir; mkdir -p $own $dir; mount --bind $own $dir
done`)
	h.Run(g.t, "glusterd")
}

// retryShell repeats a command on the first host until it succeeds.
func (g gluster) retryShell(command string) {
	g.t.Helper()
	g.wait(command, func(ctx context.Context) error {
		_, err := g.hosts[0].TryRun(ctx, "sh", "-c", command)
		return err
	})
}

func (g gluster) runGluster(args string) {
	g.t.Helper()
	g.retryShell("gluster --mode=script " + args)
}

func (g gluster) signalBrick(host int, signal string) {
	g.t.Helper()
	g.hosts[host].Run(g.t, "sh", "-c", "kill -"+signal+" $(cat /run/gluster/vols/files/*srv-files.pid)")
}

// expectWriteFails confirms an outage independently of the check.
func (g gluster) expectWriteFails() {
	g.t.Helper()
	_, err := g.hosts[0].TryRun(g.t.Context(), "sh", "-c", writeFile)
	must.Equal(g.t, err != nil, true, "a write succeeded although the check reports an outage")
}

func TestGlusterGatesSwitchover(t *testing.T) {
	g := startGluster(t, arbiterVolume)
	g.startApp()
	g.expectPreflight(0, "gluster files", "No unsafe setting")
	g.expectPreflight(1, "gluster missing", "does not exist", "were not checked")
	g.checkPlacement(g.hosts[2])

	// The credential of one host is not valid for another host, even from an unknown address.
	forger := g.Client.APIClient(timeout, g.certs[g.hosts[0]].TLS())
	code, text, err := forger.Call(t.Context(), "POST", g.Nodes[0].URL()+"/v1/checks/files/reports",
		`{"host":"gfs2","driver":"gluster","state":"healthy"}`, nil)
	must.Equal(t, code, http.StatusForbidden, text, err)
	for _, path := range []string{"/v1/checks", "/v1/status"} {
		code, text, err = forger.Call(t.Context(), "GET", g.Nodes[0].URL()+path, "", nil)
		must.Equal(t, code, http.StatusForbidden, path, text, err)
	}

	g.runGluster("volume set files self-heal-daemon off")
	g.signalBrick(1, "KILL")
	g.retryShell(writeFile)
	g.waitState("degraded", "unreachable bricks: 10.0.2.31", "need healing")
	g.expectEffects("degraded", "unprotected")
	g.waitCtl("whatif -o json --lose site:west", "would lose its quorum")

	g.runGluster("volume start files force")
	g.waitState("degraded", "state=degraded files that need healing")
	g.expectSwitchoverRefused("degraded")
	g.waitCtl("whatif -o json --lose host:gfs1", "only current copy")
	t.Log(g.waitCtl("check list", "no-self-heal"))

	g.runGluster("volume set files self-heal-daemon on")
	g.waitState("healthy")
	g.waitCtl("service show archive -o json", `"status": "up"`)
	g.wait("the switchover", func(ctx context.Context) error {
		_, err := g.TryCtl(ctx, "switchover", "app", "--to", "b", "--reason", "test", "--yes")
		return err
	})
	g.wait("the new primary", func(ctx context.Context) error {
		return g.Get(ctx, "/v1/clusters/app/role/primary/b", nil)
	})
}

func TestGlusterFaults(t *testing.T) {
	t.Parallel()
	t.Run("data", func(t *testing.T) { checkGlusterFaults(t, 1) })
	t.Run("arbiter", func(t *testing.T) { checkGlusterFaults(t, 2) })
}

func checkGlusterFaults(t *testing.T, victim int) {
	g := startGluster(t, arbiterVolume)
	// By default, each write after a silent failure would wait for 42 s.
	g.runGluster("volume set files network.ping-timeout 15")
	h := g.hosts[victim]
	t.Log(h.Name(), "is cut off from the other bricks, but still reaches the witnesses")
	g.Lab.Partition(t, []*lab.Host{h}, []*lab.Host{g.hosts[0], g.hosts[3-victim]})
	seen := g.waitState("degraded", h.Name()+" no-quorum")
	must.Equal(t, strings.Contains(seen, "down"), false, seen)
	g.retryShell(writeFile)

	t.Log("the remaining bricks are cut off from each other too")
	g.Lab.Cut(t, g.hosts[0], g.hosts[3-victim])
	g.waitState("down", "has no quorum")
	g.expectEffects("down", "down")
	g.expectWriteFails()
	g.Lab.Heal(t, g.hosts[0])
	g.Lab.Heal(t, h)
	g.waitState("healthy")

	t.Log("the brick of", h.Name(), "hangs")
	g.signalBrick(victim, "STOP")
	g.waitState("degraded", "unreachable bricks: "+h.IP())
	g.signalBrick(victim, "CONT")
	g.waitState("healthy")

	t.Log("the site", sites[victim], "fails with its witness")
	g.wan.FailSite(t, sites[victim])
	g.waitState("degraded", h.Name()+" unknown")
	g.retryShell(writeFile)
	g.wan.RestoreSite(t, sites[victim])
	g.Start(t, g.Nodes[victim])
	g.bootHost(h)
	g.startAgents(h)
	g.waitState("healthy", h.Name()+" healthy")
}

func TestGlusterLosesCurrentCopy(t *testing.T) {
	g := startGluster(t, arbiterVolume)
	g.runGluster("volume set files self-heal-daemon off")
	g.signalBrick(1, "KILL")
	g.retryShell(writeFile)
	g.waitState("degraded", "need healing")
	g.runGluster("volume start files force")
	g.signalBrick(0, "KILL")
	g.waitState("down", "no up-to-date copy on any reachable brick")
	g.expectWriteFails()

	g.signalBrick(1, "KILL")
	g.signalBrick(2, "KILL")
	g.waitState("down", "has no quorum")
	g.runGluster("volume start files force")
	g.runGluster("volume set files self-heal-daemon on")
	g.waitState("healthy")

	for _, agent := range g.agents {
		// On a booted host, the agent is a child in the group of this process.
		must.NoError(t, syscall.Kill(-agent.PID, syscall.SIGSTOP))
	}
	g.waitState("unknown", "no agent on the storage hosts")
	g.waitCtl("service show archive -o json", `"status": "unknown"`)

	t.Log("two hosts fail at once, as they would with the arbiter at a data site")
	g.hosts[1].PowerOff(t)
	g.hosts[2].PowerOff(t)
	must.NoError(t, syscall.Kill(-g.agents[g.hosts[0]].PID, syscall.SIGCONT))
	g.waitState("suspect")
	g.expectEffects("suspect", "suspect")
	g.expectWriteFails()
}

func TestGlusterSplitBrain(t *testing.T) {
	g := startGluster(t, "replica 2 10.0.1.31:/srv/files 10.0.2.31:/srv/files")
	g.expectPreflight(2, "gluster files", "no-arbiter", "no-client-quorum")
	g.waitCtl("risk -o json", "unsafe-storage/third-party:files")
	g.runGluster("volume set files self-heal-daemon off")
	for victim := range 2 {
		g.signalBrick(victim, "KILL")
		// A new mount does not know that the remaining brick is outdated.
		g.retryShell("umount -t fuse.glusterfs -a; glusterfs -s localhost --volfile-id files /mnt && " + writeFile)
		g.waitState("degraded", g.hosts[victim].IP()+":/srv/files; files that need healing")
		g.runGluster("volume start files force")
	}
	g.waitState("split-brain")
	g.expectEffects("split-brain", "down")
	g.runGluster("volume heal files split-brain source-brick 10.0.1.31:/srv/files /file")
	g.runGluster("volume set files self-heal-daemon on")
	g.waitState("healthy")

	g.runGluster("volume create thin replica 2 thin-arbiter 1 10.0.1.31:/srv/t 10.0.2.31:/srv/t 10.0.3.31:/srv/t force")
	g.expectPreflight(2, "gluster thin", "thin-arbiter", "State: unknown")
}
