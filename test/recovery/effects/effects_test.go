//go:build integration

package effects

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/witness/recovery"
)

// TestStepsDetectFalseSuccess runs plans of one step, so that no later step can notice the failure.
func TestStepsDetectFalseSuccess(t *testing.T) {
	t.Parallel()
	r := newFixture(t)
	t.Run("hook and notify", r.testReceiverDropsRequests)
	t.Run("approve", r.testAuthorApproves)
	t.Run("dns", r.testSecondaryIgnoresNotify)
	t.Run("check and verify", r.testStandbyIsFrozen)
	t.Run("wait", r.testServersAreReadOnly)
	t.Run("switchover", r.testPromotionIsIgnored)
}

// TestBMCIgnoresRequests uses BMCs that respond with 204 No Content and leave the host running.
func TestBMCIgnoresRequests(t *testing.T) {
	t.Parallel()
	r := newFixture(t)
	for _, bmc := range r.bmcs {
		bmc.SetFaults(t, "lie")
	}
	r.requireFailure(t, `kind: fence, host: db2, action: "off"`, "db2 may still be running")
	r.requireFailure(t, "kind: failover, cluster: demo, timeout: 10s",
		"timed out after", "--failover", "--override", "fence.rate")
	must.Equal(t, r.runSQL(t, r.standby, "SELECT pg_is_in_recovery()"), "t")
}

// testReceiverDropsRequests uses a webhook receiver that responds with success but drops the job.
// Only an endpoint with confirm_url can notice that. Without confirm_url, the step must report that
// the effect was not checked.
func (r *fixture) testReceiverDropsRequests(t *testing.T) {
	var drops atomic.Bool
	var finished sync.Map
	mux := http.NewServeMux()
	mux.HandleFunc("POST /jobs", func(_ http.ResponseWriter, request *http.Request) {
		if !drops.Load() {
			finished.Store(request.Header.Get("Idempotency-Key"), true)
		}
	})
	mux.HandleFunc("GET /status", func(w http.ResponseWriter, request *http.Request) {
		if _, ok := finished.Load(request.URL.Query().Get("id")); !ok {
			http.NotFound(w, request)
		}
	})
	server := &http.Server{Handler: mux}
	listener := must.Get(r.app.Listen(t.Context(), appIP+":80"))(t)
	go func() { _ = server.Serve(listener) }()
	defer server.Close()
	r.Apply(t, fmt.Sprintf(`endpoints:
- {name: confirmed, driver: webhook, settings: {url: "http://%s/jobs", confirm_url: "http://%[1]s/status"}}
- {name: plain, driver: webhook, settings: {url: "http://%[1]s/jobs"}}`, appIP))

	for _, kind := range []string{recovery.StepHook, recovery.StepNotify} {
		step := "kind: " + kind + ", message: hello, endpoint: "
		drops.Store(false)
		r.requireSuccess(t, step+"confirmed", "has confirmed that the action took effect")
		drops.Store(true)
		r.requireFailure(t, step+"confirmed, timeout: 4s", "404 Not Found")
		r.requireSuccess(t, step+"plain", "was not checked, because confirm_url is not set")
	}
}

// testAuthorApproves checks that the author of an execution cannot approve it. An approval step has
// no endpoint that could claim success, so an approval that does not count is the closest case.
func (r *fixture) testAuthorApproves(t *testing.T) {
	execution := r.startPlan(t, "kind: approve, message: continue, approvers: [approver], timeout: 4s")
	out, code := r.CtlWithInput(t, "", "execution", "approve", execution, "--reason", "test")
	must.Equal(t, code != 0, true, out)
	r.requireEnd(t, execution, recovery.Failed, "0 of 1")
}

const nsdConfig = `server:
  ip-address: ` + appIP + `
  username: ""
  database: ""
  zonelistfile: "DIR/list"
  xfrdfile: "DIR/xfrd"
  xfrdir: "DIR"
  pidfile: "DIR/pid"
remote-control:
  control-enable: no
zone:
  name: db.test
  request-xfr: WITNESS NOKEY
  allow-notify: 10.77.0.0/24 NOKEY
`

