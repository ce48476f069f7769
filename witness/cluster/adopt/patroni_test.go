package adopt

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/manifest"
)

func TestPatroniFiles(t *testing.T) {
	got, err := ParsePatroniFiles([]Source{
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
    fast_failover: "on"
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

// The responses are shortened copies of real responses from Patroni 3.0.2.
func TestPatroniResponses(t *testing.T) {
	got, err := ParsePatroniResponses(
		[]byte(`{"members": [{"name": "pg1", "role": "leader", "state": "running", `+
			`"api_url": "http://10.77.0.21:8008/patroni", "host": "10.77.0.21", "port": 5432, "timeline": 1}]}`),
		[]byte(`{"state": "running", "role": "master", "database_system_identifier": "7721691964068915709", `+
			`"patroni": {"version": "3.0.2", "scope": "demo"}}`),
		[]byte(`{"ttl": 20, "loop_wait": 10, "retry_timeout": 10, "failsafe_mode": false}`), "/db/")
	must.NoError(t, err)
	c := got.Config.Clusters[0]
	if c.Prefix() != "/db/demo/" || c.Member("pg1") == nil || got.Config.Hosts[0].Addresses[0] != "10.77.0.21" {
		t.Errorf("got %+v", got)
	}
	if notes := strings.Join(got.Notes, "; "); !strings.Contains(notes, "ttl=30") ||
		!strings.Contains(notes, "failsafe_mode is off") {
		t.Errorf("notes: %s", notes)
	}
}

// describeCluster returns the name and key prefix of a cluster, and the host and port of each
// member.
func describeCluster(c *Cluster) string {
	spec := &c.Config.Clusters[0]
	text := spec.Name + " " + spec.Prefix()
	for _, m := range spec.Members {
		text += fmt.Sprintf(" %s@%s=%s:%d", m.Name, m.Host, c.Host(m.Host).Addresses[0], m.Port)
	}
	return text
}

// makeSources wraps each text in a Source with a numbered file name.
func makeSources(texts ...string) []Source {
	var files []Source
	for i, text := range texts {
		files = append(files, Source{Name: fmt.Sprintf("%d.yml", i), Data: []byte(text)})
	}
	return files
}

func TestPatroniFilesFollowPatronisRules(t *testing.T) {
	const (
		pg1 = "scope: shop\nname: pg1\n"
		pg2 = "scope: shop\nname: pg2\n"
		at  = "postgresql: {connect_address: 10.0.0.1}\n"
	)
	for want, texts := range map[string][]string{
		"shop /service/shop/ pg1@pg1=10.0.0.1:0": {"scope: &s shop\npostgresql: {name: pg1, listen: 10.0.0.1}"},
		"shop /service/shop/ pg1@pg1=10.0.0.2:6": {pg1 + "postgresql: {name: x, listen: '10.0.0.2,127.0.0.1:6'}"},
		"shop /service/shop/ pg1@pg1=fd00::1:0":  {pg1 + "postgresql: {connect_address: '[fd00::1]'}"},
		"shop /a/b/shop/ pg1@pg1=10.0.0.1:0":     {pg1 + at + "namespace: /x\nnamespace: //a//b/"},

		"shop-0 /service/shop/0/ pg1@pg1=10.0.0.1:0":   {pg1 + at + "citus: {group: 0, database: citus}"},
		"15-main /service/15/main/ pg1@pg1=10.0.0.1:0": {"scope: 15/main\nname: pg1\n" + at},
		"shop /service/shop/ pg1@pg1=db.north:0 pg2@pg2=db.south:0": {
			pg1 + "postgresql: {connect_address: db.north}", pg2 + "postgresql: {connect_address: db.south}",
		},
		"shop /service/shop/ pg1@db=db.north:1 pg2@db=db.north:2": {
			pg1 + "postgresql: {connect_address: 'db.north:1'}", pg2 + "postgresql: {connect_address: 'db.north:2'}",
		},
	} {
		must.Equal(t, describeCluster(must.Get(ParsePatroniFiles(makeSources(texts...)))(t)), want, texts)
	}
	for want, texts := range map[string][]string{
		"`name` is missing":                          {at},
		"`scope` is missing":                         {at},
		"connect_address is missing":                 {pg1 + "postgresql: {listen: '0.0.0.0:5432'}"},
		`namespace is "/"`:                           {pg1 + at + "namespace: /"},
		"have the member name pg1":                   {pg1 + at, pg1 + at},
		"is for the Patroni cluster /db/shop":        {pg1 + at, pg2 + at + "namespace: db"},
		"is for the Patroni cluster /service/shop/2": {pg1 + at + "citus: {group: 1}", pg2 + at + "citus: {group: 2}"},
	} {
		_, err := ParsePatroniFiles(makeSources(texts...))
		must.Contain(t, fmt.Sprint(err), want)
	}
}

func TestPatroniDirectory(t *testing.T) {
	for want, texts := range map[string][]string{
		"shop /service/shop/ pg1@pg1=10.0.0.1:0": {
			"scope: shop\nname: template\nnamespace: db\npostgresql: {listen: 10.0.0.1}",
			"name: pg1\nnamespace: null\npostgresql: {data_dir: /pg}",
		},
		"shop /service/shop/ pg1@pg1=10.0.0.1:0 pg2@pg2=10.0.0.2:0": {
			"scope: shop\nname: pg1\npostgresql: {listen: 10.0.0.1}",
			"scope: shop\nname: pg2\npostgresql: {listen: 10.0.0.2}",
		},
	} {
		members := must.Get(SourcesFromPatroniDir("conf.d", makeSources(texts...)))(t)
		must.Equal(t, describeCluster(must.Get(ParsePatroniFiles(members))(t)), want, texts)
	}
}
