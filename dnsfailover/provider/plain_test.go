package provider

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// sameAddress takes a name over that has the right address already, for an hour as somebody has set it.
func sameAddress(t *testing.T, p Provider) {
	t.Helper()
	target := Target{Provider: p, Zone: "corp.example", Record: "db", Lead: leads}
	if changed, err := target.Write(t.Context(), 1, []string{"203.0.113.1"}); err != nil || !changed {
		t.Errorf("%t, %v", changed, err)
	}
}

// fakeOcean keeps one zone by the rules of DigitalOcean's API, as its documentation has them.
type fakeOcean struct {
	t       *testing.T
	records []fakeOceanRecord
	last    int
}

// fakeOceanRecord is a domain record as the API reference defines it.
type fakeOceanRecord struct {
	ID   int    `json:"id"`
	Type string `json:"type"`
	Name string `json:"name"`
	Data string `json:"data"`
	TTL  int    `json:"ttl"`
}

func (f *fakeOcean) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	fail := func(status int, id string) {
		w.WriteHeader(status)
		_, _ = fmt.Fprintf(w, `{"id":%q,"message":"The resource you were accessing could not be found."}`, id)
	}
	const path = "/v2/domains/corp.example/records"
	if r.Header.Get("Authorization") != "Bearer "+secret {
		fail(http.StatusUnauthorized, "Unauthorized")
		return
	}
	id, _ := strconv.Atoi(strings.TrimPrefix(r.URL.Path, path+"/"))
	switch {
	case r.Method == "GET" && r.URL.Path == path:
		page, _ := strconv.Atoi(r.URL.Query().Get("page"))
		const each = 2 // less than was asked for, so that there are several pages
		found := f.records[min(len(f.records), (page-1)*each):min(len(f.records), page*each)]
		raw, _ := json.Marshal(map[string]any{"domain_records": found, "links": map[string]any{}, "meta": map[string]int{"total": len(f.records)}})
		_, _ = w.Write(raw)
	case r.Method == "POST" && r.URL.Path == path:
		var in fakeOceanRecord
		if decode(f.t, r, &in); in.TTL < 30 || strings.Contains(in.Data, `"`) {
			f.t.Errorf("%+v", in)
		}
		f.last++
		in.ID = f.last
		f.records = append(f.records, in)
		w.WriteHeader(http.StatusCreated)
		_, _ = w.Write([]byte(`{"domain_record":{}}`))
	case r.Method == "PUT" && id > 0:
		at := slices.IndexFunc(f.records, func(r fakeOceanRecord) bool { return r.ID == id })
		decode(f.t, r, &f.records[at])
		f.records[at].ID = id
		_, _ = w.Write([]byte(`{"domain_record":{}}`))
	case r.Method == "DELETE" && id > 0:
		at := slices.IndexFunc(f.records, func(r fakeOceanRecord) bool { return r.ID == id })
		if at < 0 {
			fail(http.StatusNotFound, "not_found")
			return
		}
		f.records = slices.Delete(f.records, at, at+1)
		w.WriteHeader(http.StatusNoContent)
	default:
		f.t.Errorf("%s %s", r.Method, r.URL)
	}
}

func TestDigitalOcean(t *testing.T) {
	fake := &fakeOcean{t: t, last: 100, records: []fakeOceanRecord{
		{1, "NS", "@", "ns1.digitalocean.com", 1800}, {2, "A", "db", "203.0.113.1", 1800}, {3, "MX", "db", "mail", 1800}, {4, "A", "www", "203.0.113.1", 1800},
	}}
	p := open(t, "digitalocean", fake, map[string]string{"token": secret})
	sameAddress(t, p)
	if at := slices.IndexFunc(fake.records, func(r fakeOceanRecord) bool { return r.Type == "A" && r.Name == "db" }); fake.records[at].TTL != 30 {
		t.Errorf("an address that was there keeps its TTL: %+v", fake.records)
	}
	conform(t, p, true, found(t, p))
	if fake.records[0].Type != "NS" || fake.records[1].Type != "MX" || fake.records[2].Name != "www" {
		t.Errorf("others' records are gone: %+v", fake.records)
	}
}

// fakeHetzner keeps one zone by the rules of Hetzner's API, as its reference has them. Each action
// takes a while.
type fakeHetzner struct {
	t       *testing.T
	sets    []fakeHetznerSet
	actions int
}

// fakeHetznerSet is an RRSet as the API reference defines it.
type fakeHetznerSet struct {
	Name    string             `json:"name"`
	Type    string             `json:"type"`
	TTL     int                `json:"ttl,omitempty"`
	Records []fakeHetznerValue `json:"records"`
}

