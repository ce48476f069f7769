package adopt

import (
	"strings"
	"testing"

	"quorate/test/must"
	"quorate/witness/manifest"
)

func TestPatroniFiles(t *testing.T) {
	got, err := PatroniFiles([]Source{
		{"pg2.yml", []byte("scope: demo\nname: pg2\nnamespace: /db/\npostgresql: {connect_address: '10.0.2.21:5433'}")},
		{"pg1.yml", []byte("scope: demo\nname: pg1\nnamespace: /db/\npostgresql: {connect_address: '10.0.1.21:5432'}")},
	})
	must.NoError(t, err)
	text := must.Get(manifest.Render(&got.Config))(t)
	const want = `hosts:
  - name: pg1
    addresses:
      - 10.0.1.21
  - name: pg2
    addresses:
      - 10.0.2.21
clusters:
  - name: demo
    kind: patroni
    namespace: db
    scope: demo
    fast: "on"
    members:
      - name: pg1
        host: pg1
      - name: pg2
        host: pg2
        port: 5433
`
	if string(text) != want {
		t.Errorf("got\n%s\nwant\n%s", text, want)
	}
}

// The answers are those of Patroni 3.0.2, shortened.
func TestPatroniAnswers(t *testing.T) {
	got, err := PatroniAnswers(
		[]byte(`{"members": [{"name": "pg1", "role": "leader", "state": "running", "api_url": "http://10.77.0.21:8008/patroni", "host": "10.77.0.21", "port": 5432, "timeline": 1}]}`),
		[]byte(`{"state": "running", "role": "master", "database_system_identifier": "7721691964068915709", "patroni": {"version": "3.0.2", "scope": "demo"}}`),
		[]byte(`{"ttl": 20, "loop_wait": 10, "retry_timeout": 10, "failsafe_mode": false}`), "/db/")
	must.NoError(t, err)
	c := got.Config.Clusters[0]
	if c.Prefix() != "/db/demo/" || c.Member("pg1") == nil || got.Config.Hosts[0].Addresses[0] != "10.77.0.21" || got.APIs["pg1"] != "http://10.77.0.21:8008" {
		t.Errorf("got %+v", got)
	}
	if notes := strings.Join(got.Notes, "; "); !strings.Contains(notes, "ttl=30") || !strings.Contains(notes, "failsafe_mode is off") {
		t.Errorf("notes: %s", notes)
	}
}
