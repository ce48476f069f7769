package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/agent/core"
	"github.com/quorate/quorate/witness/agent/leaseclient"
	"github.com/quorate/quorate/witness/api"
)

// startFlakyWitness starts a fake witness that has no quorum for its first calls, and then counts
// the releases that it accepts.
func startFlakyWitness(t *testing.T, failures int32) (leaseclient.Config, *atomic.Int32) {
	var calls, released atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if calls.Add(1) <= failures {
			http.Error(w, `{"code":"no-quorum"}`, http.StatusServiceUnavailable)
			return
		}
		released.Add(1)
		fmt.Fprint(w, `{"lease":"job"}`)
	}))
	t.Cleanup(server.Close)
	return leaseclient.Config{Witnesses: []string{server.URL}}, &released
}

func TestTheNextExecReleasesOnlyWhatHasStopped(t *testing.T) {
	running, gone := findProcess(os.Getpid()), &process{PID: os.Getpid(), Started: "0"}
	for name, c := range map[string]struct {
		edit            func(*execRecord)
		agentRuns, want bool
	}{
		"the command has exited":     {edit: func(*execRecord) {}, want: true},
		"its namespace is gone":      {edit: func(r *execRecord) { r.MayRun, r.Supervisor = true, gone }, want: true},
		"the machine has rebooted":   {edit: func(r *execRecord) { r.MayRun, r.BootID = true, "earlier" }, want: true},
		"its namespace still exists": {edit: func(r *execRecord) { r.MayRun, r.Supervisor = true, running }},
		"it had no namespace":        {edit: func(r *execRecord) { r.MayRun = true }},
		"it is of another member":    {edit: func(r *execRecord) { r.Member = "b" }},
		"its agent is running":       {edit: func(*execRecord) {}, agentRuns: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			config, released := startFlakyWitness(t, 1)
			e := &Exec{Lease: "job", Member: "a", Client: config, StateDir: t.TempDir()}
			old := must.Get(openExecStore(e, slog.Default()))(t)
			old.update(c.edit)
			must.NoError(t, old.save(core.Record{Session: "0123456789"}))
			defer old.close()
			if !c.agentRuns {
				old.close()
			}
			limit := time.Second
			if c.want {
				limit = time.Minute
			}
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			next := must.Get(openExecStore(e, slog.Default()))(t)
			err := next.releaseAbandoned(ctx, must.Get(leaseclient.New(config))(t), origin{})
			if got := released.Load() == 1; got != c.want {
				t.Errorf("released: %t, want %t: %v", got, c.want, err)
			}
		})
	}
}

func TestReleaseJobChecksTheServiceFirst(t *testing.T) {
	const primary, replica = 8, 0 // These are exit codes of the script's monitor action.
	for code, want := range map[int]int32{replica: 1, primary: 0} {
		config, released := startFlakyWitness(t, 1)
		dir := t.TempDir()
		script := fmt.Sprintf("#!/bin/sh\n[ $1 = monitor ] && exit %d\nexit 3\n", code)
		for name, content := range map[string]string{"service": script, "lock": "", "job.session": "0123456789"} {
			must.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o700))
		}
		call := api.ReleaseRequest{LeaseRequest: api.LeaseRequest{Member: "a", Session: "0123456789"}, EndSession: true}
		job := releaseJob{Client: config, Releases: []pendingRelease{{Lease: "job", Request: call}}}
		job.AgentConfig = fmt.Appendf(nil,
			"state_dir: %s\nreset: none\nleases: [{name: job, member: a, script: {command: [%[1]s/service]}}]", dir)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second+time.Duration(want)*time.Minute)
		err := ServeReleaser(ctx, strings.NewReader(string(must.Get(json.Marshal(job))(t))))
		cancel()
		if released.Load() != want {
			t.Errorf("monitor exits with %d: %d releases, want %d: %v", code, released.Load(), want, err)
		}
	}
}

func TestACopiedStateDirectoryIsAnotherMachine(t *testing.T) {
	dir := t.TempDir()
	original := must.Get(readOrigin(dir))(t)
	if again := must.Get(readOrigin(dir))(t); again != original {
		t.Error("a restarted agent has another origin")
	}
	if copied := must.Get(readOrigin(t.TempDir()))(t); copied.machine == original.machine {
		t.Error("an agent with another directory has the same origin")
	}
}
