//go:build integration

package routing

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
)

//go:embed probe.py
var probe string

// client is one of the two of a follower.
type client struct {
	follower int
	kind     string // new or open
}

// seen is when a client was answered, in Unix seconds: by a last, by b first.
type seen struct{ lastA, firstB, last float64 }

func readProbes(probes []*lab.Process) map[client]seen {
	all := map[client]seen{}
	for _, p := range probes {
		for line := range strings.Lines(p.Output()) {
			var at float64
			var c client
			var by string
			if n, _ := fmt.Sscan(line, &at, &c.follower, &c.kind, &by); n == 4 {
				s := all[c]
				if s.last = at; by == "a" {
					s.lastA, s.firstB = at, 0
				} else if s.firstB == 0 {
					s.firstB = at
				}
				all[c] = s
			}
		}
	}
	return all
}

// TestWhoStays moves the lease while the old server stays up, and prints a table of docs/dev/dns.md. The settings of the page
// have to lead to the new holder, and `witnessctl dns test` has to find who stayed.
func TestWhoStays(t *testing.T) {
	t.Parallel()
	r := open(t, "ttl: 30s")
	r.postgres(t)
	followers := r.followers(t)
	dsns := map[*lab.Host][]string{}
	for i, f := range followers {
		dsns[f.on] = append(dsns[f.on], fmt.Sprint(i, " ", f.dsn))
	}
	var probes []*lab.Process
	for h, list := range dsns {
		probes = append(probes, h.MustStart(t, lab.Command{Name: "clients", Argv: append([]string{"/usr/bin/python3", "-c", probe}, list...)}))
	}
	waitAll := func(what string, is func(f follower, kind string, s seen) bool) {
		t.Helper()
		must.NoError(t, lab.PollEvery(t.Context(), lab.DefaultTimeout, time.Second, what, func(context.Context) (err error) {
			all := readProbes(probes)
			for i, f := range followers {
				for _, kind := range []string{"new", "open"} {
					err = errors.Join(err, lab.ErrorUnless(is(f, kind, all[client{i, kind}]), f.name+": "+kind))
				}
			}
			return err
		}))
	}
	waitAll("all to be at a", func(_ follower, _ string, s seen) bool { return s.lastA > 0 })
	r.switchTo(t, r.b)
	changed := must.Get(strconv.ParseFloat(strings.TrimSpace(lab.ReadFile(t, r.b.dir, "primary")), 64))(t)
	waitAll("those that follow to be at b", func(f follower, kind string, s seen) bool { return !strings.Contains(f.follows, kind) || s.firstB > 0 })
	r.findStayers(t, followers)
	if pairs.IsFullRun() {
		lab.Sleep(t, time.Until(time.Unix(int64(changed)+75, 0)))
	}

	all, watched := readProbes(probes), float64(time.Now().Unix())-changed
	table := "| Follower | New connections stay | reach the new one | An open session stays | is at the new one |\n"
	for i, f := range followers {
		table += "| " + f.name
		for _, kind := range []string{"new", "open"} {
			s, reaches := all[client{i, kind}], "–"
			if s.firstB > 0 {
				reaches = fmt.Sprintf("%.1f", max(0, s.firstB-changed))
			}
			table += fmt.Sprintf(" | %.1f | %s", max(0, s.lastA-changed), reaches)
		}
		table += " |\n"
	}
	t.Logf("watched for %.0f s\n%s", watched, table)
}

// findStayers runs `dns test` on four machines at once.
func (r *rig) findStayers(t *testing.T, followers []follower) {
	hosts := map[string]*lab.Host{"a": r.a.Host}
	for _, f := range followers {
		hosts[f.on.Name()] = f.on
	}
	hosts["tidy"], hosts["pinned"] = r.machine(t, "tidy", "10.0.9.4", ""), r.machine(t, "pinned", "10.0.9.5", `local-data: "`+name+` 5 A `+ipA+`"`)
	cases := []struct {
		on, args string
		code     int
		says     []string
		p        *lab.Process
	}{
		{on: "tidy", args: name + " --local --resolver 10.0.9.1", says: []string{"10.0.9.1: honors", "local lookup: returns " + ipB, "no connection to a member other than the primary stayed open (checked: [" + ipA + ":5433]"}},
		{on: "floor", args: "app." + zone + " --local --resolver 10.0.9.3,10.0.9.5", code: 1, says: []string{
			"10.0.9.3: returns the stale address " + ipA + " instead of " + ipB + "; raises the TTL", "local lookup: returns the stale address",
		}},
		{on: "app", args: name + " --local --resolver 10.0.9.5", code: 1, says: []string{"has its own record", ipA + ":5433 (haproxy)", ipA + ":5433 (pgbouncer)", ipA + ":5433 (python3)"}},
		{on: "a", args: name + " --local", code: 1, says: []string{"  10.0.9.1:", "  10.0.9.3:"}},
	}
	for i, c := range cases {
		cases[i].p = hosts[c.on].MustStart(t, lab.Command{
			Env: []string{"QUORATE_CONFIG=" + r.Admin.Dir + "/client.yaml"}, Argv: strings.Fields(r.CtlPath + " dns test " + c.args),
		})
	}
	for _, c := range cases {
		lab.WaitFor(t, lab.DefaultTimeout, "dns test on "+c.on, c.p.Exited)
		if err := lab.CheckContains(c.p.Output(), c.says...); err != nil || (c.p.Err() != nil) != (c.code != 0) {
			t.Errorf("dns test on %s ends with %v: %v", c.on, c.p.Err(), err)
		}
		t.Logf("dns test on %s:\n%s", c.on, c.p.Output())
	}
}
