package provider

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/libdns/libdns"

	"github.com/quorate/quorate/test/must"
)

const secret = "c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0"

// assumeLeader is a Target.VerifyLeader function that always succeeds.
func assumeLeader(context.Context) error { return nil }

// openWithServer starts a test server for api, and returns a provider that uses it.
func openWithServer(t *testing.T, driver string, api http.Handler, settings map[string]string) Provider {
	t.Helper()
	server := httptest.NewServer(api)
	t.Cleanup(server.Close)
	settings["url"] = server.URL
	return mustOpen(t, driver, settings)
}

func mustOpen(t *testing.T, driver string, settings map[string]string) Provider {
	t.Helper()
	return must.Get(Open(driver, settings, new(net.Dialer).DialContext))(t)
}

// decodeStrictly decodes the body of a request as strictly as a real API does. The type must be the
// fake's own, so that the fake cannot share a mistake with the client. Field names are
// case-sensitive.
func decodeStrictly(t *testing.T, r *http.Request, in any) {
	body, _ := io.ReadAll(r.Body)
	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(in); err != nil {
		t.Error(err)
	}
	if name := fieldWithCapital.Find(body); name != nil {
		t.Errorf("these APIs have only lower-case field names, but the request has %s", name)
	}
}

var fieldWithCapital = regexp.MustCompile(`"\w*[A-Z]\w*":`)

// interruptedProvider calls interrupt immediately before the change whose number, counted from 1,
// is in countdown. This simulates another writer that acts while this writer is paused.
type interruptedProvider struct {
	Provider
	countdown int
	interrupt func()
}

func (p *interruptedProvider) ReplaceRecords(ctx context.Context, zone string, old, next []libdns.Record) error {
	p.countdown--
	if p.countdown == 0 {
		p.interrupt()
	}
	return p.Provider.ReplaceRecords(ctx, zone, old, next)
}

// runConformanceTest writes a name repeatedly, and checks that older data never replaces newer
// data. conditional is true if the provider rejects a writer that was paused between its last read
// and its change. listAddresses returns the addresses that the provider has for the name "db".
func runConformanceTest(t *testing.T, p Provider, conditional bool, listAddresses func() []string) {
	t.Helper()
	newTarget := func(p Provider, record string) *Target {
		return &Target{Provider: p, Zone: "corp.example", Record: record, VerifyLeader: assumeLeader}
	}
	write := func(entry uint64, addresses ...string) {
		t.Helper()
		must.Get(newTarget(p, "db").Write(t.Context(), entry, addresses))(t)
		if got := listAddresses(); !slices.Equal(got, addresses) {
			t.Fatalf("after entry %d: %v, want %v", entry, got, addresses)
		}
	}
	write(7, "192.0.2.1", "2001:db8::1")
	write(8, "192.0.2.2")
	write(8, "192.0.2.2") // This is a retry after a lost response.
	write(9)
	_, err := newTarget(p, "db").Write(t.Context(), 8, []string{"192.0.2.2"})
	if err == nil || !strings.Contains(err.Error(), "newer version of the record (version 9)") {
		t.Errorf("an old entry: %v", err)
	}
	write(10, "192.0.2.3")

	// A writer is paused before each of its changes, both for an existing name and for a new name.
	for _, c := range []struct {
		record string
		in     int
	}{{"db", 1}, {"new1", 1}, {"new2", 2}} {
		paused := &interruptedProvider{Provider: p, countdown: c.in, interrupt: func() {
			if _, err := newTarget(p, c.record).Write(t.Context(), 12, []string{"192.0.2.12"}); err != nil {
				t.Errorf("%s: %v", c.record, err)
			}
		}}
		_, err := newTarget(paused, c.record).Write(t.Context(), 11, []string{"192.0.2.11"})
		now := must.Get(newTarget(p, c.record).readState(t.Context()))(t)
		if conditional && (err == nil || !slices.Equal(now.addresses, []string{"192.0.2.12"})) {
			t.Errorf("%s: a writer that slept before change %d: %v, and there is %v",
				c.record, c.in, err, now.addresses)
		}
		if changed, err := newTarget(p, c.record).Write(t.Context(), 12, []string{"192.0.2.12"}); err != nil ||
			changed == conditional {
			t.Errorf("%s: got reevaluated=%t (%v), want the opposite", c.record, changed, err)
		}
	}

	formerLeader := newTarget(p, "db")
	formerLeader.VerifyLeader = func(context.Context) error { return errors.New("leads no more") }
	if _, err := formerLeader.Write(t.Context(), 20, []string{"192.0.2.20"}); err == nil ||
		slices.Contains(listAddresses(), "192.0.2.20") {
		t.Errorf("written without leadership: %v", err)
	}
}

