package httpapi

import (
	"context"
	"strings"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/alert/condition"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/host"
)

type actionBody struct {
	api.Meta
	Action  *api.Action  `json:"action,omitempty" doc:"the power action (a power-off or power-on); absent if the request has not started a power action yet"`
	Request *api.Request `json:"request,omitempty" doc:"request that caused the action"`
}

// maxActions is the number of recent power actions in the list of hosts.
const maxActions = 50

type fenceInput struct {
	ID string `path:"id" maxLength:"40"`
	ReadInput
}

func (in *fenceInput) accessTarget(s *witness.State) access.Target {
	return requestAccessTarget(s, in.ID)
}

type confirmInput struct {
	Host string `path:"host" maxLength:"63"`
	IdempotencyInput
	Body struct {
		By     string `json:"by,omitempty" doc:"operator who verified that the host is off. If the caller is authenticated, the caller's own name is always recorded too"`
		Reason string `json:"reason" doc:"how the operator verified that the host is off"`
		Key    string `json:"key,omitempty" maxLength:"500" doc:"idempotency key: a unique string that makes it safe to retry this request"`
	}
}

func (in *confirmInput) accessTarget(*witness.State) access.Target {
	return access.Target{Host: in.Host}
}

// confirmOffWait is how long a confirmation waits for the Raft leader's decision, which normally
// follows at once.
const confirmOffWait = "5s"

type fencesInput struct {
	State string `query:"state" enum:"fenced,unfenced" doc:"only hosts in this state: 'fenced' (confirmed off) or 'unfenced' (all other hosts)"`
	ScopeFilter
	Pagination
	ReadInput
}

// listFences returns a page of the matching hosts with their fencing status, and their latest power
// actions. It omits hosts that the caller may not read.
func (a *API) listFences(ctx context.Context, s *witness.State, in *fencesInput) (adminapi.FencesBody, error) {
	canRead := a.newReadFilter(ctx, s)
	wanted := func(_, host string) bool {
		matchesState := in.State == "" || s.Host(host).IsOff() == (in.State == "fenced")
		return in.matchesScope(s, "", host) && matchesState && canRead("", host)
	}
	all := visiblePowerActions(s, wanted)
	out := adminapi.FencesBody{Actions: apiconv.Slice(all[max(0, len(all)-maxActions):], apiconv.Action)}
	out.Hosts, out.Pagination = paginate(a.viewHosts(s, wanted), in.Pagination, 0, func(h adminapi.HostView) string {
		return h.Name
	})
	return out, nil
}

// getFence returns a power action and the request that caused it, by the ID of either.
func (a *API) getFence(_ context.Context, s *witness.State, in *fenceInput) (actionBody, error) {
	r, act := findRequestAndAction(s, in.ID)
	if r == nil && act == nil {
		return actionBody{}, fenceNotFoundError(in.ID)
	}
	return actionBody{Action: apiconv.Action(act), Request: apiconv.Request(r)}, nil
}

// confirmOff submits an operator's confirmation that a host is powered off.
func (a *API) confirmOff(ctx context.Context, in *confirmInput) (*requestOutput, error) {
	return a.submitRequest(ctx, in.IdempotencyInput, confirmOffWait,
		resolveAuthor(ctx, in.Body.By, in.Body.Reason).attachTo(cluster.Request{
			Kind: cluster.RequestConfirmOff, Host: in.Host, Reason: in.Body.Reason, IdempotencyKey: in.Body.Key,
		}))
}

// clusterOnHost returns the name of a cluster that has a member on the host, or "".
func (a *API) clusterOnHost(host string) string {
	cluster, _, _ := a.backend.State().MemberOn(host)
	return cluster
}

// viewHosts describes each configured host that canRead accepts: whether it is off and by which
// evidence, its fence devices, the witnesses that could power it off, and any warnings.
func (a *API) viewHosts(s *witness.State, canRead func(cluster, host string) bool) []adminapi.HostView {
	pending := map[string]*cluster.Action{}
	for _, act := range s.PendingActions() {
		pending[act.Host] = act
	}
	view := a.viewOf(s)
	risks, now := s.Config.FencingRisks(), view.Now
	out := make([]adminapi.HostView, 0, len(s.Config.Hosts))
	for i := range s.Config.Hosts {
		spec := &s.Config.Hosts[i]
		if !canRead("", spec.Name) {
			continue
		}
		status := s.Host(spec.Name)
		hv := adminapi.HostView{
			Name:          spec.Name,
			Site:          spec.Site,
			Addresses:     spec.Addresses,
			Status:        condition.HostStatus(view, spec.Name),
			Fenced:        status.IsOff(),
			Blocklist:     status.Blocklist,
			Devices:       []api.DeviceView{},
			Signals:       apiconv.Slice(status.Signals, apiconv.Signal),
			PendingAction: apiconv.Action(pending[spec.Name]),
		}
		location := s.HostLocation(spec.Name)
		hv.Hypervisor, hv.Zone = location.Hypervisor, location.Zone
		hv.Cluster, hv.Member, _ = s.MemberOn(spec.Name)
		if status.IsOff() {
			hv.FencedEvidence, hv.FencedFor = status.Evidence, roundedSeconds(s.Now.Sub(status.FencedAt))
		}
		hv.Evidence = corosync.FenceEvidence(&s.Registry, spec.Name, now)
		if c, n := corosync.NodeOn(&s.Registry, spec.Name); n != nil {
			hv.SelfFencing = new(corosync.NodeSelfFencing(&s.Registry, c, n.ID, now))
		}
		hv.Fenceable = fenceReadiness(s, spec)
		hv.Fencers = cloneNonNil(s.ReadyWitnesses(spec.Name))
		hv.Paths = apiconv.Slice(status.FencePaths, apiconv.FencePath)
		hv.Trust = apiconv.Slice(status.Trust, apiconv.DeviceTrust)
		hv.PowerOffSeconds, hv.Warnings = roundedSeconds(status.MedianPowerOffTime()), []string{}
		for _, r := range risks[spec.Name] {
			hv.Warnings = append(hv.Warnings, r.Text)
		}
		hv.Warnings = append(hv.Warnings, view.Clusters().PlacementWarnings(spec.Name)...)
		if a.opts.FenceWarnings != nil {
			hv.Warnings = append(hv.Warnings, a.opts.FenceWarnings(spec.Name)...)
		}

		for _, f := range spec.Fence {
			d := s.Config.Device(f.Device)
			hv.Devices = append(hv.Devices,
				api.DeviceView{Level: f.Level, Device: f.Device, Driver: d.Driver, Hypervisor: d.Hypervisor})
		}
		out = append(out, hv)
	}
	return out
}

// fenceReadiness returns whether a host could be powered off now: yes if any witness has found a
// fencing level ready, no if the host has no device or no witness can fence it, and otherwise
// unknown.
func fenceReadiness(s *witness.State, h *host.Host) string {
	switch {
	case len(s.ReadyWitnesses(h.Name)) > 0:
		return host.ReadyYes
	case s.NoWitnessCanFence(h.Name) || len(h.Fence) == 0:
		return host.ReadyNo
	}
	return host.ReadyUnknown
}

// visiblePowerActions returns the stored power-offs and power-ons of the hosts that canRead
// accepts, oldest first.
func visiblePowerActions(s *witness.State, canRead func(cluster, host string) bool) []*cluster.Action {
	out := []*cluster.Action{}
	for _, act := range s.Actions() {
		if strings.HasPrefix(act.Kind, "fence-") && canRead("", act.Host) {
			out = append(out, act)
		}
	}
	return out
}
