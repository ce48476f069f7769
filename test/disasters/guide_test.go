//go:build integration

package disasters

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/manifest"
)

// adoptCluster runs `witnessctl cluster adopt`, and then its script on each host, as the guide
// describes.
func (d *deployment) adoptCluster(t *testing.T) {
	t.Helper()
	args := []string{"cluster", "adopt"}
	for _, m := range d.cluster.Members {
		args = append(args, m.ConfigFile(),
			"--site", m.Name+"="+d.siteOf[m.Host],
			"--bmc", fmt.Sprintf("%s=https://%s@%s", m.Name, lab.BMCUser, d.bmcs[m.Host].Host.IP()))
	}
	switch {
	case d.synchronous != "":
		args = append(args, "--site-failover", "sync")
	case d.watchdog:
		args = append(args, "--site-failover", "watchdog")
	default:
		args = append(args, "--site-failover", "manual")
	}
	out, code := d.store.CtlWithInput(t, strings.Repeat(lab.BMCPassword+"\n", len(d.cluster.Members)), args...)
	if code != 0 {
		t.Fatalf("cluster adopt exited with %d:\n%s", code, out)
	}
	script := filepath.Join(d.lab.DataDir(), clusterName+".py")
	for _, m := range d.cluster.Members {
		out += m.Host.Run(t, "/usr/bin/python3", script, "--no-restart", m.ConfigFile())
	}
	lab.WriteFile(t, d.lab.LogDir(), "adopt.log", out)
}

// testFenceDevices power-cycles each host of a cluster while it is a standby, as the guide
// describes.
func (d *deployment) testFenceDevices(t *testing.T, name string) {
	t.Helper()
	lab.Wait(t, lab.DefaultTimeout, "all members of "+name, func(ctx context.Context) error {
		return d.checkMembersReady(ctx, name)
	})
	lab.WriteFile(t, d.lab.LogDir(), "test-fencing-"+name+".log",
		d.store.Ctl(t, "cluster", "test-fencing", name, "--yes"))
}

// liftRateLimits lets a test fence the same hosts more often than the defaults allow. This is the
// only setting in which the suite differs from the guide.
func (d *deployment) liftRateLimits(t *testing.T) {
	t.Helper()
	spec := d.waitClusterView(t).Policy
	spec.FenceWindow = entry.Duration(time.Second)
	d.store.Apply(t, string(must.Get(manifest.Render(&witness.Config{Clusters: []cluster.ClusterSpec{spec}}))(t)))
}

func (d *deployment) queryOverview(ctx context.Context, name string) (o adminapi.ClusterOverview, err error) {
	err = d.store.Get(ctx, "/v1/clusters/"+name+"/overview?consistent=true", &o)
	return o, err
}

func (d *deployment) queryView(ctx context.Context, name string) (adminapi.ClusterView, error) {
	var body struct{ Cluster adminapi.ClusterView }
	err := d.store.Get(ctx, "/v1/clusters/"+name+"?consistent=true", &body)
	return body.Cluster, err
}

// waitClusterView returns the witnesses' view of the Patroni cluster. It retries until a witness
// responds.
func (d *deployment) waitClusterView(t *testing.T) adminapi.ClusterView {
	t.Helper()
	return lab.WaitValue(t, lab.DefaultTimeout, "a response of the witnesses",
		func(ctx context.Context) (adminapi.ClusterView, error) {
			return d.queryView(ctx, clusterName)
		})
}

// checkMembersReady returns an error unless the witnesses report that the cluster has a primary,
// that no fencing is pending, and that every member is ready and not fenced.
func (d *deployment) checkMembersReady(ctx context.Context, name string) error {
	v, err := d.queryView(ctx, name)
	if err != nil {
		return err
	}
	if v.Primary == "" || v.PendingFence != nil {
		return fmt.Errorf("%s has no primary: %s", name, v.Text)
	}
	for _, m := range v.Members {
		if !m.Ready || m.Fenced {
			return fmt.Errorf("a member of %s is not ready: %+v", name, m)
		}
	}
	return nil
}

// waitForecast waits until the witnesses forecast an outcome for a scenario.
func (d *deployment) waitForecast(t *testing.T, id, outcome string) forecast.Scenario {
	t.Helper()
	what := fmt.Sprintf("the forecast %q for the scenario %s", outcome, id)
	return lab.WaitValue(t, lab.DefaultTimeout, what, func(ctx context.Context) (forecast.Scenario, error) {
		o, err := d.queryOverview(ctx, clusterName)
		i := slices.IndexFunc(o.Forecast.Scenarios, func(s forecast.Scenario) bool { return s.ID == id })
		if err != nil || i < 0 {
			return forecast.Scenario{}, fmt.Errorf("there is no such forecast: %v", err)
		}
		s := o.Forecast.Scenarios[i]
		// Patroni writes /sync a moment after a standby has become synchronous. Until then, the
		// forecast relies on the watchdog.
		if d.synchronous != "" && id == cluster.ScenarioSite && s.Evidence != host.EvidenceSyncReplication {
			return s, errors.New(s.Summary)
		}
		return s, lab.ErrorUnless(s.Outcome == outcome, s.Summary)
	})
}

// saveEvents writes the witnesses' events to the logs of the test.
func (d *deployment) saveEvents(t *testing.T) {
	ctx, cancel := context.WithTimeout(context.Background(), ttl)
	defer cancel()
	out, err := d.store.TryCtl(ctx, "events", "--since", "-1000")
	lab.WriteFile(t, d.lab.LogDir(), "events.log", fmt.Sprintln(out, err))
}
