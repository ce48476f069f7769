//go:build integration

package stretch

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
)

const timeout = 6 * time.Minute

var sites = []string{"north", "south", "west"}

// roleScript is the script driver of the cluster app, which has no data of its own.
const roleScript = `cd "$(dirname "$0")"
case $1 in
promote) touch primary ;;
demote | stop) rm -f primary ;;
monitor) [ ! -e primary ] || exit 8 ;;
position | follow) exit 3 ;;
esac`

// fixture has three witnesses at three sites, with the example configuration for one driver.
type fixture struct {
	*lab.WitnessCluster
	t                    *testing.T
	wan                  *lab.WAN
	driver, check, agent string

	hosts  []*lab.Host
	env    []string // env is the environment of the agents on the storage hosts.
	agents map[*lab.Host]*lab.Process
	certs  map[*lab.Host]*lab.Identity
	counts map[string]int // counts has the number of times that each state was awaited and seen.
}

func newFixture(t *testing.T, driver, check string) *fixture {
	t.Parallel()
	f := &fixture{
		t: t, driver: driver, check: check, agent: lab.Build(t, "cmd/witness-agent"),
		agents: map[*lab.Host]*lab.Process{}, certs: map[*lab.Host]*lab.Identity{}, counts: map[string]int{},
	}
	f.WitnessCluster = lab.Open(t).InitWitnesses(t, lab.WitnessOptions{})
	f.wan = f.Lab.AddWAN(t, lab.Link{RoundTrip: 10 * time.Millisecond})
	for i, site := range sites {
		f.wan.Place(t, site, f.Nodes[i].Host)
	}
	// The hosts of a lab have no watchdog.
	f.Apply(t, strings.NewReplacer(
		"fencing: self", "fencing: self, self_fencing: software, ttl: 60s", "interval: 30s", "interval: 10s",
	).Replace(lab.ReadExample(t, "stretch-storage/quorate-"+driver+".yaml")))
	// Alerts are raised only if a receiver is configured.
	f.Apply(t, `receivers: [{name: pager, driver: webhook, settings: {url: "https://10.0.9.50:9/"}}]`)
	t.Cleanup(func() { t.Log("states seen:", f.counts) })
	return f
}

// addHost creates a storage host at the site with the given number, which counts from 1.
func (f *fixture) addHost(name string, site, number int) *lab.Host {
	h := f.Lab.AddRoutedHost(f.t, name, fmt.Sprintf("10.0.%d.%d", site, number))
	f.wan.Place(f.t, sites[site-1], h)
	f.Ctl(f.t, "access", "grant", name, "storage-agent", "--as", name, "--reason", "test")
	f.certs[h] = f.IssueCert(f.t, name)
	f.hosts = append(f.hosts, h)
	return h
}

func (f *fixture) startAgents(hosts ...*lab.Host) {
	for _, h := range hosts {
		example := lab.ReadExample(f.t, "stretch-storage/agent-"+f.driver+".yaml")
		text := strings.NewReplacer("/etc/quorate", f.certs[h].Dir, f.hosts[0].Name(), h.Name()).Replace(example)
		config := lab.WriteFile(f.t, f.certs[h].Dir, "agent.yaml", text)
		f.agents[h] = h.MustStart(f.t, lab.Command{Argv: []string{f.agent, "run", "--config", config}, Env: f.env})
	}
}

// startApp starts the cluster app. The faults spare its hosts, so only the storage blocks its plans.
func (f *fixture) startApp() {
	for i, member := range []string{"a", "b"} {
		h := f.Lab.AddRoutedHost(f.t, fmt.Sprint("app", i+1), fmt.Sprintf("10.0.%d.21", i+1))
		dir := filepath.Join(f.Lab.DataDir(), member)
		config := lab.WriteFile(f.t, dir, "agent.yaml", fmt.Sprintf(
			"witnesses: [%s]\nca: %s\ncert: %s\nkey: %s\nreset: none\nstate_dir: %s\n"+
				"leases: [{name: app, member: %s, script: {command: [/bin/sh, %s]}}]\n",
			f.URLs(), f.Admin.CA, f.Admin.Cert, f.Admin.Key, dir, member, lab.WriteFile(f.t, dir, "role", roleScript)))
		h.MustStart(f.t, lab.Command{Argv: []string{f.agent, "run", "--config", config}})
		f.wait("the primary", func(ctx context.Context) error {
			return f.Get(ctx, "/v1/clusters/app/role/primary/a", nil)
		})
	}
}

