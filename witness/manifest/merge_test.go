package manifest_test

import (
	"reflect"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/golden"
	"github.com/quorate/quorate/witness/manifest"
)

func newSource(name, text string) manifest.Source {
	return manifest.Source{Name: name, Raw: []byte(text)}
}

// Objects that the files omit are kept, and objects that they define are replaced in place.
func TestMergeInto(t *testing.T) {
	current := loadDemoConfig(t)
	got, errs := manifest.Read(
		newSource("a.yaml", "format: 1\nsites: [{name: west}]\n---\n"+
			"zones: [{name: DB.example.org., ttl: 9, ns: [{name: w1, address: 10.1.0.1}]}]\n"),
		newSource("b.yaml", "sites: [{name: west}]\nhosts: [{name: o1, site: west, addresses: [10.7.0.1]}]\n"+
			"clusters: [{name: orders, kind: patroni, fencing: none, members: [{name: o1, host: o1}]}]\n"),
	).MergeInto(current, manifest.Checks{})
	if len(errs) > 0 {
		t.Fatal(errs)
	}
	var lines []string
	for _, c := range manifest.Diff(current, got) {
		lines = append(lines, c.String())
	}
	golden.Equal(t, "testdata/over.golden", strings.Join(lines, "\n")+"\n")
	again, errs := manifest.Read(newSource("none.yaml", "{}")).MergeInto(current, manifest.Checks{})
	if len(errs) > 0 || !reflect.DeepEqual(again, current) {
		t.Errorf("an empty manifest changed the configuration to %+v (%v), want no change", again, errs)
	}
}

// An error that involves the files is reported at its position in them, where the user can fix it.
func TestMergeIntoLocatesErrors(t *testing.T) {
	current := loadDemoConfig(t)
	for _, tc := range []struct{ in, want string }{
		{"hosts: [{name: new, addresses: [10.0.0.1]}]", `b.yaml:1: address 10.0.0.1 already belongs to host "db1"`},
		{
			"hosts: [{name: db1, addresses: [10.0.0.2]}]",
			`b.yaml:1: address 10.0.0.2 already belongs to host "db2"` + "\n" +
				`existing configuration: cluster "demo" has ` + "`fencing: required`" +
				`, but host "db1" has no fence device`,
		},
		{
			"clusters:\n- name: neu\n  kind: patroni\n  members: [{name: pg1, host: db1}, {name: pg2, host: db2}]",
			`b.yaml:2: cluster "neu" has the same hosts or etcd keys as the existing cluster "demo".`,
		},
		{
			"clusters:\n- name: cache\n  kind: lease\n  members: [{name: a, host: db1}]",
			`b.yaml:4: host "db1" already belongs to cluster "demo".`,
		},
		{
			"clusters:\n- {name: b, kind: patroni, members: [{name: x, host: nowhere}]}",
			`b.yaml:2: member "x" refers to host "nowhere", which is not configured`,
		},
	} {
		_, errs := manifest.Read(newSource("a.yaml", "sites: [{name: north}]"), newSource("b.yaml", tc.in)).
			MergeInto(current, manifest.Checks{})
		if !strings.HasPrefix(errs.Error(), tc.want) ||
			strings.Count(errs.Error(), "\n") != strings.Count(tc.want, "\n") {
			t.Errorf("%s\n got %s\nwant %s", tc.in, errs.Error(), tc.want)
		}
	}
}

// Two files may define the same object only with identical settings.
func TestDuplicateDefinitions(t *testing.T) {
	_, errs := manifest.Read(
		newSource("a.yaml", "sites:\n- {name: north}\n- {name: south}\n"+
			"backup: {recipients: [age1zvkyg2lqzraa2lnjvqej32nkuu0ues2s82hzrye869xeexvn73equnujwj], keep: 3}"),
		newSource("b.yaml", "sites:\n- {name: north}\n\n- {name: south, region: x}\n"+
			"backup: {recipients: [age1zvkyg2lqzraa2lnjvqej32nkuu0ues2s82hzrye869xeexvn73equnujwj], keep: 4}"),
	).Validate(nil, manifest.Checks{})
	want := `b.yaml:4: site "south" is also defined in a.yaml:3, with different settings. Remove one of the definitions
b.yaml:5: backup is also defined in a.yaml:4, with different settings. Remove one of the definitions`
	if errs.Error() != want {
		t.Errorf("got %s\nwant %s", errs.Error(), want)
	}
}

// Lease clusters may share hosts, so the error about a probable rename must not advise other hosts.
func TestSecondLeaseClusterOnTheSameHosts(t *testing.T) {
	const (
		hosts  = "hosts: [{name: h1, addresses: [10.7.0.1]}]\n"
		first  = "- {name: first, kind: lease, fencing: self, members: [{name: a, host: h1}]}\n"
		second = "- {name: second, kind: lease, fencing: self, members: [{name: a, host: h1}]}\n"
	)
	current, errs := manifest.Read(newSource("a.yaml", hosts+"clusters:\n"+first)).
		MergeInto(loadDemoConfig(t), manifest.Checks{})
	if len(errs) > 0 {
		t.Fatal(errs)
	}
	_, errs = manifest.Read(newSource("b.yaml", "clusters:\n"+second)).MergeInto(current, manifest.Checks{})
	if len(errs) != 1 || !strings.Contains(errs[0].Message, "list both clusters in the same file") {
		t.Errorf("got the errors %v, want the advice to list both clusters", errs)
	}
	_, errs = manifest.Read(newSource("b.yaml", "clusters:\n"+first+second)).MergeInto(current, manifest.Checks{})
	if len(errs) > 0 {
		t.Errorf("following the advice failed: %v", errs)
	}
}
