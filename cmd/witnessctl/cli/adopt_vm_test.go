package cli

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/cluster/adopt"
	"github.com/quorate/quorate/witness/host"
)

func newTestVM(name, id, state string, addresses ...string) platformVM {
	return platformVM{
		platform: host.Device{Name: "lab"},
		FoundVM: adminapi.FoundVM{
			Name:      name,
			Settings:  map[string]string{"uuid": id},
			State:     state,
			Addresses: addresses,
			MACs:      []string{"52:54:00:00:00:" + id},
		},
	}
}

func TestMatchVM(t *testing.T) {
	const address = "10.0.1.21"
	renamed, copied := newTestVM("other", "a1", "on", address), newTestVM("db1", "b2", "on")
	for name, c := range map[string]struct {
		selector string
		vms      []platformVM
		want     string // want is part of the description of the match, or of the error.
	}{
		"address before name": {"", []platformVM{copied, renamed}, "(uuid a1). It was matched by IP address"},
		"name":                {"", []platformVM{newTestVM("DB1", "a1", "on", "fe80::1")}, "matched by name only"},
		"unknown":             {"", []platformVM{newTestVM("db2", "a1", "on")}, "no VM has the address or the name"},
		"copy with the name": {
			"", []platformVM{newTestVM("db1", "a1", "off"), copied}, "2 VMs match db1.example by name only",
		},
		"copy with the address": {
			"",
			[]platformVM{renamed, newTestVM("db1", "b2", "off", address)},
			"  - Candidate VM db1 on lab (uuid b2): power state off",
		},
		"other address": {"", []platformVM{newTestVM("db1", "a1", "on", "10.0.9.9")}, "does not have the host's IP"},
		"stopped":       {"", []platformVM{newTestVM("db1", "a1", "off", address)}, "is not running"},
		"selected MAC":  {"52-54-00-00-00-B2", []platformVM{renamed, copied}, "(uuid b2). It was matched by --vm"},
		"selected ID":   {"b2", []platformVM{renamed, copied}, "(uuid b2). It was matched by --vm"},
		"selected name": {"other", []platformVM{renamed, copied}, "(uuid a1). It was matched by --vm"},
		"selected none": {"c3", []platformVM{renamed}, "no VM matches --vm db1.example=c3"},
	} {
		t.Run(name, func(t *testing.T) {
			match, err := vmHost{name: "db1.example", addresses: []string{address}, selector: c.selector}.matchVM(c.vms)
			if err != nil {
				must.Contain(t, err.Error(), c.want, "--vm db1.example=")
			} else {
				must.Contain(t, match.describe(), c.want)
			}
		})
	}
}

func TestMatchVMsReportsEveryHost(t *testing.T) {
	hosts := []vmHost{{name: "db1"}, {name: "db2", selector: "db1"}, {name: "db3"}}
	_, errs := matchVMs(hosts, []platformVM{newTestVM("db1", "a1", "on")})
	must.Equal(t, len(errs), 2)
	must.Contain(t, errors.Join(errs...).Error(), "db1 and db2 match the same VM", "the name of host db3")
}

func TestAdoptRejectsInvalidVMInput(t *testing.T) {
	w := newAdoptFixture(t)
	writeShop(t, "", "")
	must.WriteFile(t, "bmc.yaml", "devices:\n- {name: a, driver: ipmi, settings: {}}\n")
	must.WriteFile(t, "empty.yaml", "sites: [{name: east}]\n")
	before := w.mem.State().Index
	for flags, want := range map[string]string{
		"--vm s1=a":                             "--vm requires --vm-platform",
		"--vm-platform bmc.yaml --fencing self": "Remove --vm-platform or --fencing",
		"--vm-platform bmc.yaml --vm s1=a --bmc s1=ipmi://a@b/": "both --vm and --bmc name the host s1",
		"--vm-platform bmc.yaml":                                "bmc.yaml:2:",
		"--vm-platform empty.yaml":                              "defines no platform",
	} {
		must.Contain(t, w.runCommand(adoptShop+"--site-failover sync "+flags), want, "[exit ")
	}
	must.Equal(t, w.mem.State().Index, before, "as the index after the refusals")
}

// Every kind of cluster uses previewDevices for its dry run.
func TestDryRunShowsBMCs(t *testing.T) {
	found := &adopt.Cluster{Config: witness.Config{Hosts: []host.Host{{Name: "db1"}}}}
	a := &app{err: io.Discard}
	o := &adoptOptions{bmcs: map[string]string{"db1": "https://fence@192.0.2.1"}}
	must.NoError(t, a.previewDevices(t.Context(), found, o))
	var out strings.Builder
	writeAdopted(&out, found)
	must.Contain(t, out.String(), "url: https://192.0.2.1", "device: bmc-db1", "********", "has no `cert_sha256`")
}

func TestAdoptDoesNotReplaceADeviceSilently(t *testing.T) {
	w := newAdoptFixture(t)
	writeShop(t, "", "")
	const adoptWithBMCs = adoptShop + "--site-failover sync" + shopBMCs
	must.WriteFile(t, "other.yaml", `
devices: [{name: bmc-s1, driver: ipmi, settings: {address: 10.9.9.9, user: u, password: p}}]
hosts: [{name: other, addresses: [10.9.9.1], fence: [{level: 1, device: bmc-s1}]}]`)
	w.runCommand("apply -f other.yaml")
	before := w.mem.State().Index
	must.Contain(t, w.runCommand(adoptWithBMCs), "bmc-s1 already belongs to host other", "[exit 1]")
	must.Equal(t, w.mem.State().Index, before, "as the index after the refusal")

	w.runCommand("config remove host/other")
	out := w.runCommand(adoptWithBMCs)
	must.Contain(t, out, "replaces the settings of the existing fence device bmc-s1")
	if strings.Contains(out, "device bmc-s2") || strings.Contains(out, "[exit") {
		t.Errorf("want a successful adoption without a warning about the new device bmc-s2:\n%s", out)
	}
}
