package httpapi

import (
	"context"
	"strings"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/host"
)

type actionBody struct {
	api.Meta
	Action  *api.Action  `json:"action,omitempty" doc:"power action; absent if the request has not started one yet"`
	Request *api.Request `json:"request,omitempty" doc:"request that caused the action"`
}

// maxActions is how many actions are listed.
const maxActions = 50

type fenceInput struct {
	ID string `path:"id" maxLength:"40"`
	ReadInput
}

func (in *fenceInput) target(s *witness.State) access.Target { return ofOrder(s, in.ID) }

type confirmInput struct {
	Host string `path:"host" maxLength:"63"`
	IdempotencyInput
	Body struct {
		By     string `json:"by,omitempty" doc:"operator who verified that the host is off. An authenticated user is recorded under their own name"`
		Reason string `json:"reason" doc:"how the operator verified that the host is off"`
		Key    string `json:"key,omitempty" maxLength:"500" doc:"idempotency key, as in a fencing request"`
	}
}

func (in *confirmInput) target(*witness.State) access.Target { return access.Target{Host: in.Host} }

// confirmWait is for the leader's plan, which follows at once.
const confirmWait = "5s"

type fencesInput struct {
	State string `query:"state" enum:"fenced,unfenced" doc:"fenced returns only the hosts that are confirmed off, and unfenced returns the other hosts"`
	ScopeFilter
	Pagination
	ReadInput
}

func (a *API) listFences(ctx context.Context, s *witness.State, in *fencesInput) (adminapi.FencesBody, error) {
	sees := a.sees(ctx, s)
	wanted := func(_, host string) bool {
		return in.has(s, "", host) && (in.State == "" || s.Host(host).IsOff() == (in.State == "fenced")) && sees("", host)
	}
	all := actions(s, wanted)
	out := adminapi.FencesBody{Actions: apiconv.Slice(all[max(0, len(all)-maxActions):], apiconv.Action)}
	out.Hosts, out.Pagination = paged(a.hosts(s, wanted), in.Pagination, 0, func(h adminapi.HostView) string { return h.Name })
	return out, nil
}

func (a *API) getFence(_ context.Context, s *witness.State, in *fenceInput) (actionBody, error) {
	r, act := find(s, in.ID)
	if r == nil && act == nil {
		return actionBody{}, noFence(in.ID)
	}
	return actionBody{Action: apiconv.Action(act), Request: apiconv.Request(r)}, nil
}

func (a *API) confirmOff(ctx context.Context, in *confirmInput) (*requestOutput, error) {
	return a.order(ctx, in.IdempotencyInput, confirmWait, sign(ctx, in.Body.By, in.Body.Reason).request(cluster.Request{
		Kind: cluster.RequestConfirmOff, Host: in.Host, Reason: in.Body.Reason, IdempotencyKey: in.Body.Key,
	}))
}

func (a *API) clusterOn(host string) string {
	cluster, _, _ := a.b.State().MemberOn(host)
	return cluster
}

func (a *API) hosts(s *witness.State, sees func(cluster, host string) bool) []adminapi.HostView {
	pending := map[string]*cluster.Action{}
	for _, act := range s.PendingActions() {
		pending[act.Host] = act
	}
	risks, now := s.Config.FencingRisks(), a.view(s).Now
	driver := map[string]string{}
	for _, d := range s.Config.Devices {
		driver[d.Name] = d.Driver
	}
	out := make([]adminapi.HostView, 0, len(s.Config.Hosts))
	for i := range s.Config.Hosts {
		spec := &s.Config.Hosts[i]
		if !sees("", spec.Name) {
			continue
		}
		st := s.Host(spec.Name)
		hv := adminapi.HostView{
			Name: spec.Name, Site: spec.Site, Addresses: spec.Addresses, Fenced: st.IsOff(),
			Devices: []api.DeviceView{}, Signals: apiconv.Slice(st.Signals, apiconv.Signal), PendingAction: apiconv.Action(pending[spec.Name]),
		}
		hv.Cluster, hv.Member, _ = s.MemberOn(spec.Name)
		if st.IsOff() {
			hv.FencedEvidence, hv.FencedFor = st.Evidence, seconds(s.Now.Sub(st.FencedAt))
		}
		hv.Evidence = corosync.FenceEvidence(&s.Registry, spec.Name, now)
		if c, n := corosync.NodeOn(&s.Registry, spec.Name); n != nil {
			hv.SelfFencing = new(corosync.NodeSelfFencing(&s.Registry, c, n.ID, now))
		}
		hv.Fenceable, hv.Fencers, hv.Paths = fenceable(s, spec), list(s.ReadyWitnesses(spec.Name)), apiconv.Slice(st.FencePaths, apiconv.FencePath)
		hv.Trust = apiconv.Slice(st.Trust, apiconv.DeviceTrust)
		hv.PowerOffSeconds, hv.Warnings = seconds(st.MedianPowerOffTime()), []string{}
		for _, r := range risks[spec.Name] {
			hv.Warnings = append(hv.Warnings, r.Text)
		}
		if a.opts.FenceWarnings != nil {
			hv.Warnings = append(hv.Warnings, a.opts.FenceWarnings(spec.Name)...)
		}

		for _, f := range spec.Fence {
			hv.Devices = append(hv.Devices, api.DeviceView{Level: f.Level, Device: f.Device, Driver: driver[f.Device]})
		}
		out = append(out, hv)
	}
	return out
}

// fenceable says whether a host could be powered off now: unknown as long as
// no witness has found a level ready, and not all have found none.
func fenceable(s *witness.State, h *host.Host) string {
	switch {
	case len(s.ReadyWitnesses(h.Name)) > 0:
		return host.ReadyYes
	case s.NoWitnessCanFence(h.Name) || len(h.Fence) == 0:
		return host.ReadyNo
	}
	return host.ReadyUnknown
}

// actions returns the power actions that are kept; the ids are in the order of time.
func actions(s *witness.State, sees func(cluster, host string) bool) []*cluster.Action {
	out := []*cluster.Action{}
	for _, act := range s.Actions() {
		if strings.HasPrefix(act.Kind, "fence-") && sees("", act.Host) {
			out = append(out, act)
		}
	}
	return out
}
