package cli

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/adopt"
)

const (
	adoptShop = "cluster adopt s1.yml s2.yml --site s1=east,s2=west "
	shopBMCs  = ` --bmc s1=ipmi://fence@10.0.1.121,s2=ipmi://fence@10.0.2.121 < one\ntwo\n`
)

// writeShop writes the configuration files of a Patroni cluster with two members, and appends extra
// YAML to each.
func writeShop(t *testing.T, extra1, extra2 string) {
	const member = "scope: shop\nname: s%[1]d\npostgresql: {connect_address: '10.4.%[1]d.21:5432'}\n%[2]s\n"
	must.WriteFile(t, "s1.yml", fmt.Sprintf(member, 1, extra1))
	must.WriteFile(t, "s2.yml", fmt.Sprintf(member, 2, extra2))
}

// Adoption needs synchronous mode, a watchdog on every host, or an explicit --site-failover.
func TestAdoptPatroniNeedsEvidenceOrAChoice(t *testing.T) {
	const (
		sync     = "bootstrap: {dcs: {synchronous_mode: 'on'}}"
		watchdog = "watchdog: {mode: required}"
	)
	for name, c := range map[string]struct {
		extra1, extra2, flags string
		want                  adopt.SiteFailover // want is "" if adopt must refuse.
		enablesSync           bool
	}{
		"nothing":              {},
		"one watchdog":         {extra1: watchdog},
		"watchdog turned off":  {extra1: watchdog, extra2: "watchdog: {mode: off}"},
		"synchronous mode off": {extra1: "bootstrap: {dcs: {synchronous_mode: off}}"},
		"two watchdogs":        {extra1: watchdog, extra2: watchdog, want: adopt.FailoverWatchdog},
		"synchronous mode":     {extra1: sync, extra2: sync, want: adopt.FailoverSync},
		"sync is chosen":       {flags: "--site-failover sync", want: adopt.FailoverSync, enablesSync: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newAdoptFixture(t)
			writeShop(t, c.extra1, c.extra2)
			before := w.mem.State().Index
			out := w.runCommand(adoptShop + "-o json " + c.flags + shopBMCs)
			if c.want == "" {
				explains := strings.Contains(out, "split-brain") &&
					strings.Contains(out, "--site-failover and one of these choices\n[exit 1]")
				if _, err := os.Stat("shop.py"); !explains || err == nil || w.mem.State().Index != before {
					t.Fatalf("adopt must explain the choice and change nothing:\n%s", out)
				}
				return
			}
			if !strings.Contains(out, fmt.Sprintf(`"site_failover": %q`, c.want)) {
				t.Fatal(out)
			}
			spec := w.mem.State().Config.Cluster("shop")
			must.Equal(t, spec.FastFailover, cluster.FastFailoverOn, "fast")
			must.Equal(t, spec.OnUnconfirmedFencing, "", "on_unconfirmed_fencing")
			script := string(must.ReadFile(t, "shop.py"))
			must.Equal(t, strings.Contains(script, `\"enable_sync\":true`), c.enablesSync,
				"the script enables synchronous_mode")
		})
	}
}

func TestAdoptWithoutCAChangesNothing(t *testing.T) {
	w := newRemediationFixture(t)
	t.Chdir(t.TempDir())
	writeShop(t, "", "")
	must.WriteFile(t, "corosync.conf", corosyncConf)
	before := w.mem.State().Index
	for _, command := range []string{
		adoptShop + "--site-failover sync" + shopBMCs,
		`cluster adopt --corosync corosync.conf < \n\n`,
	} {
		must.Contain(t, w.runCommand(command), "the witnesses have no certificate authority")
		must.Equal(t, w.mem.State().Index, before, "as the index after", command)
	}
}

// A second run changes the site failover only if the flag is given, and needs no BMC password.
func TestAdoptPatroniChangesTheChoice(t *testing.T) {
	w := newAdoptFixture(t)
	writeShop(t, "", "")
	for _, step := range []struct {
		flags, says string
		want        adopt.SiteFailover
	}{
		{"--site-failover manual" + shopBMCs, "will be manual", adopt.FailoverManual},
		{"--site-failover lease-expiry", "ASSUMES", adopt.FailoverLeaseExpiry},
		{"", "ASSUMES", adopt.FailoverLeaseExpiry},
		{"--site-failover watchdog", "cluster test-fencing shop", ""},
	} {
		out := w.runCommand(adoptShop + step.flags)
		spec := w.mem.State().Config.Cluster("shop")
		if !strings.Contains(out, step.says) || adopt.ConfiguredFailover(spec) != step.want {
			t.Fatalf("%s: the policy is %+v:\n%s", step.flags, spec, out)
		}
	}
}

func TestAdoptPatroniWithoutBMCs(t *testing.T) {
	w := newAdoptFixture(t)
	writeShop(t, "", "")
	for flags, want := range map[string]string{
		"--site-failover sync":                           "If the hosts have no BMC, use --fencing self",
		"--site-failover manual --fencing self":          "would not be able to fail over automatically",
		"--site-failover sync --fencing self" + shopBMCs: "Remove --bmc or --fencing",
		"--site-failover always":                         "Use sync, watchdog",
	} {
		if out := w.runCommand(adoptShop + flags); !strings.Contains(out, want) || !strings.Contains(out, "[exit 1]") {
			t.Errorf("%s: %s", flags, out)
		}
	}
	out := w.runCommand(adoptShop + "--site-failover sync --fencing self")
	spec := w.mem.State().Config.Cluster("shop")
	if spec == nil || spec.Fencing != cluster.FencingSelf || strings.Contains(out, "test-fencing") {
		t.Errorf("the policy is %+v:\n%s", spec, out)
	}
}

func TestPromptSiteFailoverHasNoDefault(t *testing.T) {
	var prompts strings.Builder
	a := &app{stdin: strings.NewReader("\nyes\nwatchdog\n\n"), err: &prompts}
	must.Equal(t, must.Get(a.promptSiteFailover("shop"))(t), adopt.FailoverWatchdog, "the choice")
	if choice, err := a.promptSiteFailover("shop"); err == nil {
		t.Errorf("an empty answer chose %q", choice)
	}
}

func TestAdoptPatroniResolvesHostNames(t *testing.T) {
	w := newAdoptFixture(t)
	must.WriteFile(t, "s1.yml", "scope: shop\nname: s1\npostgresql: {connect_address: 'localhost:5432'}\n")
	must.Contain(t, w.runCommand("cluster adopt s1.yml --dry-run"), "Add --host-address localhost=IP")
	must.Contain(t, w.runCommand("cluster adopt s1.yml --dry-run --host-address localhost=10.4.1.21"), "- 10.4.1.21")
	out := w.runCommand("cluster adopt s1.yml --dry-run --host-address localhost=db1,db2=10.4.2.21")
	must.Contain(t, out, `"db1" is not an IP address`)
	must.Contain(t, out, "the cluster has no host db2")
}

func TestAdoptPatroniRefusesCitus(t *testing.T) {
	w := newAdoptFixture(t)
	writeShop(t, "citus: {group: 1, database: citus}", "citus: {group: 1, database: citus}")
	before := w.mem.State().Index
	must.Contain(t, w.runCommand(adoptShop+"--dry-run"), "namespace: service/shop")
	must.Contain(t, w.runCommand(adoptShop+"--site-failover sync"+shopBMCs), "cannot move a Citus cluster")
	must.Equal(t, w.mem.State().Index, before, "as the index after a refusal")
}
