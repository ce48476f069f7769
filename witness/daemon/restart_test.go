package daemon

import (
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/backup"
)

// A witness that restarts without a quorum has only the state of its last snapshot, which can be
// much older than what it knew before the restart.
func TestRestartedWitnessDoesNotUseItsOldSnapshot(t *testing.T) {
	t.Parallel()
	const roleCheck = "/v1/clusters/demo/role/primary/pg1"
	c := startTestCluster(t)
	c.applyConfig(0, `
backup: {recipients: [age1zvkyg2lqzraa2lnjvqej32nkuu0ues2s82hzrye869xeexvn73equnujwj]}
hosts: [{name: db1, addresses: [192.0.2.1]}]
clusters: [{name: demo, kind: patroni, fencing: none, members: [{name: pg1, host: db1}]}]`)
	c.eventually("the leader key", func() error {
		_, err := c.conns[0].Put(c.ctx, "/service/demo/leader", "pg1")
		return err
	})
	c.callUntilStatus(http.StatusOK, 0, "GET", roleCheck, "")
	c.eventually("a snapshot", func() error { return c.nodes[0].node.TakeSnapshot(c.ctx) })
	c.eventually("the release", func() error {
		_, err := c.conns[0].Delete(c.ctx, "/service/demo/leader")
		return err
	})
	c.callUntilStatus(http.StatusServiceUnavailable, 0, "GET", roleCheck, "")
	for _, stop := range c.stop {
		stop()
	}
	backupDir := c.nodes[0].backups.Dir
	must.NoError(t, os.RemoveAll(backupDir))

	alone, _ := startWitness(t, c.nodes[0].cfg, discardLog)
	waitFor(t, "the snapshot is loaded", func() bool { return alone.node.State().Cluster("demo") != nil })
	got := responseText(t, "GET", alone.HTTPAddr+roleCheck, "", "")
	// The response must be an error, because the agent check would act on a negative result.
	isError := strings.Contains(got, `"code":"no-quorum"`) && !strings.Contains(got, `"cluster"`)
	if !strings.HasPrefix(got, "503") || !isError {
		t.Errorf("the role check of the former primary returned %s", got)
	}
	// The witness's own scheduler ran before the snapshot was loaded, and now waits for a minute.
	own := alone.backups
	scheduler := &backup.Scheduler{
		Dir: own.Dir, State: own.State, IsReplaying: own.IsReplaying, Create: own.Create, Log: own.Log,
	}
	must.Run(t, scheduler.Run)
	waitFor(t, "the first check of the backups", func() bool { return scheduler.Status().Dir != "" })
	if files, _ := os.ReadDir(backupDir); len(files) > 0 {
		t.Errorf("the outdated state was saved as the newest backup: %v", files)
	}

	for _, n := range c.nodes[1:] {
		startWitness(t, n.cfg, discardLog)
	}
	waitFor(t, "the witness to catch up", func() bool { return !alone.node.IsStale() })
	if got := responseText(t, "GET", alone.HTTPAddr+roleCheck, "", ""); !strings.Contains(got, `"yes":false`) {
		t.Errorf("the role check returned %s after the witness had caught up", got)
	}
}
