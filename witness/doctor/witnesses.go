package doctor

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"quorate/witness/drift"
	"quorate/witness/health"
	"quorate/witness/httpapi"
	"quorate/witness/member"
	"quorate/witness/words"
)

// Witnesses is what the witnesses have answered.
type Witnesses struct {
	Status map[string]*httpapi.StatusBody // by URL of the witness that answers
	Errs   map[string]error               // of those that do not
	Best   *httpapi.StatusBody            // of one with a quorum, if there is any
	Drift  httpapi.DriftBody
}

// WitnessChecks ask the witnesses over their API.
var WitnessChecks = []Check[*Witnesses]{
	{ID: "reach", What: "every witness that `--server` names answers", Look: checkReach},
	{ID: "quorum", What: "the witnesses have a majority, and how many more may fail", Look: checkQuorum},
	{ID: "member", What: "every witness that answers is a member with a vote", Look: checkMember},
	{ID: "former", What: "this client asks no address that a witness has left; for a day, a reminder that Patroni, corosync and others may", Look: checkFormer},
	{ID: "voters", What: "there are three witnesses with a vote, or five", Look: checkVoters},
	{ID: "sites", What: "no single site holds a majority of the witnesses", Look: checkSites},
	{ID: "state", What: "witnesses at the same entry of the log hold the same state", Look: checkState},
	{ID: "drift", What: "what is different between the witnesses; the list below has the details", Look: checkDrift},
	{ID: "room", What: "no witness has three quarters of its keys, places or memory taken, and no principal of its budget", Look: checkRoom},
	{ID: "attention", What: "what the status says about clusters, hosts that cannot be fenced, approvals, and zones whose `ns` names an address that a witness has left", Look: checkAttention},
}

func checkReach(_ context.Context, c *Witnesses) (out []Problem) {
	for _, server := range slices.Sorted(maps.Keys(c.Errs)) {
		if _, left := c.former(server); left {
			continue // see checkFormer
		}
		if api, ok := errors.AsType[*httpapi.Error](c.Errs[server]); ok {
			out = append(out, one(c.Best == nil, "it runs: do what it says", "%s gives no status: %v", server, api)...)
			continue
		}
		out = append(out, one(c.Best == nil, c.howToStart(server)+", or correct --server", "%s does not answer: %v", server, c.Errs[server])...)
	}
	return out
}

// howToStart is for a witness that does not answer. The others may know what kind of machine it is.
func (c *Witnesses) howToStart(server string) string {
	if c.Best != nil && slices.ContainsFunc(c.Best.Members, func(m httpapi.NodeMember) bool { return m.Appliance && m.API == server }) {
		return "look at power, cable and screen of that appliance"
	}
	return "start the witness there (an appliance's screen says why it stopped, elsewhere `journalctl -u witnessd`)"
}

func checkQuorum(_ context.Context, c *Witnesses) []Problem {
	if c.Best == nil || c.Best.Witnesses.Word.OK() {
		return nil
	}
	h := c.Best.Witnesses
	return []Problem{{Grave: h.Word == health.Down, Text: h.Why, Steps: h.Do}}
}

func checkMember(_ context.Context, c *Witnesses) []Problem {
	if c.Best == nil || c.Best.ReadOnly {
		return nil
	}
	var out []Problem
	for _, server := range slices.Sorted(maps.Keys(c.Status)) {
		name := c.Status[server].Node
		if slices.ContainsFunc(c.Best.Members, func(m httpapi.NodeMember) bool { return m.Name == name }) {
			continue
		}
		steps := []health.Remedy{{Text: "if it was removed, or is not wanted:", On: name, Run: "systemctl disable --now witnessd"}}
		for _, m := range c.Status[server].Members {
			if m.Name == name && m.Peer != "" {
				steps = append(steps, health.Remedy{Text: "to take it in, if it was never removed:", Run: "witnessctl member add " + name + " " + m.Peer})
			}
		}
		steps = health.ForAppliances(steps, httpapi.Appliances(c.Status[server].Members))
		out = append(out, Problem{Grave: true, Text: name + " runs, but is no member of the cluster that the others form", Steps: steps})
	}
	return out
}

func checkVoters(_ context.Context, c *Witnesses) []Problem {
	if c.Best == nil {
		return nil
	}
	voters := 0
	for _, m := range c.Best.Members {
		if m.Voter {
			voters++
		}
	}
	switch {
	case voters < 3:
		return one(true, "run three witnesses: `witnessctl member add`", "%s with a vote: if one fails, nothing is decided", words.Count(voters, "witness"))
	case voters%2 == 0:
		return one(false, "remove one, or add one", "%d witnesses with a vote survive no more failures than %d", voters, voters-1)
	}
	return nil
}

