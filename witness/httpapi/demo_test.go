package httpapi_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memapi"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
	"github.com/quorate/quorate/witness/manifest"
)

// demo is a witness with one Patroni cluster of three members, and its API.
type demo struct {
	t   *testing.T
	mem *memapi.Backend
	api *httpapi.API
	ctx context.Context // of its requests
	// executor is what happens after the leader has worked, if anything.
	executor func()
}

// stage lets one API, which takes long to build, speak for a fresh witness each time.
type stage struct{ *memapi.Backend }

func newDemo(t *testing.T) *demo {
	t.Helper()
	d := &demo{t: t, mem: memapi.NewThreeWitnesses(7001), ctx: context.Background()}
	d.mem.BootstrapFromFile(t, "testdata/demo.yaml")
	d.mem.StartDemo(t, 50000, 100)
	d.serve(httpapi.Options{
		ConfigChecks: manifest.Checks{Drivers: map[string]bool{"redfish": true}, Settings: func(cfg *witness.Config) (faults []host.ValidationError) {
			for i, dev := range cfg.Devices {
				for _, key := range []string{"colour", "weight"} {
					if _, ok := dev.Settings[key]; ok {
						faults = append(faults, host.ValidationError{Path: fmt.Sprintf("devices[%d].settings", i), Msg: fmt.Sprintf("device %q: %s: no such setting", dev.Name, key)})
					}
				}
			}
			return faults
		}},
		ZoneFile: func(zone string) (string, error) { return "$ORIGIN " + zone + "\n", nil },
		Metrics: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintln(w, "quorate_state_index 1")
		}),
	})
	return d
}

// serve gives the witness another API.
func (d *demo) serve(o httpapi.Options) {
	if o.Backend == nil {
		o.Backend = d.mem
	}
	d.api = httpapi.New(o)
}

func (d *demo) apply(cmds ...entry.Command) {
	d.t.Helper()
	d.mem.Must(d.t, cmds...)
}

// settle lets the leader work; every fence ends as told.
func (d *demo) settle(outcome cluster.Outcome, grade host.Evidence, reason string) {
	d.mem.RunLeaderUntilIdle(d.t, func(act *cluster.Action) cluster.ActionResult {
		d.mem.Advance(1500 * time.Millisecond)
		return cluster.ActionResult{Action: act.ID, Executor: "w1", Outcome: outcome, EvidenceKind: grade, Reason: reason}
	})
}

// loseHolder lets the lease of pg1 expire.
func (d *demo) loseHolder() {
	d.t.Helper()
	d.apply(cluster.LeaseExpire{IDs: []int64{1}, Term: 3})
}

// call sends a request and returns the answer with its body. header has names and values in turn.
func (d *demo) call(method, path, body string, header ...string) (*http.Response, string) {
	req, rec := httptest.NewRequestWithContext(d.ctx, method, path, strings.NewReader(body)), httptest.NewRecorder()
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	for pair := range slices.Chunk(header, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	d.api.ServeHTTP(rec, req)
	return rec.Result(), rec.Body.String()
}

// expect sends a request and returns the body of the answer, which has to have a status.
func (d *demo) expect(status int, method, path, body string, header ...string) string {
	d.t.Helper()
	res, raw := d.call(method, path, body, header...)
	if res.StatusCode != status {
		d.t.Errorf("%s %s %q: status %d, want %d; body %.500s", method, path, header, res.StatusCode, status, raw)
	}
	return raw
}

// has fails unless a text has all parts.
func has(t testing.TB, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in %.2000s", part, text)
		}
	}
}

// described returns the id of each operation of the OpenAPI document, by method and path.
func (d *demo) described() map[[2]string]string {
	d.t.Helper()
	doc := want[struct {
		Paths map[string]map[string]struct {
			OperationID string
			Deprecated  bool
		}
	}](d, http.StatusOK, "GET", "/openapi.json", "", "Who", "viewer")
	if len(doc.Paths) < 30 {
		d.t.Fatalf("only %d paths", len(doc.Paths))
	}
	ids := map[[2]string]string{}
	for path, methods := range doc.Paths {
		for method, op := range methods {
			if !op.Deprecated {
				ids[[2]string{strings.ToUpper(method), path}] = op.OperationID
			}
		}
	}
	return ids
}

// want is expect for an answer in JSON.
func want[T any](d *demo, status int, method, path, body string, header ...string) (out T) {
	d.t.Helper()
	must.NoError(d.t, json.Unmarshal([]byte(d.expect(status, method, path, body, header...)), &out))
	return out
}

// digest differs whenever the state machine computes another one, which is
// nothing that a client can see.
var digest = regexp.MustCompile(`"digest":"[0-9a-f]{16}"`)

func indent(t *testing.T, raw string) string {
	t.Helper()
	var v any
	must.NoError(t, json.Unmarshal([]byte(digest.ReplaceAllString(raw, `"digest":"…"`)), &v))
	return string(must.Get(json.MarshalIndent(v, "", "  "))(t)) + "\n"
}
