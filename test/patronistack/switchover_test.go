//go:build integration

package patronistack

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/recovery"
)

// rtoTolerance is the largest accepted difference between the reported RTO and a client's outage.
const rtoTolerance = 500 * time.Millisecond

// configureEndpoints configures the witnesses to drain HAProxy and PgBouncer and to measure the
// outage, as docs/guides/measuring.md and docs/guides/connection-draining.md describe.
func (s *stack) configureEndpoints(t *testing.T) {
	role := lab.ReadExample(t, "measuring/postgres.sql")
	s.runSQL(t, s.primary, strings.ReplaceAll(role, "change me", "secret"))
	s.Apply(t, fmt.Sprintf(`endpoints:
- {name: proxy, driver: haproxy, cluster: shop, settings: {address: %q, backend: primary}}
- {name: pool, driver: pgbouncer, cluster: shop, settings: {address: %q, password: secret, database: %q}}
`, strings.Join(s.haproxyAddresses(9999), ","), strings.Join(s.poolerAddresses(), ","), "shop, shop_session"))
	s.configureSyntheticClient(t, false)
}

// configureSyntheticClient makes the witnesses write through the applications' pooler, or directly
// to the primary. In the second case, they derive the RTO from the drain steps.
func (s *stack) configureSyntheticClient(t *testing.T, throughPooler bool) {
	settings := "database: postgres, password: secret, interval: 200ms"
	if throughPooler {
		settings += `, address: "` + proxyIP + `:6432", client_database: shop`
	}
	s.Apply(t, "endpoints: [{name: sql, driver: postgres, cluster: shop, settings: {"+settings+"}}]")
	s.waitReadyForSwitchover(t)
}

// poolerAddresses returns the addresses of all PgBouncers.
func (s *stack) poolerAddresses() []string {
	addresses := []string{proxyIP + ":6432"}
	if s.layout.hasMemberPoolers() {
		addresses = append(addresses, s.haproxyAddresses(6432)...)
	}
	return addresses
}

// waitReadyForSwitchover returns the output of a dry run that has found no obstacle.
func (s *stack) waitReadyForSwitchover(t *testing.T) string {
	t.Helper()
	s.waitHealthy(t, s.primary)
	return s.WaitCtlOutput(t, lab.DefaultTimeout, "", "switchover", "shop", "--dry-run")
}

// switchOver runs the cluster's generated plan, and returns the RTO that it reports.
func (s *stack) switchOver(t *testing.T) time.Duration {
	t.Helper()
	out, code := s.CtlWithInput(t, "", "switchover", "shop", "--reason", "test", "--yes")
	if code != 0 {
		t.Fatalf("the switchover exited with %d:\n%s", code, out)
	}
	s.primary = s.otherMember(s.primary)
	s.requireNothingPaused(t, s.poolerAddresses())
	return s.reportedRTO(t, recovery.ModePlanned)
}

// reportedRTO waits until the latest execution of a recovery plan has the given mode and has
// measured the RTO, and returns that RTO.
func (s *stack) reportedRTO(t *testing.T, mode string) time.Duration {
	t.Helper()
	execution := lab.WaitValue(t, lab.DefaultTimeout, "the measurement",
		func(ctx context.Context) (*api.Execution, error) {
			var list struct{ Executions []api.Execution }
			if err := s.Get(ctx, "/v1/executions?limit=1&consistent=true", &list); err != nil {
				return nil, err
			}
			if len(list.Executions) == 0 {
				return nil, errors.New("no execution")
			}
			var body struct{ Execution *api.Execution }
			if err := s.Get(ctx, fmt.Sprintf("/v1/executions/%d?consistent=true", list.Executions[0].ID),
				&body); err != nil {
				return nil, err
			}
			execution := body.Execution
			return execution, lab.ErrorUnless(execution.Mode == mode && execution.Step("verify-shop").HasEnded(),
				execution.Mode)
		})
	shown := s.Ctl(t, "execution", "show", fmt.Sprint(execution.ID))
	lab.WriteFile(t, s.Lab.LogDir(), fmt.Sprintf("execution-%d.txt", execution.ID), shown)
	measured := execution.Step("verify-shop").Outcome.Measurement
	hasFailed := slices.ContainsFunc(execution.Steps, func(step *api.ExecutionStep) bool {
		return step.State == recovery.Failed
	})
	if hasFailed || measured == nil || measured.Caveat != "" {
		t.Fatalf("a step has failed, or the RTO is not confirmed:\n%s", shown)
	}
	return measured.RecoveryTime.Std()
}

