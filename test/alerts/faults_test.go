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

// fault is something that really goes wrong, and what the pager is to get of it.
type fault struct {
	name string
	kind string // of its one message; "" if there is to be none
	says string // words in that
	with string // the kind of a second fault, or of an earlier stage, which has its own one message
	// known is the kind of the event with which it becomes knowable, as the end of a lease does. Without one it is from its start.
	known  string
	sample bool
	// bring returns what a person does about it. That returns when the service is whole again.
	bring func() (mend func())
}

// rig is witnesses that tell a pager.
type rig struct {
	*lab.WitnessCluster
	*pager
}

const (
	leaseEnd = "lease-lost"
	// lasts is how long a fault is left after its message: longer than any of its effects needs to prove itself.
	lasts = 7 * time.Second
	// echo is how long a message is waited for that should not come.
	echo = 3 * time.Second
)

var full = lab.IsFullRun()

// TestFaults has laboratories side by side, and in each one fault after the other. QUORATE_ONLY is a pattern for their names.
func TestFaults(t *testing.T) {
	t.Parallel()
	var wg sync.WaitGroup
	var mu sync.Mutex
	var rows []string
	picked := regexp.MustCompile(os.Getenv("QUORATE_ONLY"))
	for name, open := range map[string]func(*testing.T) (*rig, []fault){
		"patroni": openPatroni, "corosync": openCorosync, "leases": openLeases, "witnesses": openWitnesses, "services": openServices,
	} {
		if !full && name != "witnesses" {
			continue
		}
		wg.Go(func() {
			t.Run(name, func(t *testing.T) {
				r, faults := open(t)
				r.connect(t)
				for _, f := range faults {
					if (full || f.sample) && picked.MatchString(f.name) {
						row := r.play(t, f)
						mu.Lock()
						rows = append(rows, "| "+name+" | "+row)
						mu.Unlock()
					}
				}
			})
		})
	}
	wg.Wait()
	slices.SortStableFunc(rows, func(a, b string) int { return strings.Compare(strings.Fields(a)[1], strings.Fields(b)[1]) })
	t.Logf("\n| Laboratory | Fault | Alert | After the fault | After it was knowable |\n|---|---|---|---|---|\n%s", strings.Join(rows, "\n"))
}

// connect declares the pager, when all that was set up is well.
func (r *rig) connect(t *testing.T) {
	r.waitCalm(t)
	r.Apply(t, fmt.Sprintf("alerts: {resolve_after: 2s, flap_window: 1s}\nreceivers: [{name: pager, driver: alertmanager, settings: {url: %q, resend_interval: 2s}}]",
		strings.Join(lab.Map(r.managers, (*manager).url), ", ")))
}

// waitCalm waits until no witness knows of anything that it would tell, and Alertmanager has had the time to pass on what it has.
func (r *rig) waitCalm(t *testing.T) {
	t.Helper()
	for _, n := range r.Nodes {
		lab.Wait(t, lab.DefaultTimeout, n.Name+" to be calm", func(ctx context.Context) error {
			var body struct {
				Conditions []api.Condition
				Alerts     []*api.Alert
			}
			if err := errors.Join(n.Get(ctx, "/v1/alerts?consistent=1", &body), n.Get(ctx, "/v1/conditions", &body)); err != nil {
				return err
			}
			wrong := slices.DeleteFunc(body.Conditions, func(c api.Condition) bool { return c.Severity == alert.Info })
			return lab.ErrorUnless(len(wrong) == 0 && len(body.Alerts) == 0, wrong)
		})
	}
	lab.Sleep(t, echo)
}

// play returns the rest of the fault's row in the table.
func (r *rig) play(t *testing.T, f fault) string {
	t.Log("now:", f.name)
	began := time.Now()
	mend, row := f.bring(), f.name+" | none | | |"
	var want []string
	if f.kind != "" {
		first := r.wait(t, "firing", f.with)
		lab.Sleep(t, lasts)
		mend()
		r.wait(t, "resolved", f.with)
		if err := lab.CheckContains(fmt.Sprint(first.Annotations), f.says, "runbook_url"); err != nil {
			t.Errorf("%s: %v", f.name, err)
		}
		want = []string{"firing " + f.kind, "resolved " + f.kind}
		if f.with != "" {
			want = append(want, "firing "+f.with, "resolved "+f.with)
		}
		row = fmt.Sprintf("%s | `%s` | %.1f s | %.1f s |", f.name, first.Labels["kind"], first.at.Sub(began).Seconds(), first.at.Sub(r.knowable(t, f, began)).Seconds())
	}
	r.waitCalm(t)
	messages := r.take()
	if got := lab.Map(messages, func(m message) string { return m.Status + " " + m.Labels["kind"] }); !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		t.Errorf("%s: the pager got %q, want %q", f.name, got, want)
	}
	for _, m := range messages {
		t.Logf("%5.1f s %s %v: %s", m.at.Sub(began).Seconds(), m.Status, m.Labels, m.Annotations["summary"])
	}
	return row
}

func (r *rig) knowable(t *testing.T, f fault, began time.Time) time.Time {
	if f.known == "" {
		return began
	}
	var body struct{ Events []api.Event }
	must.NoError(t, r.Get(t.Context(), "/v1/events?kind="+f.known, &body))
	for _, e := range body.Events {
		if at := e.Time; at.After(began) {
			return at
		}
	}
	t.Errorf("%s: there was no event %s", f.name, f.known)
	return began
}

// powerOn gives a host its network again, and its power if the witnesses have taken it.
func (r *rig) powerOn(t *testing.T, h *lab.Host, bmc *lab.BMC) {
	if bmc.Power(t) == "Off" {
		r.WaitCtlOutput(t, lab.DefaultTimeout, "", "fence", "on", h.Name(), "--reason", "repaired")
	}
	r.Lab.Heal(t, h)
}

// powerLoss is silent: nobody sees the host's connections being closed.
func (r *rig) powerLoss(t *testing.T, h *lab.Host) {
	r.Lab.Isolate(t, h)
	h.KillAll(t)
}

// follower returns a witness that does not lead.
func (r *rig) follower(t *testing.T) *lab.Node { return r.Others(r.WaitLeader(t))[0] }
