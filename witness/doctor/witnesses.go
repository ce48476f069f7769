package doctor

import (
	"context"
	"errors"
	"maps"
	"net/url"
	"slices"

	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/member"
)

// Witnesses is what the witnesses have answered.
type Witnesses struct {
	Status map[string]*adminapi.StatusBody // by URL of the witness that answers
	Errs   map[string]error                // of those that do not
	Best   *adminapi.StatusBody            // of one with a quorum, if there is any
}

// WitnessChecks ask the witnesses over their API.
var WitnessChecks = []Check[*Witnesses]{
	{ID: "reach", What: "every witness that `--server` names answers", Look: checkReach},
	{ID: "member", What: "every witness that answers is a member with a vote", Look: checkMember},
	{ID: "former", What: "this client asks no address that a witness has left", Look: checkFormer},
	{ID: "state", What: "witnesses at the same entry of the log hold the same state", Look: checkState},
	{ID: "conditions", What: "all that the witnesses find themselves, as `witnessctl status` has it: [runbooks.md](runbooks.md)", Look: checkConditions},
}

func checkReach(_ context.Context, c *Witnesses) (out []api.Condition) {
	for _, server := range slices.Sorted(maps.Keys(c.Errs)) {
		if _, left := c.former(server); left {
			continue // see checkFormer
		}
		if apiErr, ok := errors.AsType[*api.Error](c.Errs[server]); ok {
			out = append(out, one(c.Best == nil, "it runs: do what it says", "%s gives no status: %v", server, apiErr)...)
			continue
		}
		out = append(out, one(c.Best == nil, c.howToStart(server)+", or correct --server", "%s does not answer: %v", server, c.Errs[server])...)
	}
	return out
}

// howToStart is for a witness that does not answer. The others may know what kind of machine it is.
func (c *Witnesses) howToStart(server string) string {
	if c.Best != nil && slices.ContainsFunc(c.Best.Members, func(m adminapi.NodeMember) bool { return m.Appliance && m.API == server }) {
		return "look at power, cable and screen of that appliance"
	}
	return "start the witness there (an appliance's screen says why it stopped, elsewhere `journalctl -u witnessd`)"
}

func checkMember(_ context.Context, c *Witnesses) []api.Condition {
	if c.Best == nil || c.Best.ReadOnly {
		return nil
	}
	var out []api.Condition
	for _, server := range slices.Sorted(maps.Keys(c.Status)) {
		name := c.Status[server].Node
		if slices.ContainsFunc(c.Best.Members, func(m adminapi.NodeMember) bool { return m.Name == name }) {
			continue
		}
		steps := []api.Remedy{{Text: "if it was removed, or is not wanted:", On: name, Run: "systemctl disable --now witnessd"}}
		for _, m := range c.Status[server].Members {
			if m.Name == name && m.Peer != "" {
				steps = append(steps, api.Remedy{Text: "to take it in, if it was never removed:", Run: "witnessctl member add " + name + " " + m.Peer})
			}
		}
		steps = health.ForAppliances(steps, member.Appliances(c.Status[server].Members))
		out = append(out, api.Condition{Grave: true, Text: name + " runs, but is no member of the cluster that the others form", Do: steps})
	}
	return out
}

func checkState(_ context.Context, c *Witnesses) []api.Condition {
	var seen []*adminapi.StatusBody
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

func checkConditions(_ context.Context, c *Witnesses) []api.Condition {
	if c.Best == nil {
		return nil
	}
	return c.Best.Attention
}

// former says which witness has left the machine that a URL names.
func (c *Witnesses) former(server string) (api.FormerAddress, bool) {
	if u, err := url.Parse(server); err == nil && c.Best != nil {
		for _, f := range slices.Backward(c.Best.Former) {
			if member.HostOf(f.Peer) == member.HostOf(u.Hostname()) {
				return f, true
			}
		}
	}
	return api.FormerAddress{}, false
}

func checkFormer(_ context.Context, c *Witnesses) (out []api.Condition) {
	for _, server := range slices.Sorted(maps.Keys(c.Errs)) {
		if f, ok := c.former(server); ok {
			former := member.FormerAddress{Witness: f.Witness, Peer: f.Peer, Now: f.Now}
			out = append(out, one(false, "`witnessctl status` brings client.yaml up to date, on each computer; correct --server and QUORATE_SERVER yourself", "this client still asks %s", former)...)
		}
	}
	return out
}
