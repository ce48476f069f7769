package httpapi_test

import (
	"context"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"quorate/witness"
	"quorate/witness/httpapi"
)

// many declares n clusters, each on two hosts with a fence device, in a document each.
func many(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, `---
devices: [{name: a%[1]d, driver: redfish, settings: {url: 'https://a%[1]d', password: x}}, {name: b%[1]d, driver: redfish, settings: {url: 'https://b%[1]d', password: x}}]
hosts: [{name: a%[1]d, addresses: ['fd00::a:%[1]x'], fence: [{level: 1, device: a%[1]d}]}, {name: b%[1]d, addresses: ['fd00::b:%[1]x'], fence: [{level: 1, device: b%[1]d}]}]
clusters: [{name: c%[1]d, kind: patroni, members: [{name: a, host: a%[1]d}, {name: b, host: b%[1]d}]}]
`, i)
	}
	return b.String()
}

func answered(t testing.TB, api *httpapi.API, status int, method, path, body string) string {
	t.Helper()
	w := httptest.NewRecorder()
	if api.ServeHTTP(w, httptest.NewRequest(method, path, strings.NewReader(body))); w.Code != status {
		t.Fatalf("%s %s: %d %.500s", method, path, w.Code, w.Body)
	}
	return w.Body.String()
}

func emptyMemory() *httpapi.Memory {
	m := httpapi.NewMemory(httpapi.NodeInfo{Name: "w1", Quorum: true})
	_, _ = m.Propose(context.Background(), witness.Bootstrap{ClusterID: 1, Level: witness.Level})
	return m
}

// lossy loses each command once, and then its answer once.
type lossy struct {
	*httpapi.Memory
	calls int
}

func (l *lossy) Propose(ctx context.Context, c witness.Command) (witness.Result, error) {
	switch l.calls++; l.calls % 3 {
	case 0:
		return l.Memory.Propose(ctx, c)
	case 2:
		_, _ = l.Memory.Propose(ctx, c)
	}
	return witness.Result{}, witness.ErrNoQuorum
}

func TestTheAnswerKnowsTheOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &lossy{Memory: emptyMemory()}
		got := answered(t, httpapi.New(httpapi.Options{Backend: l}), 200, "PUT", "/v1/config", many(1000))
		s := l.State()
		if !strings.Contains(got, fmt.Sprintf(`"applied":true,"version":%d,`, s.Index-1)) || s.ConfigVersion != s.Index-1 || len(s.Config.Clusters) != 1000 {
			t.Errorf("version %d at entry %d: %.200s", s.ConfigVersion, s.Index, got)
		}
		for n, want := range map[int]string{1: "may or may not be applied", 1000: "nothing is applied"} {
			api := httpapi.New(httpapi.Options{Backend: lostBackend{emptyMemory()}})
			if got := answered(t, api, 503, "PUT", "/v1/config", many(n)); !strings.Contains(got, want) {
				t.Errorf("%d clusters without a majority: %s", n, got)
			}
		}
	})
}

func BenchmarkTenThousand(b *testing.B) {
	api, all := httpapi.New(httpapi.Options{Backend: emptyMemory()}), many(10000)
	answered(b, api, 200, "PUT", "/v1/config", all)
	for _, c := range [][3]string{{"PUT", "config", all}, {"PATCH", "config"}, {"POST", "config/validate", all}, {"GET", "status"}, {"GET", "clusters"}} {
		b.Run(c[0]+" "+c[1], func(b *testing.B) {
			for i := 0; b.Loop(); i++ {
				answered(b, api, 200, c[0], "/v1/"+c[1], fmt.Sprintf("%ssites: [{name: %s%d}]", c[2], c[0], i))
			}
		})
	}
}
