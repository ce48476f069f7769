package storagecheck

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/agent/hook"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/stretch"
)

// replay observes output that was captured from GlusterFS 10.3 or Ceph 16.2.15. A command without a
// file for the situation returns the output of the healthy system. edit has the form OLD>>NEW, and
// changes that output.
func replay(situation, edit string) api.StorageReport {
	driver, _, _ := strings.Cut(situation, "/")
	c := Config{Ceph: &Ceph{}}
	if driver == "gluster" {
		c = Config{Gluster: &Gluster{Volume: "files"}}
	}
	read := func(name string) string {
		raw, err := os.ReadFile("testdata/" + situation + "-" + name)
		if err != nil {
			raw, _ = os.ReadFile("testdata/" + driver + "/healthy-" + name)
		}
		before, after, _ := strings.Cut(edit, ">>")
		return strings.ReplaceAll(string(raw), before, after)
	}
	return c.observeWith(context.Background(), func(_ context.Context, argv ...string) (string, error) {
		switch {
		case strings.HasSuffix(situation, "/hangs"):
			return "", context.DeadlineExceeded
		case situation == "ceph/no-quorum":
			return "", &hook.ExitError{Code: 1, Stderr: "timed out"}
		case driver == "ceph":
			return read("tree.json") + read("quorum_status.json") + read("dump.json") + read("status.json"), nil
		case slices.Contains(argv, "--xml"):
			return read(argv[4] + ".xml"), nil
		}
		return read("info.txt"), nil
	})
}

// withOption returns the edit that sets a cluster option of a volume.
func withOption(name, value string) string {
	return "</options>><option><name>cluster." + name + "</name><value>" + value + "</value></option></options"
}

func TestStatesAndWarnings(t *testing.T) {
	for _, c := range []struct{ situation, edit, want string }{
		{"gluster/healthy", "", "healthy"},
		{"gluster/brick-down", "", "degraded"},
		{"gluster/healing", "", "degraded no-self-heal"},
		{"gluster/no-quorum", "", "no-quorum"},
		{"gluster/cut-minority", "", "no-quorum"},
		{"gluster/source-down", "", "down"},
		{"gluster/missing", "", "unknown"},
		{"gluster/hangs", "", "unknown"},
		{"gluster/thin", "", "unknown thin-arbiter"},
		{"gluster/two", "", "no-quorum no-arbiter no-client-quorum"},
		{"gluster/two", "Created>>Started", "split-brain no-arbiter no-client-quorum"},
		{"gluster/two", withOption("quorum-type", "auto"), "no-quorum no-arbiter single-host"},
		{"gluster/healthy", withOption("quorum-type", "none"), "healthy no-client-quorum"},
		{"gluster/healthy", "10.0.3.31>>10.0.1.31", "healthy single-host"},
		{"gluster/healthy", withOption("favorite-child-policy", "mtime"), "healthy favorite-child"},
		{"gluster/healthy", withOption("halo-enabled", "yes"), "healthy halo"},
		{"gluster/healthy", "totalNumberOfEntries>>renamed", "unknown"},
		{"gluster/healthy", "healInfo>>renamed", "unknown"},
		{"gluster/healthy", "replicaCount>3>>replicaCount>1", "unknown"},

		{"ceph/healthy", "", "healthy"},
		{"ceph/site-down", "", "degraded"}, // Ceph has lowered min_size to 1 itself.
		{"ceph/peering", "PG_AVAILABILITY>>OTHER", "unknown"},
		{"ceph/peering", `"checks":{>>"checks":{"PG_AVAILABILITY":{},`, "down"},
		{"ceph/hangs", "", "unknown"},
		{"ceph/no-quorum", "", "no-quorum"},
		{"ceph/plain", "", "healthy no-stretch-mode"},
		{"ceph/healthy", `"min_size":2>>"min_size":1`, "healthy min-size"},
		{"ceph/healthy", `"min_size":2>>"min_size":4`, "healthy pool-size"},
		{"ceph/healthy", "10.0.3.31>>10.0.1.31", "healthy single-host monitor-placement"},
		{"ceph/healthy", "=third>>=south", "healthy monitor-placement"},
		{"ceph/healthy", "active+clean>>active+clean+scrubbing+deep", "healthy"},
		{"ceph/healthy", "active+clean>>active+clean+inconsistent", "degraded"},
		{"ceph/healthy", "active+clean>>undersized+peered", "down"},
		{"ceph/healthy", "sortbitwise>>pausewr", "down"},
		{"ceph/healthy", `"available":true>>"available":false`, "unknown"},
		{"ceph/healthy", "pgs_by_state>>renamed", "unknown"},
	} {
		r := replay(c.situation, c.edit)
		got := r.State
		for _, warning := range r.Layout.Warnings {
			got += " " + warning.ID
		}
		if got != c.want {
			t.Errorf("%v: got %s: %s", c, got, r.Text)
		}
	}
}

func TestPredictionsFromObservedLayouts(t *testing.T) {
	const north, south, west = "10.0.1.31", "10.0.2.31", "10.0.3.31"
	for _, c := range []struct {
		situation, edit string
		lost            []string
		want            stretch.Outcome
	}{
		{"gluster/healthy", "", []string{north}, stretch.Pauses},
		{"gluster/healthy", "", []string{north, west}, stretch.Stops},
		{"gluster/healthy", withOption("quorum-type", "none"), []string{north, south}, stretch.Stops},
		{"gluster/brick-down", "", []string{south}, stretch.Unaffected},
		{"gluster/brick-down", "", []string{west}, stretch.Stops},
		{"gluster/healing", "", []string{north}, stretch.Uncertain},
		{"ceph/healthy", "", []string{south}, stretch.Pauses},
		{"ceph/healthy", "", []string{south, west}, stretch.Stops},
		{"ceph/healthy", south + ":330>>10.0.2.99:330", []string{south}, stretch.Uncertain},
		{"ceph/plain", "", []string{south}, stretch.Uncertain},
		{"ceph/site-down", "", []string{west}, stretch.Stops},
	} {
		lost := map[string]bool{}
		for _, address := range c.lost {
			lost[address] = true
		}
		got, reason := stretch.Predict(replay(c.situation, c.edit).Layout, lost)
		must.Equal(t, got, c.want, c, reason)
	}
}

func TestOnlyLastingOutageIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for outage, want := range map[time.Duration]string{4 * time.Second: "degraded", time.Minute: "down"} {
			started := time.Now()
			report := new(reporter).observeConfirmed(t.Context(), func(context.Context) api.StorageReport {
				if time.Since(started) < outage {
					return replay("ceph/peering", `"checks":{>>"checks":{"PG_AVAILABILITY":{},`)
				}
				return replay("ceph/site-down", "")
			})
			must.Equal(t, report.State, want, outage)
		}
	})
}

func TestValidateListsAllErrors(t *testing.T) {
	err := Validate([]Config{{Host: "a b"}, {Name: "a", Gluster: &Gluster{}}, {Name: "a", Ceph: &Ceph{}}})
	must.Contain(t, err.Error(), "`name` is missing", "host: must", "exactly one", "`volume` is missing", "same name")
}
