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
	ctx context.Context // ctx is the context of the requests.
	// afterLeader is an optional step that TestErrors runs after the leader has finished its work.
	afterLeader func()
}

// swappableBackend lets tests reuse one API, which is slow to build, with a fresh witness each
// time.
type swappableBackend struct{ *memapi.Backend }

// newDemo returns a running demo without access control. Its device check rejects two made-up
// settings.
func newDemo(t *testing.T) *demo {
	t.Helper()
	d := &demo{t: t, mem: memapi.NewThreeWitnesses(7001), ctx: context.Background()}
	d.mem.BootstrapFromFile(t, "testdata/demo.yaml")
	d.mem.StartDemo(t, 50000, 100)
	d.rebuildAPI(httpapi.Options{
		ConfigChecks: manifest.Checks{
			Drivers: map[string]bool{"redfish": true},
			Settings: func(cfg *witness.Config) (errs []host.ValidationError) {
				for i, dev := range cfg.Devices {
					for _, key := range []string{"colour", "weight"} {
						if _, ok := dev.Settings[key]; ok {
							errs = append(errs, host.ValidationError{
								Path: fmt.Sprintf("devices[%d].settings", i),
								Msg:  fmt.Sprintf("device %q: %s: no such setting", dev.Name, key),
							})
						}
					}
				}
				return errs
			},
		},
		ZoneFile: func(zone string) (string, error) { return "$ORIGIN " + zone + "\n", nil },
		Metrics: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintln(w, "quorate_state_index 1")
		}),
	})
	return d
}

// rebuildAPI replaces the API with one that has other options.
func (d *demo) rebuildAPI(o httpapi.Options) {
	if o.Backend == nil {
		o.Backend = d.mem
	}
	d.api = httpapi.New(o)
}

func (d *demo) mustApply(cmds ...entry.Command) {
	d.t.Helper()
	d.mem.Must(d.t, cmds...)
}

// runLeader runs the Raft leader until it is idle. Every power action ends with the given result.
func (d *demo) runLeader(outcome cluster.Outcome, grade host.Evidence, reason string) {
	d.mem.RunLeaderUntilIdle(d.t, func(act *cluster.Action) cluster.ActionResult {
		d.mem.Advance(1500 * time.Millisecond)
		return cluster.ActionResult{
			Action:       act.ID,
			Executor:     "w1",
			Outcome:      outcome,
			EvidenceKind: grade,
			Reason:       reason,
		}
	})
}

// expirePrimaryLease expires the lease of pg1.
func (d *demo) expirePrimaryLease() {
	d.t.Helper()
	d.mustApply(cluster.LeaseExpire{IDs: []int64{1}, Term: 3})
}

// doRequest sends a request, and returns the response and its body. header alternates names and
// values.
func (d *demo) doRequest(method, path, body string, header ...string) (*http.Response, string) {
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

// expectStatus sends a request, checks the status of the response, and returns its body.
func (d *demo) expectStatus(status int, method, path, body string, header ...string) string {
	d.t.Helper()
	res, raw := d.doRequest(method, path, body, header...)
	if res.StatusCode != status {
		d.t.Errorf("%s %s %q: status %d, want %d; body %.500s", method, path, header, res.StatusCode, status, raw)
	}
	return raw
}

// assertContains fails the test unless text contains all parts.
func assertContains(t testing.TB, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in %.2000s", part, text)
		}
	}
}

// documentedOperations returns the ID of each operation in the OpenAPI document, by method and
// path.
func (d *demo) documentedOperations() map[[2]string]string {
	d.t.Helper()
	doc := expectJSON[struct {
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

// expectJSON sends a request, checks the status of the response, and decodes its JSON body.
func expectJSON[T any](d *demo, status int, method, path, body string, header ...string) (out T) {
	d.t.Helper()
	must.NoError(d.t, json.Unmarshal([]byte(d.expectStatus(status, method, path, body, header...)), &out))
	return out
}

// digest matches the state digest, which golden files omit. It changes with internal details of the
// state machine that no client can see.
var digest = regexp.MustCompile(`"digest":"[0-9a-f]{16}"`)

// normalizeJSON indents a response and masks its digest, for comparison with a golden file.
func normalizeJSON(t *testing.T, raw string) string {
	t.Helper()
	var v any
	must.NoError(t, json.Unmarshal([]byte(digest.ReplaceAllString(raw, `"digest":"…"`)), &v))
	return string(must.Get(json.MarshalIndent(v, "", "  "))(t)) + "\n"
}
