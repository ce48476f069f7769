//go:build integration

package moving

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"quorate/test/lab"
	"quorate/test/patroni"
	"quorate/test/probe"
)

// move is a database cluster that writes all the time while its store changes.
type move struct {
	t         *testing.T
	client    *lab.Host
	etcd      *patroni.Etcd
	witnesses *patroni.Witnesses
	cluster   *patroni.Cluster
	writes    *probe.Writes
	stop      func() // ends the writes
}

// TestMoveThereAndBack moves a running cluster from etcd to the witnesses and
// back, as docs/patroni.md says, while a client writes. PostgreSQL must not be
// stopped by it, and no write may wait longer than for a planned switchover.
func TestMoveThereAndBack(t *testing.T) {
	m := newMove(t)
	before := m.started()
	if out := m.ctl("cluster", "adopt", "http://10.77.0.21:8008", "--dry-run"); strings.Count(out, "- 10.77.0.2") != 3 || !strings.Contains(out, "scope: demo") {
		t.Errorf("the running cluster is declared as\n%s", out)
	}

	m.patronictl("pause", "--wait")
	m.point(m.witnesses.Etcd())
	m.patronictl("resume", "--wait")
	m.protected()
	m.quiet("on the witnesses", before)

	m.patronictl("pause", "--wait")
	m.ctl("cluster", "remove", "demo", "--yes", "demo", "--by", "ann", "--reason", "back to etcd")
	m.point(m.etcd.Endpoints())
	m.patronictl("resume", "--wait")
	m.quiet("back on etcd", before)

	moved := probe.Longest(probe.Outages(m.writes.Acked(), 0))
	at := time.Now()
	m.patronictl("switchover", "--leader", "pg1", "--candidate", "pg2", "--force")
	if err := m.cluster.WaitHealthy(t.Context()); err != nil {
		t.Fatal(err)
	}
	var after []probe.Ack
	for _, a := range m.writes.Acked() {
		if a.At.After(at) {
			after = append(after, a)
		}
	}
	switched := probe.Longest(probe.Outages(after, 0))
	t.Logf("longest pause of writes: %s while moving there and back, %s in a planned switchover", moved, switched)
	if moved.Duration() > switched.Duration() {
		t.Error("the move cost more than a planned switchover")
	}
	m.stop()
	lost, err := m.writes.Lost(t.Context())
	if err != nil || len(lost) > 0 {
		t.Errorf("%d acknowledged rows are lost (%v)", len(lost), err)
	}
}

func newMove(t *testing.T) *move {
	t.Helper()
	top, err := filepath.Abs("../..")
	must(t, err)
	programs := t.TempDir()
	for _, name := range []string{"cmd/witnessd", "cmd/witnessctl", "test/cmd/labbmc"} {
		cmd := exec.CommandContext(t.Context(), "go", "build", "-o", programs, "./"+name)
		cmd.Dir, cmd.Env = top, append(os.Environ(), "CGO_ENABLED=0")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("build %s: %v\n%s", name, err, out)
		}
	}
	logs := filepath.Join(top, "out", "lab", t.Name())
	must(t, os.RemoveAll(logs)) // BMCs say there what their certificates are
	l, err := lab.New(t.Context(), lab.Options{LogDir: logs, Logger: slog.New(slog.DiscardHandler)})
	must(t, err)
	t.Cleanup(func() {
		if err := l.Cleanup(context.Background()); err != nil {
			t.Error(err)
		}
	})
	m := &move{t: t}
	m.client, err = l.Host(t.Context(), "client", "10.77.0.50")
	must(t, err)
	m.etcd, err = patroni.NewEtcd(t.Context(), l, m.client)
	must(t, err)
	m.witnesses, err = patroni.NewWitnesses(t.Context(), l, m.client, filepath.Join(programs, "witnessd"), filepath.Join(programs, "witnessctl"))
	must(t, err)
	m.cluster, err = patroni.NewCluster(t.Context(), l, m.client, patroni.Settings{Endpoints: m.etcd.Endpoints()})
	must(t, err)
	must(t, m.cluster.Bootstrap(t.Context()))
	bmcs := map[string]*patroni.BMC{}
	for i, member := range m.cluster.Members {
		bmcs[member.Name], err = patroni.NewBMC(t.Context(), l, i+1, member.Host, filepath.Join(programs, "labbmc"))
		must(t, err)
	}
	must(t, m.witnesses.Apply(t.Context(), m.cluster, bmcs, patroni.Policy{Fast: "on"}))

	m.writes = &probe.Writes{Find: probe.Static(m.cluster.IPs()), Dial: m.client.DialContext, Port: "5432", Interval: 20 * time.Millisecond}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = m.writes.Run(ctx) // ends only by its context
	}()
	m.stop = func() { cancel(); <-done }
	t.Cleanup(m.stop)
	m.until("the first write", func(context.Context) error {
		if len(m.writes.Acked()) == 0 {
			return fmt.Errorf("none yet")
		}
		return nil
	})
	return m
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (m *move) until(what string, check func(context.Context) error) {
	m.t.Helper()
	must(m.t, lab.Until(m.t.Context(), 2*time.Minute, what, check))
}