type fakeHetznerValue struct {
	Value string `json:"value"`
}

func (f *fakeHetzner) fail(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, `{"error":{"code":%q,"message":"it did not work","details":null}}`, code)
}

func (f *fakeHetzner) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var in fakeHetznerSet
	if r.Header.Get("Authorization") != "Bearer "+secret {
		f.fail(w, http.StatusUnauthorized, "unauthorized")
		return
	}
	if r.Method == "POST" {
		decode(f.t, r, &in)
	}
	path := strings.Split(strings.TrimPrefix(r.URL.Path, "/zones/corp.example/rrsets"), "/")
	switch {
	case strings.HasPrefix(r.URL.Path, "/actions/"):
		_, _ = w.Write([]byte(`{"action":{"id":1,"status":"success","progress":100,"error":null}}`))
		return
	case r.Method == "GET" && len(path) == 1:
		f.list(w, r)
		return
	case r.Method == "POST" && len(path) == 1:
		if f.at(in.Name, in.Type) >= 0 {
			f.fail(w, http.StatusConflict, "uniqueness_error")
			return
		}
		f.sets = append(f.sets, in)
	case r.Method == "POST" && len(path) == 5 && path[3] == "actions":
		if !f.act(w, f.at(path[1], path[2]), path[4], in) {
			return
		}
	default:
		f.t.Errorf("%s %s", r.Method, r.URL)
	}
	f.actions++
	w.WriteHeader(http.StatusCreated)
	_, _ = fmt.Fprintf(w, `{"action":{"id":%d,"status":"running","progress":0,"error":null}}`, f.actions)
}

func (f *fakeHetzner) at(name, typ string) int {
	return slices.IndexFunc(f.sets, func(s fakeHetznerSet) bool { return s.Name == name && s.Type == typ })
}

func (f *fakeHetzner) list(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	found := slices.DeleteFunc(slices.Clone(f.sets), func(s fakeHetznerSet) bool {
		return query.Has("name") && s.Name != query.Get("name") || query.Has("type") && s.Type != query.Get("type")
	})
	page, _ := strconv.Atoi(query.Get("page"))
	next := "null"
	if page < len(found) { // one on a page
		next = strconv.Itoa(page + 1)
	}
	raw, _ := json.Marshal(found[min(page-1, len(found)):min(page, len(found))])
	_, _ = fmt.Fprintf(w, `{"rrsets":%s,"meta":{"pagination":{"page":%d,"next_page":%s}}}`, raw, page, next)
}

func (f *fakeHetzner) act(w http.ResponseWriter, at int, action string, in fakeHetznerSet) bool {
	if at < 0 {
		f.fail(w, http.StatusNotFound, "not_found")
		return false
	}
	s := &f.sets[at]
	s.Records = slices.Clone(s.Records)
	switch action {
	case "change_ttl":
		s.TTL = in.TTL
	case "set_records":
		s.Records = in.Records
	case "add_records":
		s.Records = append(s.Records, in.Records...)
	case "remove_records":
		left := slices.DeleteFunc(slices.Clone(s.Records), func(v fakeHetznerValue) bool { return slices.Contains(in.Records, v) })
		if len(left) == len(s.Records) {
			f.fail(w, http.StatusUnprocessableEntity, "invalid_input")
			return false
		}
		if s.Records = left; len(left) == 0 {
			f.sets = slices.Delete(f.sets, at, at+1)
		}
	default:
		f.t.Errorf("action %s", action)
	}
	return true
}

func TestHetzner(t *testing.T) {
	t.Parallel()
	fake := &fakeHetzner{t: t, sets: []fakeHetznerSet{
		{"@", "NS", 0, []fakeHetznerValue{{"hydrogen.ns.hetzner.com."}}}, {"db", "A", 300, []fakeHetznerValue{{"203.0.113.1"}}}, {"db", "MX", 300, []fakeHetznerValue{{"10 mail"}}},
	}}
	p := open(t, "hetzner", fake, map[string]string{"token": secret})
	sameAddress(t, p)
	if fake.sets[fake.at("db", "A")].TTL != 60 {
		t.Errorf("an address that was there keeps its TTL: %+v", fake.sets)
	}
	conform(t, p, true, found(t, p))
	if fake.at("@", "NS") < 0 || fake.at("db", "MX") < 0 {
		t.Errorf("others' records are gone: %+v", fake.sets)
	}
}
