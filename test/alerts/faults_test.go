//go:build integration

package alerts

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
)

// fault describes a real failure to inject, and the notifications that the pager must receive for
// it.
type fault struct {
	name string
	// kind is the kind of the one alert that must fire and resolve, or "" if no alert is expected.
	kind string
	// wantText must occur in the annotations of that alert.
	wantText string
	// secondKind is the kind of one more expected alert, for a second fault or an earlier stage.
	secondKind string
	// detectionEvent is the kind of the event from which the witnesses can know of the fault, such
	// as the expiry of a lease. If it is empty, they can know of the fault from its start.
	detectionEvent string
	// inSample includes the fault in a run without QUORATE_FULL.
	inSample bool
	// inject causes the fault, and returns a function that repairs it as an operator would. repair
	// returns when the service has recovered.
	inject func() (repair func())
}

// testEnv is a witness cluster together with the pager that receives its alerts.
type testEnv struct {
	*lab.WitnessCluster
	*pager
}

const (
	leaseLostEvent = "lease-lost"
	// faultDuration is how long a fault continues after its notification. It is longer than any
	// side effect needs to raise an alert of its own.
	faultDuration = 7 * time.Second
	// quietPeriod is how long to wait for a notification that should not arrive.
	quietPeriod = 3 * time.Second
)

var isFullRun = lab.IsFullRun()

// TestFaults runs several test environments in parallel, and injects the faults of each one after
// another. It logs a table of the notification delays. QUORATE_ONLY is a regular expression that
// selects faults by name.
func TestFaults(t *testing.T) {
	t.Parallel()
	var wg sync.WaitGroup
	var mu sync.Mutex
	var rows []string
	picked := regexp.MustCompile(os.Getenv("QUORATE_ONLY"))
	for name, setUp := range map[string]func(*testing.T) (*testEnv, []fault){
		"patroni":   setUpPatroni,
		"corosync":  setUpCorosync,
		"leases":    setUpLeases,
		"witnesses": setUpWitnesses,
		"services":  setUpServices,
	} {
		if !isFullRun && name != "witnesses" {
			continue
		}
		wg.Go(func() {
			t.Run(name, func(t *testing.T) {
				r, faults := setUp(t)
				r.configurePager(t)
				for _, f := range faults {
					if (isFullRun || f.inSample) && picked.MatchString(f.name) {
						row := r.runFault(t, f)
						mu.Lock()
						rows = append(rows, "| "+name+" | "+row)
						mu.Unlock()
					}
				}
			})
		})
	}
	wg.Wait()
	slices.SortStableFunc(rows, func(a, b string) int {
		return strings.Compare(strings.Fields(a)[1], strings.Fields(b)[1])
	})
	t.Logf("\n| Environment | Fault | Alert | After the fault | After it was detectable |\n|---|---|---|---|---|\n%s",
		strings.Join(rows, "\n"))
}

// configurePager adds the pager as a receiver, after the alerts from the setup phase have resolved.
func (r *testEnv) configurePager(t *testing.T) {
	r.waitNoAlerts(t)
	r.Apply(t, fmt.Sprintf("alerts: {resolve_after: 2s, flap_window: 1s}\n"+
		"receivers: [{name: pager, driver: alertmanager, settings: {url: %q, resend_interval: 2s}}]",
		strings.Join(lab.Map(r.managers, (*alertmanager).url), ", ")))
}

// waitNoAlerts waits until no witness has an alert or a condition above the severity info, and then
// gives Alertmanager time to deliver its pending notifications.
func (r *testEnv) waitNoAlerts(t *testing.T) {
	t.Helper()
	for _, n := range r.Nodes {
		lab.Wait(t, lab.DefaultTimeout, n.Name+" to be calm", func(ctx context.Context) error {
			var body struct {
				Conditions []api.Condition
				Alerts     []*api.Alert
			}
			if err := errors.Join(n.Get(ctx, "/v1/alerts?consistent=1", &body), n.Get(ctx, "/v1/conditions",
				&body)); err != nil {
				return err
			}
			wrong := slices.DeleteFunc(body.Conditions, func(c api.Condition) bool { return c.Severity == alert.Info })
			return lab.ErrorUnless(len(wrong) == 0 && len(body.Alerts) == 0, wrong)
		})
	}
	lab.Sleep(t, quietPeriod)
}

// runFault injects and repairs a fault, and checks that the pager receives exactly the expected
// notifications. It returns the fault's row in the table of delays, without the first column.
func (r *testEnv) runFault(t *testing.T, f fault) string {
	t.Log("now:", f.name)
	began := time.Now()
	repair := f.inject()
	row := f.name + " | none | | |"
	var want []string
	if f.kind != "" {
		first := r.waitMessage(t, "firing", f.secondKind)
		lab.Sleep(t, faultDuration)
		repair()
		r.waitMessage(t, "resolved", f.secondKind)
		if err := lab.CheckContains(fmt.Sprint(first.Annotations), f.wantText, "runbook_url"); err != nil {
			t.Errorf("%s: %v", f.name, err)
		}
		want = []string{"firing " + f.kind, "resolved " + f.kind}
		if f.secondKind != "" {
			want = append(want, "firing "+f.secondKind, "resolved "+f.secondKind)
		}
		sinceFault := first.at.Sub(began)
		sinceDetection := first.at.Sub(r.findDetectionTime(t, f, began))
		row = fmt.Sprintf("%s | `%s` | %.1f s | %.1f s |",
			f.name, first.Labels["kind"], sinceFault.Seconds(), sinceDetection.Seconds())
	}
	r.waitNoAlerts(t)
	messages := r.takeMessages()
	got := lab.Map(messages, func(m message) string { return m.Status + " " + m.Labels["kind"] })
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		t.Errorf("%s: the pager got %q, want %q", f.name, got, want)
	}
	for _, m := range messages {
		t.Logf("%5.1f s %s %v: %s", m.at.Sub(began).Seconds(), m.Status, m.Labels, m.Annotations["summary"])
	}
	return row
}

// findDetectionTime returns the time of the fault's first detection event after began, or began if
// the fault defines no such event.
func (r *testEnv) findDetectionTime(t *testing.T, f fault, began time.Time) time.Time {
	if f.detectionEvent == "" {
		return began
	}
	var body struct{ Events []api.Event }
	must.NoError(t, r.Get(t.Context(), "/v1/events?kind="+f.detectionEvent, &body))
	for _, e := range body.Events {
		if at := e.Time; at.After(began) {
			return at
		}
	}
	t.Errorf("%s: there was no event %s", f.name, f.detectionEvent)
	return began
}

// powerOn powers a host on if the witnesses have fenced it, and restores its network.
func (r *testEnv) powerOn(t *testing.T, h *lab.Host, bmc *lab.BMC) {
	if bmc.Power(t) == "Off" {
		r.WaitCtlOutput(t, lab.DefaultTimeout, "", "fence", "on", h.Name(), "--reason", "repaired")
	}
	r.Lab.Heal(t, h)
}

// cutPower simulates a power loss. It isolates the host before it kills the processes, so that no
// peer sees their connections close.
func (r *testEnv) cutPower(t *testing.T, h *lab.Host) {
	r.Lab.Isolate(t, h)
	h.KillAll(t)
}

// pickFollower returns a witness that is not the Raft leader.
func (r *testEnv) pickFollower(t *testing.T) *lab.Node { return r.Others(r.WaitLeader(t))[0] }