// testSecondaryIgnoresNotify uses a DNS secondary that acknowledges each NOTIFY while a firewall
// blocks its zone transfers.
func (r *fixture) testSecondaryIgnoresNotify(t *testing.T) {
	const step = "kind: dns, cluster: demo, action: lower-ttl"
	r.requireSuccess(t, step, "could not be checked")

	dir := t.TempDir()
	config := strings.NewReplacer("DIR", dir, "WITNESS", r.Nodes[0].Host.IP()).Replace(nsdConfig)
	r.app.MustStart(t, lab.Command{Argv: []string{"nsd", "-d", "-c", lab.WriteFile(t, dir, "nsd.conf", config)}})
	waitForUsualTTL := func() {
		lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) {
			out, err := r.Client.TryRun(ctx, "dig", "+noall", "+answer", "@"+appIP, "primary.demo.db.test")
			return strings.Join(strings.Fields(out), " "), err
		}, " 3 IN A ")
	}
	waitForUsualTTL()
	r.requireSuccess(t, step, appIP+":53 serves the lowered TTL")
	waitForUsualTTL()
	r.app.Run(t, "nft", "table ip test { chain out { type filter hook output priority 0; th dport 53 drop; }; }")
	r.requireFailure(t, step+", timeout: 3s", "still serves a TTL of 3")
}

// testStandbyIsFrozen suspends the WAL receiver of the standby. Patroni and pg_stat_replication
// still report the standby as streaming.
func (r *fixture) testStandbyIsFrozen(t *testing.T) {
	const check, verify = "kind: check, cluster: demo", "kind: verify, cluster: demo, checks: [rejoin]"
	r.requireSuccess(t, check, "")
	r.requireSuccess(t, verify, "")
	receiver := must.Get(strconv.Atoi(r.runSQL(t, r.standby, "SELECT pid FROM pg_stat_wal_receiver")))(t)
	must.NoError(t, syscall.Kill(receiver, syscall.SIGSTOP))
	defer func() { must.NoError(t, syscall.Kill(receiver, syscall.SIGCONT)) }()
	must.Equal(t, r.runSQL(t, r.primary, "SELECT state FROM pg_stat_replication"), "streaming")
	r.requireFailedCheck(t, "frozen or disconnected")
	r.requireFailure(t, verify+", timeout: 4s", r.standby.Name)
}

// testServersAreReadOnly makes PostgreSQL reject every write, while Patroni still reports a running
// primary.
func (r *fixture) testServersAreReadOnly(t *testing.T) {
	const setting, wait = "default_transaction_read_only", "kind: wait, cluster: demo, until: writable"
	setReadOnly := func(m *patroni.Member, value string) {
		r.runSQL(t, m, "ALTER SYSTEM SET "+setting+" = "+value, "SELECT pg_reload_conf()")
	}
	setReadOnly(r.standby, "on")
	r.requireFailedCheck(t, setting)
	setReadOnly(r.standby, "off")

	setReadOnly(r.primary, "on")
	// The check fails after several polls of the members, so the leader knows the setting
	// afterwards.
	r.requireFailedCheck(t, "read-only transaction")
	r.requireFailure(t, wait+", timeout: 2s", setting)
	setReadOnly(r.primary, "off")
	r.requireSuccess(t, wait, "")
}

// testPromotionIsIgnored lets Patroni acquire the leader key while PostgreSQL stays a standby.
func (r *fixture) testPromotionIsIgnored(t *testing.T) {
	r.WaitCtlOutput(t, lab.DefaultTimeout, "", "switchover", "demo", "--dry-run")
	lab.WriteFile(t, r.Lab.DataDir(), ignorePromoteFile, "")
	r.requireFailure(t, "kind: switchover, cluster: demo, timeout: 20s", "pg2 does not accept writes")
	must.Equal(t, r.runSQL(t, r.standby, "SELECT pg_is_in_recovery()"), "t")
}
