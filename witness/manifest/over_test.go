package manifest_test

import (
	"reflect"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/golden"
	"github.com/quorate/quorate/witness/manifest"
)

func source(name, text string) manifest.Source {
	return manifest.Source{Name: name, Raw: []byte(text)}
}

// What a file does not name stays, and what it names is replaced where it stood.
func TestOver(t *testing.T) {
	current := demo(t)
	got, faults := manifest.Read(
		source("a.yaml", "format: 1\nsites: [{name: west}]\n---\nzones: [{name: DB.example.org., ttl: 9, ns: [{name: w1, address: 10.1.0.1}]}]\n"),
		source("b.yaml", "sites: [{name: west}]\nhosts: [{name: o1, site: west, addresses: [10.7.0.1]}]\nclusters: [{name: orders, kind: patroni, fencing: none, members: [{name: o1, host: o1}]}]\n"),
	).MergeInto(current, manifest.Checks{})
	if len(faults) > 0 {
		t.Fatal(faults)
	}
	var lines []string
	for _, c := range manifest.Diff(current, got) {
		lines = append(lines, c.String())
	}
	golden.Equal(t, "testdata/over.golden", strings.Join(lines, "\n")+"\n")
	if again, faults := manifest.Read(source("none.yaml", "{}")).MergeInto(current, manifest.Checks{}); len(faults) > 0 || !reflect.DeepEqual(again, current) {
		t.Errorf("nothing is declared, and it becomes %+v, %v", again, faults)
	}
}

// A fault is told where somebody can mend it: in the files, if they have to do with it.
func TestOverFaults(t *testing.T) {
	current := demo(t)
	for _, tc := range []struct{ in, want string }{
		{"hosts: [{name: new, addresses: [10.0.0.1]}]", `b.yaml:1: address 10.0.0.1 already belongs to host "db1"`},
		{"hosts: [{name: db1, addresses: [10.0.0.2]}]", `b.yaml:1: address 10.0.0.2 already belongs to host "db2"` + "\n" + `existing configuration: cluster "demo" has ` + "`fencing: required`" + `, but host "db1" has no fence device`},
		{"clusters:\n- name: neu\n  kind: patroni\n  members: [{name: pg1, host: db1}, {name: pg2, host: db2}]", `b.yaml:2: cluster "neu" has the same hosts or keys as the existing cluster "demo".`},
		{"clusters:\n- {name: b, kind: patroni, members: [{name: x, host: nowhere}]}", `b.yaml:2: member "x" refers to host "nowhere", which is not configured`},
	} {
		_, faults := manifest.Read(source("a.yaml", "sites: [{name: north}]"), source("b.yaml", tc.in)).MergeInto(current, manifest.Checks{})
		if !strings.HasPrefix(faults.Error(), tc.want) || strings.Count(faults.Error(), "\n") != strings.Count(tc.want, "\n") {
			t.Errorf("%s\n got %s\nwant %s", tc.in, faults.Error(), tc.want)
		}
	}
}

// Two files may say the same, and not two different things.
func TestDeclaredTwice(t *testing.T) {
	_, faults := manifest.Read(
		source("a.yaml", "sites:\n- {name: north}\n- {name: south}\nbackup: {recipients: [age1zvkyg2lqzraa2lnjvqej32nkuu0ues2s82hzrye869xeexvn73equnujwj], keep: 3}"),
		source("b.yaml", "sites:\n- {name: north}\n\n- {name: south, region: x}\nbackup: {recipients: [age1zvkyg2lqzraa2lnjvqej32nkuu0ues2s82hzrye869xeexvn73equnujwj], keep: 4}"),
	).Validate(nil, manifest.Checks{})
	want := `b.yaml:4: site "south" is also defined in a.yaml:3, with different settings. Remove one of the definitions
b.yaml:5: backup is also defined in a.yaml:4, with different settings. Remove one of the definitions`
	if faults.Error() != want {
		t.Errorf("got %s\nwant %s", faults.Error(), want)
	}
}