func checkSites(_ context.Context, c *Witnesses) []Problem {
	at, known := map[string][]string{}, 0
	for i := range c.Drift.Reports {
		if site := c.Drift.Reports[i].Site; site != "" {
			at[site] = append(at[site], c.Drift.Reports[i].Node)
			known++
		}
	}
	for _, site := range slices.Sorted(maps.Keys(at)) {
		if known >= 3 && len(at[site]) > known/2 {
			return one(false, "move one of them to a site of its own: a third, small one is enough",
				"%s are all at site %s: if it fails, nothing is decided anywhere", strings.Join(at[site], " and "), site)
		}
	}
	return nil
}

func checkState(_ context.Context, c *Witnesses) []Problem {
	var seen []*httpapi.StatusBody
	for _, server := range slices.Sorted(maps.Keys(c.Status)) {
		s := c.Status[server]
		for _, o := range seen {
			if o.Index == s.Index && o.ClusterID == s.ClusterID && o.Digest != s.Digest {
				return one(true, "keep the logs of both, stop the one that differs from the third, and let it join with an empty directory under a new name",
					"%s and %s have applied the same log up to entry %d and hold different states", o.Node, s.Node, s.Index)
			}
		}
		seen = append(seen, s)
	}
	return nil
}

func checkDrift(_ context.Context, c *Witnesses) (out []Problem) {
	for _, f := range c.Drift.Findings {
		out = append(out, Problem{ID: f.ID, Grave: f.Grave, Text: f.Text, Steps: f.Do})
	}
	return out
}

func checkRoom(_ context.Context, c *Witnesses) (out []Problem) {
	for _, server := range slices.Sorted(maps.Keys(c.Status)) {
		for _, at := range httpapi.RoomAttention(c.Status[server].Node, c.Status[server].Room) {
			out = append(out, Problem{Text: at.Witness + ": " + at.Text, Steps: health.ForAppliances(at.Do, httpapi.Appliances(c.Status[server].Members))})
		}
	}
	return out
}

func checkAttention(_ context.Context, c *Witnesses) []Problem {
	if c.Best == nil {
		return nil
	}
	var out []Problem
	for i := range c.Best.Attention {
		at := &c.Best.Attention[i]
		of := cmp.Or(at.Cluster, at.Host, at.Witness, at.DNS)
		switch {
		case slices.ContainsFunc(c.Drift.Findings, func(d drift.Difference) bool { return d.Text == at.Text }),
			slices.ContainsFunc(httpapi.RoomAttention("", c.Best.Room), func(r httpapi.Attention) bool { return r.Text == at.Text }):
			continue // told by its own check
		case at.Cluster != "" && c.Best.ReadOnly, of == "" && at.Grave && strings.HasSuffix(at.Text, c.Best.Witnesses.Why):
			continue // see checkQuorum
		}
		p := Problem{Grave: at.Grave, Text: at.Text, Steps: at.Do}
		if of != "" {
			p.Text = of + ": " + at.Text
		}
		if at.Cluster != "" && len(at.Do) == 0 {
			p.Do = "nothing now: it goes on by itself; `witnessctl watch` shows how"
		}
		out = append(out, p)
	}
	return out
}

// remindFor is how long the doctor reminds of files that no witness can read.
const remindFor = 24 * time.Hour

// former says which witness has left the machine that a URL names.
func (c *Witnesses) former(server string) (member.FormerAddress, bool) {
	if u, err := url.Parse(server); err == nil && c.Best != nil {
		for _, f := range slices.Backward(c.Best.Former) {
			if f.Is(u.Hostname()) {
				return f, true
			}
		}
	}
	return member.FormerAddress{}, false
}

func checkFormer(_ context.Context, c *Witnesses) (out []Problem) {
	if c.Best == nil {
		return nil
	}
	for _, server := range slices.Sorted(maps.Keys(c.Errs)) {
		if f, ok := c.former(server); ok {
			out = append(out, one(false, "`witnessctl status` brings client.yaml up to date, on each computer; correct --server and QUORATE_SERVER yourself", "this client still asks %s", f)...)
		}
	}
	clusters := 0
	for _, n := range c.Best.Clusters {
		clusters += n
	}
	for _, f := range c.Best.Former {
		if clusters > 0 && !f.Tried && time.Since(time.UnixMilli(f.Left)) < remindFor {
			out = append(out, one(false, "look at `etcd3.hosts` of Patroni, the quorum device's `host` in corosync.conf, the servers of witness-agent and fence_witness, and at DNS forwarders. "+
				"No witness can read those files, so this is said for a day", "clients may still be set up for %s", f)...)
		}
	}
	return out
}
