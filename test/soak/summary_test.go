//go:build integration

package soak

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
)

// saveEvents appends the new events of the witnesses to events.log.
func (r *run) saveEvents(t *testing.T) {
	var body struct{ Events []*api.Event }
	// After an error, the next call gets these events too.
	_ = r.witnesses.Get(t.Context(), fmt.Sprint("/v1/events?limit=1000&since=", r.lastEvent), &body)
	for _, e := range body.Events {
		r.lastEvent = e.Seq
		fmt.Fprintln(r.events, e.Time.Format(time.StampMilli), e.Kind, e.Cluster, e.Text)
	}
}

// saveDiagnostics stores the final status and the profiles of the witnesses among the logs.
func (r *run) saveDiagnostics(t *testing.T) {
	r.saveEvents(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	status, err := r.witnesses.TryCtl(ctx, "status")
	lab.WriteFile(t, r.lab.LogDir(), "status.log", fmt.Sprintln(status, err))
	r.saveProfiles(t, "end")
}

// saveProfiles stores the heap and goroutine profiles of all witnesses that respond.
func (r *run) saveProfiles(t *testing.T, moment string) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, n := range r.witnesses.Nodes {
		for _, name := range []string{"heap", "goroutine"} {
			if p, _, err := readProfile(ctx, n, name); err == nil {
				file := fmt.Sprintf("profiles/%s-%s-%s.pb.gz", moment, n.Name, name)
				lab.WriteFile(t, r.lab.LogDir(), file, string(p))
			}
		}
	}
}

// countDrills returns the number of drills with each outcome.
func (r *run) countDrills(t *testing.T) map[string]int {
	var history api.DrillHistoryBody
	r.recordViolation(t, r.witnesses.Get(t.Context(), "/v1/drills/history", &history))
	outcomes := map[string]int{}
	for _, result := range history.Results {
		outcomes[result.Outcome] += 1 + result.Repeats
	}
	return outcomes
}

// writeSummary runs the final checks and writes summary.txt, also if the run has ended early.
func (r *run) writeSummary(t *testing.T, stopSampling func() []sample) {
	duration, trends, drills := time.Since(r.started), findTrends(stopSampling()), r.countDrills(t)
	r.saveDiagnostics(t)
	r.verifyHistory(t)
	for _, pattern := range []string{"/*-witnessd.log", "/*-agent.log"} {
		for _, path := range must.Get(filepath.Glob(r.lab.LogDir() + pattern))(t) {
			r.recordViolation(t, prefixError(path, checkNoPanic(lab.ReadFile(t, path))))
		}
	}
	if duration >= longRun && *faultsFlag == "" {
		r.recordViolation(t, lab.ErrorUnless(len(trends) > 0, "no witness ran long enough to check it for leaks"))
		r.recordViolation(t, lab.ErrorUnless(drills["passed"] > 0, "no scheduled drill has passed"))
	}
	writes, shutdowns, updates := map[string]int{}, map[string]int{}, map[string]int{}
	for _, c := range r.clusters {
		for _, w := range c.client.Writes() {
			if w.Acked {
				writes[c.name]++
			}
		}
	}
	for _, s := range r.listShutdowns() {
		shutdowns[s.device]++
	}
	for i, v := range r.viewers {
		updates[sites[i]] = int(v.updates.Load())
	}
	lines := []string{
		fmt.Sprintf("%s, duration %s", r.title, duration.Round(time.Second)),
		"Faults: " + formatCounts(r.injected),
		"Acknowledged writes: " + formatCounts(writes),
		"Power-offs and resets, including the fence tests: " + formatCounts(shutdowns),
		"Drills: " + formatCounts(drills),
		"Updates of the web UI: " + formatCounts(updates),
		fmt.Sprint("Notifications: ", r.notifications.Load()),
	}
	if len(trends) == 0 {
		lines = append(lines, "Resource use was not checked, because no witness ran long enough.")
	}
	for _, trend := range trends {
		lines = append(lines, "Trend: "+trend.String())
		r.recordViolation(t, trend.checkFlat())
	}
	for _, violation := range r.violations {
		lines = append(lines, "Violation: "+violation)
	}
	result := "Result: passed"
	if t.Failed() {
		result = "Result: FAILED"
	}
	text := strings.Join(append(lines, result, ""), "\n")
	r.logProgress("Wrote %s:\n%s", lab.WriteFile(t, r.lab.LogDir(), "summary.txt", text), text)
}

func formatCounts(counts map[string]int) string {
	total, parts := 0, []string{}
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		total += counts[name]
		parts = append(parts, fmt.Sprint(name, " ", counts[name]))
	}
	return fmt.Sprintf("%d (%s)", total, strings.Join(parts, ", "))
}