func (f *fixture) wait(what string, check func(context.Context) error) {
	f.t.Helper()
	must.NoError(f.t, lab.PollEvery(f.t.Context(), timeout, time.Second, what, check))
}

// waitState waits until w1, which no fault affects, reports the state with all the texts. It returns
// the sequence of the states that it has seen.
func (f *fixture) waitState(state string, texts ...string) (seen string) {
	f.t.Helper()
	started := time.Now()
	f.wait("the state "+state, func(ctx context.Context) error {
		var body api.ChecksBody
		if err := f.Nodes[0].Get(ctx, "/v1/checks", &body); err != nil || len(body.Checks) == 0 {
			return fmt.Errorf("no check is listed: %v", err)
		}
		status := body.Checks[0].Storage
		if !strings.HasSuffix(seen, status.State) {
			seen += " " + status.State
		}
		text := fmt.Sprint("state=", status.State, " ", status.Text, status.Hosts)
		return lab.CheckContains(text, append(texts, "state="+state)...)
	})
	f.counts[state]++
	f.t.Logf("%s %q after %s (seen:%s)", state, texts, time.Since(started).Round(time.Second), seen)
	return seen
}

// waitCtl repeats a witnessctl command until its output has all the texts, whatever its exit code.
func (f *fixture) waitCtl(command string, texts ...string) (out string) {
	f.t.Helper()
	f.wait(command, func(context.Context) error {
		out, _ = f.CtlWithInput(f.t, "", strings.Fields(command)...)
		return lab.CheckContains(strings.Join(strings.Fields(out), " "), texts...)
	})
	return out
}

// expectEffects waits for the status of the dependent service and for the alert of a state.
func (f *fixture) expectEffects(state, serviceStatus string) {
	f.t.Helper()
	f.waitCtl("service show archive -o json", `"status": "`+serviceStatus+`"`, "the storage is "+state)
	f.waitCtl("alert list -o json", "stretch-storage-"+state)
}

func (f *fixture) expectSwitchoverRefused(state string) {
	f.t.Helper()
	f.waitCtl("switchover app --to b --reason test --yes", "storage-ready", "The storage's state is "+state)
	must.NoError(f.t, f.Get(f.t.Context(), "/v1/clusters/app/role/primary/a", nil))
}

func (f *fixture) expectPreflight(code int, args string, texts ...string) {
	f.t.Helper()
	f.wait("the preflight check", func(ctx context.Context) error {
		argv := append([]string{f.agent, "storage-preflight"}, strings.Fields(args)...)
		out, err := f.hosts[0].Exec(ctx, lab.Command{Argv: argv, Env: f.env, Combined: true})
		out += fmt.Sprint("exit=", lab.ExitCode(err))
		return lab.CheckContains(out, append(texts, fmt.Sprint("exit=", code))...)
	})
}

// checkPlacement checks that the storage survives each site, but not if the configuration puts its
// tiebreaker at a data site.
func (f *fixture) checkPlacement(tiebreaker *lab.Host) {
	f.t.Helper()
	for _, site := range sites {
		f.waitCtl("whatif -o json --lose site:"+site, "would keep its quorum. Clients may wait")
	}
	const moved = "hosts: [{name: %s, site: %s, addresses: [%s]}]"
	f.Apply(f.t, fmt.Sprintf(moved, tiebreaker.Name(), "south", tiebreaker.IP()))
	f.t.Log(f.waitCtl("whatif --lose site:south", "would lose its quorum"))
	f.waitCtl("risk -o json", "storage-quorum/"+f.check+"/site:south")
	f.Apply(f.t, fmt.Sprintf(moved, tiebreaker.Name(), "west", tiebreaker.IP()))
}
