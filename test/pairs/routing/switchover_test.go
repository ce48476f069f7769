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
var probeScript string

// probeClient identifies one of the two clients that probe.py runs for each route.
type probeClient struct {
	// route is the index of the route.
	route int
	// kind is "new" for a client that reconnects for each query, or "open" for one that keeps its
	// session.
	kind string
}

// replyTimes holds three times of a client in Unix seconds: the last reply from member a, the first
// reply from b after that, and the last reply of all.
type replyTimes struct{ lastA, firstB, last float64 }

// readProbes parses the output of probe.py so far, and returns the reply times of each client.
func readProbes(probes []*lab.Process) map[probeClient]replyTimes {
	all := map[probeClient]replyTimes{}
	for _, p := range probes {
		for line := range strings.Lines(p.Output()) {
			var at float64
			var c probeClient
			var by string
			if n, _ := fmt.Sscan(line, &at, &c.route, &c.kind, &by); n == 4 {
				s := all[c]
				s.last = at
				if by == "a" {
					s.lastA = at
					s.firstB = 0
				} else if s.firstB == 0 {
					s.firstB = at
				}
				all[c] = s
			}
		}
	}
	return all
}

// TestClientsLeftOnOldPrimary performs a switchover while the old server stays up, and measures
// which clients stay on the old primary. It prints the results as a table for docs/dev/dns.md. The
// guide's settings must lead to the new primary, and `witnessctl dns test` must detect the clients
// that stayed.
func TestClientsLeftOnOldPrimary(t *testing.T) {
	t.Parallel()
	r := newFixture(t, "ttl: 30s")
	r.startPostgres(t)
	routes := r.startRoutes(t)
	dsns := map[*lab.Host][]string{}
	for i, f := range routes {
		dsns[f.clientHost] = append(dsns[f.clientHost], fmt.Sprint(i, " ", f.dsn))
	}
	var probes []*lab.Process
	for h, list := range dsns {
		probes = append(probes, h.MustStart(t, lab.Command{
			Name: "clients",
			Argv: append([]string{"/usr/bin/python3", "-c", probeScript}, list...),
		}))
	}
	waitAll := func(what string, isReached func(f route, kind string, s replyTimes) bool) {
		t.Helper()
		must.NoError(t,
			lab.PollEvery(t.Context(), lab.DefaultTimeout, time.Second, what, func(context.Context) (err error) {
				all := readProbes(probes)
				for i, f := range routes {
					for _, kind := range []string{"new", "open"} {
						err = errors.Join(err,
							lab.ErrorUnless(isReached(f, kind, all[probeClient{i, kind}]), f.name+": "+kind))
					}
				}
				return err
			}))
	}
	waitAll("all to be at a", func(_ route, _ string, s replyTimes) bool { return s.lastA > 0 })
	r.switchTo(t, r.b)
	changed := must.Get(strconv.ParseFloat(strings.TrimSpace(lab.ReadFile(t, r.b.dir, "primary")), 64))(t)
	waitAll("those that follow to be at b", func(f route, kind string, s replyTimes) bool {
		return !strings.Contains(f.mustFollow, kind) || s.firstB > 0
	})
	r.checkDNSTest(t, routes)
	if pairs.IsFullRun() {
		lab.Sleep(t, time.Until(time.Unix(int64(changed)+75, 0)))
	}

	all, watched := readProbes(probes), float64(time.Now().Unix())-changed
	table := "| Follower | New connections stay | reach the new one | An open session stays | is at the new one |\n"
	for i, f := range routes {
		table += "| " + f.name
		for _, kind := range []string{"new", "open"} {
			s, reaches := all[probeClient{i, kind}], "–"
			if s.firstB > 0 {
				reaches = fmt.Sprintf("%.1f", max(0, s.firstB-changed))
			}
			table += fmt.Sprintf(" | %.1f | %s", max(0, s.lastA-changed), reaches)
		}
		table += " |\n"
	}
	t.Logf("watched for %.0f s\n%s", watched, table)
}

// checkDNSTest runs `witnessctl dns test` on four hosts at once, after a switchover. It checks that
// the command reports stale resolvers and connections to the old primary, and succeeds on a host
// that has neither.
func (r *fixture) checkDNSTest(t *testing.T, routes []route) {
	hosts := map[string]*lab.Host{"a": r.a.Host}
	for _, f := range routes {
		hosts[f.clientHost.Name()] = f.clientHost
	}
	hosts["tidy"] = r.addResolverHost(t, "tidy", "10.0.9.4", "")
	hosts["pinned"] = r.addResolverHost(t, "pinned", "10.0.9.5", `local-data: "`+primaryName+` 5 A `+ipA+`"`)
	cases := []struct {
		on, args string
		code     int
		says     []string
		p        *lab.Process
	}{
		{
			on:   "tidy",
			args: primaryName + " --local --resolver 10.0.9.1",
			says: []string{
				"10.0.9.1: honors",
				"local lookup: returns " + ipB,
				"No connection to a replica or former primary stayed open during the test. " +
					"Checked addresses: " + ipA + ":5433\n",
			},
		},
		{on: "floor", args: "app." + zone + " --local --resolver 10.0.9.3,10.0.9.5", code: 1, says: []string{
			"10.0.9.3: returns the stale address " + ipA + " instead of " + ipB + ". The resolver raises the TTL",
			"local lookup: returns the stale address",
		}},
		{
			on:   "app",
			args: primaryName + " --local --resolver 10.0.9.5",
			code: 1,
			says: []string{
				"with a local record", ipA + ":5433 (haproxy)", ipA + ":5433 (pgbouncer)", ipA + ":5433 (python3)",
			},
		},
		{on: "a", args: primaryName + " --local", code: 1, says: []string{"  10.0.9.1:", "  10.0.9.3:"}},
	}
	for i, c := range cases {
		cases[i].p = hosts[c.on].MustStart(t, lab.Command{
			Env:  []string{"QUORATE_CONFIG=" + r.Admin.Dir + "/client.yaml"},
			Argv: strings.Fields(r.CtlPath + " dns test " + c.args),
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