func (m *move) patronictl(argv ...string) {
	m.t.Helper()
	out, err := m.cluster.Patronictl(m.t.Context(), argv...)
	m.t.Logf("patronictl %s\n%s", strings.Join(argv, " "), out)
	must(m.t, err)
}

func (m *move) ctl(argv ...string) string {
	m.t.Helper()
	out, err := m.witnesses.Ctl(m.t.Context(), argv...)
	m.t.Logf("witnessctl %s\n%s", strings.Join(argv, " "), out)
	must(m.t, err)
	return out
}

// point gives each member the other store, the primary first, and waits until the pause
// is known there, too: the primary writes Patroni's settings one turn after its key.
func (m *move) point(endpoints []string) {
	m.t.Helper()
	for i, member := range m.cluster.Members {
		must(m.t, m.cluster.Point(m.t.Context(), member, endpoints))
		m.until(member.Name+" with the other store", func(ctx context.Context) error {
			out, err := m.client.Exec(ctx, lab.Command{Argv: []string{"curl", "-fsS", "http://" + member.Host.IP() + ":8008/cluster"}})
			if err == nil && (strings.Count(out, `"name"`) != i+1 || !strings.Contains(out, `"role": "leader"`) || !strings.Contains(out, `"pause": true`)) {
				err = fmt.Errorf("%s", out)
			}
			return err
		})
	}
}

// started says when the PostgreSQL of each member began.
func (m *move) started() string {
	m.t.Helper()
	var all []string
	for _, member := range m.cluster.Members {
		out, err := m.client.Exec(m.t.Context(), lab.Command{Argv: []string{"sh", "-c", "curl -fsS http://" + member.Host.IP() + `:8008/patroni | grep -o '"postmaster_start_time": "[^"]*"'`}})
		must(m.t, err)
		all = append(all, member.Name+" "+out)
	}
	return strings.Join(all, "")
}

// quiet fails the test if anybody's PostgreSQL was stopped, or another one leads.
func (m *move) quiet(where, before string) {
	m.t.Helper()
	must(m.t, m.cluster.WaitHealthy(m.t.Context()))
	if now := m.started(); now != before {
		m.t.Errorf("%s: PostgreSQL was started anew:\n%s\nbefore\n%s", where, now, before)
	}
	for _, a := range m.writes.Acked() {
		if a.Node != m.cluster.Members[0].Host.IP() {
			m.t.Fatalf("%s: a write went to %s", where, a.Node)
		}
	}
}

// protected waits until the witnesses would power off a lost primary.
func (m *move) protected() {
	m.t.Helper()
	m.until("full protection", func(ctx context.Context) error {
		view, err := m.witnesses.Cluster(ctx)
		if err == nil && (view.State != "ok" || view.Protection != "full" || view.Epoch != 1) {
			err = fmt.Errorf("%+v", view)
		}
		return err
	})
}
