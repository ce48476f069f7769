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
	"github.com/quorate/quorate/witness/membership"
)

// WitnessResponses is what the witnesses have answered.
type WitnessResponses struct {
	Status    map[string]*adminapi.StatusBody // by URL of the witness that answers
	Errs      map[string]error                // of those that do not
	Preferred *adminapi.StatusBody            // of one with a quorum, if there is any
}

// WitnessChecks ask the witnesses over their API.
var WitnessChecks = []Check[*WitnessResponses]{
	{ID: "witness-reachability", Description: "every witness listed in `--server` responds", Run: checkReach},
	{ID: "witness-membership", Description: "every witness that responds belongs to the witness cluster", Run: checkMember},
	{ID: "stale-witness-address", Description: "this client does not use a former address of a witness", Run: checkFormer},
	{ID: "state-consistency", Description: "witnesses at the same Raft log entry have the same state", Run: checkState},
	{ID: "conditions", Description: "the witnesses report no problem in `witnessctl status`", Run: checkConditions},
}

func checkReach(_ context.Context, c *WitnessResponses) (out []api.Condition) {
	for _, server := range slices.Sorted(maps.Keys(c.Errs)) {
		if _, left := c.former(server); left {
			continue // see checkFormer
		}
		if apiErr, ok := errors.AsType[*api.Error](c.Errs[server]); ok {
			out = append(out, one(c.Preferred == nil, "the witness is running but returned an error, so follow the advice in that error", "cannot get the status from %s: %v", server, apiErr)...)
			continue
		}
		out = append(out, one(c.Preferred == nil, c.howToStart(server)+", or correct --server", "the witness at %s is unreachable: %v", server, c.Errs[server])...)
	}
	return out
}

// howToStart is for a witness that does not answer. The others may know what kind of machine it is.
func (c *WitnessResponses) howToStart(server string) string {
	if c.Preferred != nil && slices.ContainsFunc(c.Preferred.Witnesses, func(m adminapi.WitnessInfo) bool { return m.Appliance && m.API == server }) {
		return "check the power, the network cable and the screen of that appliance"
	}
	return "start that witness (`journalctl -u witnessd` or the appliance screen shows why it stopped)"
}

func checkMember(_ context.Context, c *WitnessResponses) []api.Condition {
	if c.Preferred == nil || c.Preferred.ReadOnly {
		return nil
	}
	var out []api.Condition
	for _, server := range slices.Sorted(maps.Keys(c.Status)) {
		name := c.Status[server].Node
		if slices.ContainsFunc(c.Preferred.Witnesses, func(m adminapi.WitnessInfo) bool { return m.Name == name }) {
			continue
		}
		steps := []api.Remedy{{Text: "if the witness was removed or is not needed, stop it:", Host: name, Command: "systemctl disable --now witnessd"}}
		for _, m := range c.Status[server].Witnesses {
			if m.Name == name && m.Peer != "" {
				steps = append(steps, api.Remedy{Text: "if it is a new witness that was never added, add it:", Command: "witnessctl witness add " + name + " " + m.Peer})
			}
		}
		steps = health.AdaptForAppliances(steps, membership.ApplianceNames(c.Status[server].Witnesses))
		out = append(out, api.Condition{Severe: true, Text: name + " is running, but does not belong to the witness cluster of the other witnesses", NextSteps: steps})
	}
	return out
}

func checkState(_ context.Context, c *WitnessResponses) []api.Condition {
	var seen []*adminapi.StatusBody
	for _, server := range slices.Sorted(maps.Keys(c.Status)) {
		s := c.Status[server]
		for _, o := range seen {
			if o.Index == s.Index && o.ClusterID == s.ClusterID && o.Digest != s.Digest {
				return one(true, "save the logs of both witnesses. Then stop the witness that differs from the majority, "+
					"and join it again with an empty data directory and a new name",
					"the states of %s and %s differ, although both have applied the Raft log up to entry %d", o.Node, s.Node, s.Index)
			}
		}
		seen = append(seen, s)
	}
	return nil
}

func checkConditions(_ context.Context, c *WitnessResponses) []api.Condition {
	if c.Preferred == nil {
		return nil
	}
	return c.Preferred.Conditions
}

// former says which witness has left the machine that a URL names.
func (c *WitnessResponses) former(server string) (api.FormerAddress, bool) {
	if u, err := url.Parse(server); err == nil && c.Preferred != nil {
		for _, f := range slices.Backward(c.Preferred.FormerAddresses) {
			if membership.CanonicalHost(f.Peer) == membership.CanonicalHost(u.Hostname()) {
				return f, true
			}
		}
	}
	return api.FormerAddress{}, false
}

func checkFormer(_ context.Context, c *WitnessResponses) (out []api.Condition) {
	for _, server := range slices.Sorted(maps.Keys(c.Errs)) {
		if f, ok := c.former(server); ok {
			former := membership.FormerAddress{Witness: f.Witness, Peer: f.Peer, CurrentPeer: f.CurrentPeer}
			out = append(out, one(false, "run `witnessctl status` on each client, which updates its client.yaml. "+
				"Correct the address manually wherever it is set with --server or QUORATE_SERVER", "this client still connects to %s", former)...)
		}
	}
	return out
}