// requireNothingPaused fails the test if one of the PgBouncers has a paused database. It queries
// their consoles with psql, independently of the driver.
func (s *stack) requireNothingPaused(t *testing.T, poolers []string) {
	t.Helper()
	for _, address := range poolers {
		console := "postgres://quorate:secret@" + address + "/pgbouncer"
		databases := s.Client.Run(t, lab.PostgresBinDir(t)+"/psql", "-XAx", "-c", "SHOW DATABASES", console)
		must.Contain(t, databases, "paused|0")
		if strings.Contains(databases, "paused|1") {
			t.Fatalf("the PgBouncer at %s is still paused:\n%s", address, databases)
		}
	}
}

// compareRTO compares the reported RTO with the outage that a client saw. It fails the test only in
// a full run, because a sample run shares its CPU cores with other suites, which delays the client
// and the witnesses by different amounts.
func compareRTO(t *testing.T, reported, seen time.Duration) {
	t.Helper()
	difference := reported - seen
	t.Logf("reported RTO %.2f s, client's outage %.2f s, difference %+.2f s",
		reported.Seconds(), seen.Seconds(), difference.Seconds())
	if isFull && difference.Abs() > rtoTolerance {
		t.Errorf("the difference is more than %s", rtoTolerance)
	}
}

// switchOverUnderLoad requires that clients in transaction pooling mode see no error. Clients that
// bypass the applications' pooler lose their connection, and must be able to write again.
func (s *stack) switchOverUnderLoad(t *testing.T) {
	rounds := 1
	if isFull {
		rounds = 20
	}
	pooled := []*client{s.startClient(t, "{PROXY}:6432", "shop"), s.startClient(t, "{PROXY}:6432", "shop")}
	direct := s.startClientWithTimeout(t, s.layout.entry, s.layout.entryDatabase(), reconnectTimeout)
	for round := 1; round <= rounds; round++ {
		since := time.Now()
		reported := s.switchOver(t)
		for _, c := range pooled {
			c.requireNoErrors(t, fmt.Sprint("switchover ", round))
		}
		direct.waitForWrite(t)
		compareRTO(t, reported, longestGap(since, pooled[0]))
		s.configureSyntheticClient(t, round >= rounds/2)
	}
	s.requireNoLoss(t, s.primary, append(pooled, direct)...)
}

// switchOverWithSessionPooling requires that each session is disconnected, as the dry run
// announces.
func (s *stack) switchOverWithSessionPooling(t *testing.T) {
	sessions := []*client{
		s.startClient(t, "{PROXY}:6432", "shop_session"),
		s.startClient(t, "{PROXY}:6432", "shop_session"),
	}
	pooled := s.startClient(t, "{PROXY}:6432", "shop")
	must.Contain(t, s.waitReadyForSwitchover(t), "2 clients in session pooling mode will have to reconnect")
	reported := s.switchOver(t)
	lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) {
		return s.TryCtl(ctx, "switchover", "shop", "--dry-run")
	}, "downtime of the last switchovers: "+textutil.FormatAge(reported))
	pooled.requireNoErrors(t, "the switchover")
	for _, c := range sessions {
		c.waitForWrite(t)
		errs := c.takeErrors()
		if len(errs) == 0 || len(errs) > 2 || slices.ContainsFunc(errs, pgconn.Timeout) {
			t.Errorf("a session must be disconnected once or twice, and never left waiting: %v", errs)
		}
	}
	s.requireNoLoss(t, s.primary, append(sessions, pooled)...)
}

// failOver crashes the primary's host without closing its connections, and checks the reported RTO
// and that no write is lost.
func (s *stack) failOver(t *testing.T) {
	// The drain steps cannot confirm that a virtual IP has left a host that does not respond.
	s.configureSyntheticClient(t, s.layout.hasMemberPoolers())
	pooled := s.startClientWithTimeout(t, "{PROXY}:6432", "shop", reconnectTimeout)
	direct := s.startClientWithTimeout(t, s.layout.entry, s.layout.entryDatabase(), reconnectTimeout)
	failed := s.primary
	since := time.Now()
	failed.Panic(t)
	s.primary = s.otherMember(failed)

	reported := s.reportedRTO(t, recovery.ModeAfterFailover)
	pooled.waitForWrite(t)
	direct.waitForWrite(t)
	t.Logf("a client that bypasses the applications' pooler had an outage of %.2f s",
		longestGap(since, direct).Seconds())
	compareRTO(t, reported, longestGap(since, pooled))
	isOnFailedHost := func(address string) bool { return strings.HasPrefix(address, failed.IP()+":") }
	s.requireNothingPaused(t, slices.DeleteFunc(s.poolerAddresses(), isOnFailedHost))
	s.requireNoLoss(t, s.primary, pooled, direct)
}