// newAddressLister returns a function that reads the addresses of db.corp.example through p.
func newAddressLister(t *testing.T, p Provider) func() []string {
	return func() []string {
		now := must.Get((&Target{Provider: p, Zone: "corp.example", Record: "db"}).readState(t.Context()))(t)
		return now.addresses
	}
}

func TestOpenReportsAllErrors(t *testing.T) {
	for driver, c := range map[string]struct {
		settings map[string]string
		faults   []string
	}{
		"cloudflare": {
			map[string]string{"proxied": "maybe", "tokn": "x", "url": "https://me:hush@api.example"},
			[]string{
				"url: the URL must not contain a user name or password",
				"token is missing",
				"proxied: the value must be",
				"tokn: unknown setting",
			},
		},
		"powerdns": {
			map[string]string{"url": "dns.example", "ca": "x"},
			[]string{"token is missing", `url: "dns.example"`, "ca: no certificate found"},
		},
		"rfc2136": {
			map[string]string{"server": "dns.example"},
			[]string{"key is missing", "secret is missing", "server: "},
		},
		"route53": {map[string]string{}, []string{"access_key is missing", "secret is missing"}},
		"godaddy": {nil, []string{"This witness supports cloudflare, "}},
	} {
		_, err := Open(driver, c.settings, nil)
		for _, want := range c.faults {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: no fault %q in %v", driver, want, err)
			}
		}
	}
}

// TestErrors checks that errors are short and never contain the token, because the response of a
// provider stays in the log permanently. It also checks the retry delay of busy providers.
func TestErrors(t *testing.T) {
	var status int
	var body string
	header := http.Header{}
	api := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		maps.Copy(w.Header(), header)
		w.WriteHeader(status)
		// Only other bodies echo the token, because JSON allows no trailing text.
		if !strings.HasPrefix(body, "{") {
			body += " " + r.Header.Get("Authorization") + r.Header.Get("X-API-Key")
		}
		_, _ = w.Write([]byte(body))
	})
	x := strings.Repeat("x", 10000)
	long := map[string]string{
		"message":  `{"message":"` + x + `"}`,
		"errors":   `{"errors":[{"message":"` + x + `"}]}`,
		"error":    `{"error":{"message":"` + x + `"}}`,
		"powerdns": `{"error":"` + x + `"}`,
		"aws":      "<ErrorResponse><Error><Message>" + x + "</Message></Error></ErrorResponse>",
	}
	for driver, settings := range map[string]map[string]string{
		"cloudflare": {"token": secret},
		"powerdns":   {"token": secret},
		"route53":    {"access_key": "AKID", "secret": secret},
	} {
		target := Target{
			Provider:     openWithServer(t, driver, api, settings),
			Zone:         "corp.example",
			Record:       "db",
			VerifyLeader: assumeLeader,
		}
		for _, c := range []struct {
			status int
			body   string
			after  time.Duration
			want   string
		}{
			{401, "no", 0, "the provider rejected the credentials"},
			{429, "slow down", 17 * time.Second, "rate-limiting requests. Quorate retries in 17s"},
			{503, "slow down", defaultRetryAfter, "rate-limiting requests. Quorate retries in 30s"},
			{302, "", 0, "302"},
			{500, strings.Repeat("x", 10000), 0, "500"},
			// The truncation would fall in the middle of the token.
			{500, strings.Repeat("x", 180), 0, "500"},
			{404, "no zone", 0, "no zone"},
			// These cases put a long text in each provider's own error format.
			{400, long["message"], 0, "400"},
			{400, long["errors"], 0, "400"},
			{400, long["error"], 0, "400"},
			{400, long["powerdns"], 0, "400"},
			{400, long["aws"], 0, "400"},
		} {
			status, body, header = c.status, c.body, http.Header{"Location": {"/x"}}
			if c.after == 17*time.Second {
				header.Set("Retry-After", "17")
			}
			_, err := target.Write(t.Context(), 1, []string{"192.0.2.1"})
			isSafeToLog := err != nil && !strings.Contains(err.Error(), secret[:8]) && len(err.Error()) <= 400
			if !isSafeToLog || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s: %d: %v", driver, c.status, err)
			}
			var busy *BusyError
			if errors.As(err, &busy) != (c.after != 0) || busy != nil && busy.RetryAfter != c.after {
				t.Errorf("%s: %d: busy for %+v", driver, c.status, busy)
			}
		}
	}
}
