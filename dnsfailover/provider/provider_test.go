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

func leads(context.Context) error { return nil }

// open makes a provider whose API is a test server.
func open(t *testing.T, driver string, api http.Handler, settings map[string]string) Provider {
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

// decode reads the body of a request as strictly as an API does. The type must be the fake's own,
// so that the fake cannot share a mistake with the client. Field names are case-sensitive.
func decode(t *testing.T, r *http.Request, in any) {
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

// interrupted lets somebody else do something right before the nth change.
type interrupted struct {
	Provider
	in int
	do func()
}

func (p *interrupted) ReplaceRecords(ctx context.Context, zone string, old, next []libdns.Record) error {
	if p.in--; p.in == 0 {
		p.do()
	}
	return p.Provider.ReplaceRecords(ctx, zone, old, next)
}

// conform writes a name, writes it again, and never puts back what is old. conditional says whether
// the provider keeps out a writer that slept between its last look and its change. shown returns
// the addresses that the provider has.
func conform(t *testing.T, p Provider, conditional bool, shown func() []string) {
	t.Helper()
	at := func(p Provider, record string) *Target {
		return &Target{Provider: p, Zone: "corp.example", Record: record, VerifyLeader: leads}
	}
	write := func(entry uint64, addresses ...string) {
		t.Helper()
		must.Get(at(p, "db").Write(t.Context(), entry, addresses))(t)
		if got := shown(); !slices.Equal(got, addresses) {
			t.Fatalf("after entry %d: %v, want %v", entry, got, addresses)
		}
	}
	write(7, "192.0.2.1", "2001:db8::1")
	write(8, "192.0.2.2")
	write(8, "192.0.2.2") // the answer was lost, and somebody tries again
	write(9)
	if _, err := at(p, "db").Write(t.Context(), 8, []string{"192.0.2.2"}); err == nil || !strings.Contains(err.Error(), "last written for Raft log entry 9, which is newer") {
		t.Errorf("an old entry: %v", err)
	}
	write(10, "192.0.2.3")

	// A writer sleeps before each of its changes, in a name that is there, and in a new one.
	for _, c := range []struct {
		record string
		in     int
	}{{"db", 1}, {"new1", 1}, {"new2", 2}} {
		slept := &interrupted{Provider: p, in: c.in, do: func() {
			if _, err := at(p, c.record).Write(t.Context(), 12, []string{"192.0.2.12"}); err != nil {
				t.Errorf("%s: %v", c.record, err)
			}
		}}
		_, err := at(slept, c.record).Write(t.Context(), 11, []string{"192.0.2.11"})
		now := must.Get(at(p, c.record).look(t.Context()))(t)
		if conditional && (err == nil || !slices.Equal(now.addresses, []string{"192.0.2.12"})) {
			t.Errorf("%s: a writer that slept before change %d: %v, and there is %v", c.record, c.in, err, now.addresses)
		}
		if changed, err := at(p, c.record).Write(t.Context(), 12, []string{"192.0.2.12"}); err != nil || changed == conditional {
			t.Errorf("%s: looked at again: %t, %v", c.record, changed, err)
		}
	}

	lost := at(p, "db")
	lost.VerifyLeader = func(context.Context) error { return errors.New("leads no more") }
	if _, err := lost.Write(t.Context(), 20, []string{"192.0.2.20"}); err == nil || slices.Contains(shown(), "192.0.2.20") {
		t.Errorf("written without leadership: %v", err)
	}
}

// found returns the addresses that a provider has.
func found(t *testing.T, p Provider) func() []string {
	return func() []string {
		now := must.Get((&Target{Provider: p, Zone: "corp.example", Record: "db"}).look(t.Context()))(t)
		return now.addresses
	}
}

func TestOpenFindsAllFaults(t *testing.T) {
	for driver, c := range map[string]struct {
		settings map[string]string
		faults   []string
	}{
		"cloudflare": {map[string]string{"proxied": "maybe", "tokn": "x", "url": "https://me:hush@api.example"}, []string{"url: must not contain a user name or password", "token is missing", "proxied: must be", "tokn: unknown setting"}},
		"powerdns":   {map[string]string{"url": "dns.example", "ca": "x"}, []string{"token is missing", `url: "dns.example"`, "ca: no certificate found"}},
		"rfc2136":    {map[string]string{"server": "dns.example"}, []string{"key is missing", "secret is missing", "server: "}},
		"route53":    {map[string]string{}, []string{"access_key is missing", "secret is missing"}},
		"godaddy":    {nil, []string{"This witness supports cloudflare, "}},
	} {
		_, err := Open(driver, c.settings, nil)
		for _, want := range c.faults {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: no fault %q in %v", driver, want, err)
			}
		}
	}
}

// What a provider answers gets into the log for ever: not with the token, and not too long.
func TestErrors(t *testing.T) {
	var status int
	var body string
	header := http.Header{}
	api := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		maps.Copy(w.Header(), header)
		w.WriteHeader(status)
		if !strings.HasPrefix(body, "{") { // JSON has nothing behind it
			body += " " + r.Header.Get("Authorization") + r.Header.Get("X-API-Key")
		}
		_, _ = w.Write([]byte(body))
	})
	x := strings.Repeat("x", 10000)
	long := map[string]string{
		"message": `{"message":"` + x + `"}`, "errors": `{"errors":[{"message":"` + x + `"}]}`, "error": `{"error":{"message":"` + x + `"}}`,
		"powerdns": `{"error":"` + x + `"}`, "aws": "<ErrorResponse><Error><Message>" + x + "</Message></Error></ErrorResponse>",
	}
	for driver, settings := range map[string]map[string]string{
		"cloudflare": {"token": secret}, "powerdns": {"token": secret}, "route53": {"access_key": "AKID", "secret": secret},
	} {
		target := Target{Provider: open(t, driver, api, settings), Zone: "corp.example", Record: "db", VerifyLeader: leads}
		for _, c := range []struct {
			status int
			body   string
			after  time.Duration
			want   string
		}{
			{401, "no", 0, "the provider rejected the credentials"},
			{429, "slow down", 17 * time.Second, "rate-limiting requests, retrying in 17s"},
			{503, "slow down", busyTime, "rate-limiting requests, retrying in 30s"},
			{302, "", 0, "302"},
			{500, strings.Repeat("x", 10000), 0, "500"},
			{500, strings.Repeat("x", 180), 0, "500"}, // the text is cut in the middle of the token
			{404, "no zone", 0, "no zone"},
			{400, long["message"], 0, "400"}, // the same in each provider's own form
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
			if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), secret[:8]) || len(err.Error()) > 400 {
				t.Errorf("%s: %d: %v", driver, c.status, err)
			}
			var busy *BusyError
			if errors.As(err, &busy) != (c.after != 0) || busy != nil && busy.RetryAfter != c.after {
				t.Errorf("%s: %d: busy for %+v", driver, c.status, busy)
			}
		}
	}
}
