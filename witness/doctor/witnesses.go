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

// WitnessResponses holds the responses of all witnesses to a status request.
type WitnessResponses struct {
	Status    map[string]*adminapi.StatusBody // The successful responses, by witness URL.
	Errs      map[string]error                // The errors of the other witnesses, by URL.
	Preferred *adminapi.StatusBody            // The response of a witness with a quorum, if there is one.
}

// WitnessChecks examine the status that the witnesses return through their API.
var WitnessChecks = []Check[*WitnessResponses]{
	{ID: "witness-reachability", Description: "every witness listed in `--server` responds", Run: checkReachability},
	{
		ID:          "witness-membership",
		Description: "every witness that responds belongs to the witness cluster",
		Run:         checkMembership,
	},
	{
		ID:          "stale-witness-address",
		Description: "this client has no outdated witness address",
		Run:         checkFormerAddresses,
	},
	{
		ID:          "state-consistency",
		Description: "witnesses at the same Raft log entry have the same state",
		Run:         checkStateConsistency,
	},
	{ID: "conditions", Description: "the witnesses report no problem in `witnessctl status`", Run: checkConditions},
}

// checkReachability reports each witness that did not return its status. The findings are severe if
// there is no preferred response at all.
func checkReachability(_ context.Context, responses *WitnessResponses) (out []api.Condition) {
	for _, server := range slices.Sorted(maps.Keys(responses.Errs)) {
		if _, isFormer := responses.findFormerAddress(server); isFormer {
			continue // checkFormerAddresses reports this URL.
		}
		if apiErr, ok := errors.AsType[*api.Error](responses.Errs[server]); ok {
			out = append(out, newFinding(responses.Preferred == nil,
				"the witness at that address is running, so resolve the error that it reported",
				"cannot get the status from %s: %v", server, apiErr)...)
			continue
		}
		out = append(out, newFinding(responses.Preferred == nil, responses.startAdvice(server)+", or correct --server",
			"the witness at %s is unreachable: %v", server, responses.Errs[server])...)
	}
	return out
}

// startAdvice returns advice on how to start the unreachable witness at the URL server. The other
// witnesses may know that it is an appliance, which has no login.
func (c *WitnessResponses) startAdvice(server string) string {
	isThatAppliance := func(m adminapi.WitnessInfo) bool { return m.Appliance && m.API == server }
	if c.Preferred != nil && slices.ContainsFunc(c.Preferred.Witnesses, isThatAppliance) {
		return "check the power, the network cable and the screen of that appliance"
	}
	return "start that witness (`journalctl -u witnessd` or the appliance screen shows why it stopped)"
}

// checkMembership reports each responding witness that is not in the witness cluster. It needs the
// response of a witness with a quorum, because any other list of witnesses may be outdated.
func checkMembership(_ context.Context, responses *WitnessResponses) []api.Condition {
	if responses.Preferred == nil || responses.Preferred.ReadOnly {
		return nil
	}
	var out []api.Condition
	for _, server := range slices.Sorted(maps.Keys(responses.Status)) {
		name := responses.Status[server].Node
		if slices.ContainsFunc(responses.Preferred.Witnesses, func(m adminapi.WitnessInfo) bool {
			return m.Name == name
		}) {
			continue
		}
		steps := []api.Remedy{
			{
				Text:    "if the witness was removed or is not needed, stop it:",
				Host:    name,
				Command: "systemctl disable --now witnessd",
			},
		}
		for _, m := range responses.Status[server].Witnesses {
			if m.Name == name && m.Peer != "" {
				steps = append(steps, api.Remedy{
					Text:    "if it is a new witness that was never added, add it:",
					Command: "witnessctl witness add " + name + " " + m.Peer,
				})
			}
		}
		steps = health.AdaptForAppliances(steps, membership.ApplianceNames(responses.Status[server].Witnesses))
		out = append(out, api.Condition{
			Severe:    true,
			Text:      name + " is running, but is not in the same witness cluster as the others",
			NextSteps: steps,
		})
	}
	return out
}

// checkStateConsistency reports the first two witnesses of one witness cluster that have applied
// the same log entry, but have different state digests.
func checkStateConsistency(_ context.Context, responses *WitnessResponses) []api.Condition {
	var seen []*adminapi.StatusBody
	for _, server := range slices.Sorted(maps.Keys(responses.Status)) {
		status := responses.Status[server]
		for _, other := range seen {
			if other.Index == status.Index && other.ClusterID == status.ClusterID && other.Digest != status.Digest {
				return newFinding(true,
					"save the logs of both witnesses. Then stop the witness that differs from the majority, "+
						"and join it again with an empty data directory and a new name",
					"witnesses %s and %s have different data. It should be identical, because both have applied the "+
						"Raft log up to entry %d",
					other.Node, status.Node, status.Index)
			}
		}
		seen = append(seen, status)
	}
	return nil
}

// checkConditions passes on the alert conditions that the witnesses report.
func checkConditions(_ context.Context, responses *WitnessResponses) []api.Condition {
	if responses.Preferred == nil {
		return nil
	}
	return responses.Preferred.Conditions
}

// findFormerAddress returns the most recent record of a witness that has left the machine in the
// URL server, and whether there is such a record.
func (c *WitnessResponses) findFormerAddress(server string) (api.FormerAddress, bool) {
	if u, err := url.Parse(server); err == nil && c.Preferred != nil {
		for _, f := range slices.Backward(c.Preferred.FormerAddresses) {
			if membership.CanonicalHost(f.Peer) == membership.CanonicalHost(u.Hostname()) {
				return f, true
			}
		}
	}
	return api.FormerAddress{}, false
}

// checkFormerAddresses reports each failing URL that names a machine which a witness has left.
func checkFormerAddresses(_ context.Context, responses *WitnessResponses) (out []api.Condition) {
	for _, server := range slices.Sorted(maps.Keys(responses.Errs)) {
		if f, ok := responses.findFormerAddress(server); ok {
			former := membership.FormerAddress{Witness: f.Witness, Peer: f.Peer, CurrentPeer: f.CurrentPeer}
			out = append(out,
				newFinding(false, "run `witnessctl status` on each client, which updates the address in client.yaml. "+
					"If you pass the address with --server or QUORATE_SERVER, correct it there",
					"this client still connects to %s", former)...)
		}
	}
	return out
}
