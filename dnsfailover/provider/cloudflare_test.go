package provider

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

// fakeCloudflare serves one zone according to the documented rules of the Cloudflare API.
type fakeCloudflare struct {
	t       *testing.T
	records []fakeCloudflareRecord
	lastID  int
	minTTL  int // in seconds
}

// fakeCloudflareRecord is a DNS record as the API reference defines it.
type fakeCloudflareRecord struct {
	ID      string `json:"id"`
	Type    string `json:"type"`
	Name    string `json:"name"`
	Content string `json:"content"`
	TTL     int    `json:"ttl"`
	Proxied bool   `json:"proxied"`
}

func (f *fakeCloudflare) writeError(w http.ResponseWriter, status, code int, message string) {
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, `{"success":false,"errors":[{"code":%d,"message":%q}],"messages":[],"result":null}`, code,
		message)
}

func (f *fakeCloudflare) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Authorization") != "Bearer "+secret {
		f.writeError(w, 403, 9109, "Invalid access token")
		return
	}
	query := r.URL.Query()
	switch r.Method + " " + r.URL.Path {
	case "GET /zones":
		if query.Get("name") != "corp.example" {
			_, _ = w.Write([]byte(`{"success":true,"result":[],"result_info":{"page":1,"per_page":20,` +
				`"total_pages":0,"count":0,"total_count":0}}`))
			return
		}
		_, _ = w.Write([]byte(`{"success":true,"result":[{"id":"023e105f","name":"corp.example","status":"active"}],` +
			`"result_info":{"page":1,"per_page":20,"total_pages":1}}`))
	case "GET /zones/023e105f/dns_records":
		found := slices.DeleteFunc(slices.Clone(f.records), func(r fakeCloudflareRecord) bool {
			return r.Name != query.Get("name")
		})
		page, _ := strconv.Atoi(query.Get("page"))
		const each = 1 // The page size is smaller than requested, to force pagination.
		pages := (len(found) + each - 1) / each
		found = found[min(len(found), (page-1)*each):min(len(found), page*each)]
		raw, _ := json.Marshal(map[string]any{
			"success":     true,
			"result":      found,
			"result_info": map[string]int{"page": page, "total_pages": pages},
		})
		_, _ = w.Write(raw)
	case "POST /zones/023e105f/dns_records/batch":
		f.serveBatch(w, r)
	default:
		f.t.Errorf("%s %s", r.Method, r.URL)
	}
}

// serveBatch applies the deletions and creations of a batch request atomically.
func (f *fakeCloudflare) serveBatch(w http.ResponseWriter, r *http.Request) {
	var in struct {
		Deletes []struct {
			ID string `json:"id"`
		} `json:"deletes"`
		Posts []fakeCloudflareRecord `json:"posts"`
	}
	decodeStrictly(f.t, r, &in)
	now := slices.Clone(f.records)
	for _, gone := range in.Deletes {
		at := slices.IndexFunc(now, func(r fakeCloudflareRecord) bool { return r.ID == gone.ID })
		if at < 0 {
			f.writeError(w, 404, 81044, "Record does not exist.")
			return
		}
		now = slices.Delete(now, at, at+1)
	}
	for _, post := range in.Posts {
		if post.TTL != 1 && (post.TTL < f.minTTL || post.TTL > 86400) {
			f.writeError(w, 400, 9021,
				fmt.Sprintf("TTL must be between %d and 86400 seconds, or 1 for Automatic.", f.minTTL))
			return
		}
		if post.Type == "TXT" && !strings.HasPrefix(post.Content, `"`) {
			f.t.Errorf("a TXT record without quotes: %s", post.Content)
		}
		if slices.ContainsFunc(now, func(r fakeCloudflareRecord) bool {
			return r.Name == post.Name && r.Type == post.Type && r.Content == post.Content
		}) {
			f.writeError(w, 400, 81058, "An identical record already exists.")
			return
		}
		f.lastID++
		post.ID = fmt.Sprint("id", f.lastID)
		now = append(now, post)
	}
	f.records = now
	_, _ = w.Write([]byte(`{"success":true,"errors":[],"messages":[],"result":{}}`))
}

// listAddresses returns the sorted addresses of db.corp.example.
func (f *fakeCloudflare) listAddresses() (out []string) {
	for _, r := range f.records {
		if r.Name == "db.corp.example" && r.Type != "TXT" && r.Content != "mail.corp.example" {
			out = append(out, r.Content)
		}
	}
	slices.Sort(out)
	return out
}

func TestCloudflare(t *testing.T) {
	fake := &fakeCloudflare{t: t, minTTL: 60, records: []fakeCloudflareRecord{
		{ID: "a", Type: "A", Name: "db.corp.example", Content: "203.0.113.1", TTL: 300},
		{ID: "b", Type: "MX", Name: "db.corp.example", Content: "mail.corp.example", TTL: 300},
	}}
	runConformanceTest(t, openWithServer(t, "cloudflare", fake, map[string]string{"token": secret}), true,
		fake.listAddresses)
	if fake.records[0].Type != "MX" {
		t.Errorf("others' records are gone: %+v", fake.records)
	}
}

// TestCloudflareErrorMessages checks the errors for a proxied record, an unknown zone and a short
// TTL, and that a proxied record can be replaced if the setting allows it.
func TestCloudflareErrorMessages(t *testing.T) {
	fake := &fakeCloudflare{
		t:      t,
		minTTL: 60,
		records: []fakeCloudflareRecord{
			{ID: "a", Type: "A", Name: "db.corp.example", Content: "203.0.113.1", TTL: 1, Proxied: true},
		},
	}
	write := func(settings map[string]string, zone string, ttl time.Duration) error {
		settings["token"] = secret
		target := Target{
			Provider:     openWithServer(t, "cloudflare", fake, settings),
			Zone:         zone,
			Record:       "db",
			TTL:          ttl,
			VerifyLeader: assumeLeader,
		}
		_, err := target.Write(t.Context(), 5, []string{"192.0.2.1"})
		return err
	}
	for want, err := range map[string]error{
		"is proxied": write(map[string]string{}, "corp.example", 0),
		"other.example. The API token has access to 0": write(map[string]string{}, "other.example", 0),
		"at least 60 s, or 30 s in Enterprise": write(map[string]string{"proxied": "true"}, "corp.example",
			30*time.Second),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q: %v", want, err)
		}
	}
	must.NoError(t, write(map[string]string{"proxied": "true"}, "corp.example", 0))
	index := slices.IndexFunc(fake.records, func(r fakeCloudflareRecord) bool { return r.Type == "A" })
	if record := fake.records[index]; !record.Proxied || record.Content != "192.0.2.1" {
		t.Errorf("%+v", fake.records)
	}
}
