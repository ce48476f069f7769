package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/host"
)

func (a *API) clusterOverview(ctx context.Context, s *witness.State, in *clusterInput) (adminapi.ClusterOverview, error) {
	c := s.Cluster(in.Cluster)
	if c == nil {
		return adminapi.ClusterOverview{}, noCluster(s, in.Cluster)
	}
	standbys := a.standbys(s, c.Name)
	v := a.view(s)
	out := adminapi.ClusterOverview{Cluster: viewCluster(v, c), Lease: a.holderLease(s, c), FencePaths: paths(v, c, a.sees(ctx, s)), DNSNames: a.names(c)}
	a.playing.Lock()
	defer a.playing.Unlock()
	if err := ctx.Err(); err != nil { // its reader has left the queue
		return out, err
	}
	out.Forecast = forecast.Compute(v, c, standbys)
	return out, nil
}

func (a *API) holderLease(s *witness.State, c *cluster.Cluster) *api.PrimaryLease {
	lease, ok := s.KV.Lease(c.PrimaryLease)
	if !ok {
		return nil
	}
	out := &api.PrimaryLease{TTL: lease.TTL}
	if since, known := a.b.SinceRenewal(lease.ID); lease.Dead {
		out.SecondsLeft = new(0.0)
	} else if known {
		out.SecondsLeft = new(seconds(max(0, time.Duration(lease.TTL)*time.Second-since)))
	}
	return out
}

func paths(v witness.View, c *cluster.Cluster, sees func(cluster, host string) bool) []api.FencePathView {
	out := []api.FencePathView{}
	for _, m := range c.Spec.Members {
		spec := v.State.HostSpec(m.Host)
		if spec == nil || !sees("", m.Host) {
			continue
		}
		if ok, none := v.State.CheckHasDevice(m.Host); !ok {
			out = append(out, api.FencePathView{Host: m.Host, Status: "none", Text: none.Text})
		}
		for _, step := range spec.Fence {
			out = append(out, viewPath(v, m.Host, step))
		}
	}
	return out
}

func viewPath(v witness.View, name string, step host.FenceStep) api.FencePathView {
	trust := v.State.DeviceTrust(name, step.Device)
	var ready, faults []string
	for _, p := range v.State.Host(name).FencePaths {
		switch {
		case p.Device != step.Device:
		case !p.Ready:
			faults = append(faults, p.Witness+": "+p.Detail)
		case v.NoQuorumFor > 0 || slices.Contains(v.Available(), p.Witness):
			ready = append(ready, p.Witness)
		default:
			faults = append(faults, p.Witness+" is down or unhealthy, so its last check of the device is outdated")
		}
	}
	checked := textutil.Either(len(ready) > 0, "reachable from "+strings.Join(ready, ", "), "no witness has checked the device")
	out := api.FencePathView{Host: name, Device: step.Device, Driver: v.State.Config.Device(step.Device).Driver, Level: step.Level, Tested: trust.FollowsHost}
	switch {
	case trust.WrongReason != "":
		out.Status, out.Text = "wrong", trust.WrongReason
	case v.State.Config.Device(step.Device).IsPassive():
		out.Status, out.Text = "passive", cmp.Or(append(faults, "the witnesses cannot control this device")...)
	case len(ready) == 0 && len(faults) > 0:
		out.Status, out.Text = "unreachable", textutil.JoinFirst(faults, 3)
	case trust.FollowsHost:
		out.Status, out.Text = "tested", fmt.Sprintf("the device was seen to power off %s (%s)", name, checked)
	default:
		out.Status, out.Text = "untested", fmt.Sprintf("the device has never been seen to power off %s (%s)", name, checked)
	}
	return out
}

// names asks the DNS server of this witness. A role without an address has an empty A.
func (a *API) names(c *cluster.Cluster) []api.DNSNameView {
	out := []api.DNSNameView{}
	if c.Spec.Zone == "" || a.opts.TraceDNS == nil {
		return out
	}
	for _, role := range textutil.Either(c.Traits().SinglePrimary, []string{"primary", "replica"}, []string{"primary"}) {
		name := textutil.FQDN(role + "." + c.Name + "." + c.Spec.Zone)
		four, six := a.ask(name, "A"), a.ask(name, "AAAA")
		if len(four.Values) > 0 || len(six.Values) == 0 {
			out = append(out, four)
		}
		if len(six.Values) > 0 {
			out = append(out, six)
		}
	}
	return out
}

func (a *API) ask(name, typ string) api.DNSNameView {
	out := api.DNSNameView{Name: name, Type: typ, Values: []string{}}
	t, err := a.opts.TraceDNS(name, typ, netip.Addr{})
	if err != nil {
		out.Text = err.Error()
		return out
	}
	out.Text = strings.TrimSpace(textutil.Either(t.Rcode == "NOERROR", "", t.Rcode) + " " + t.ExtendedError)
	for _, record := range t.Answer {
		if f := strings.Fields(record); len(f) == 5 && f[3] == typ { // name, TTL, class, type, address
			out.TTL, _ = strconv.Atoi(f[1]) // we have just written it
			out.Values = append(out.Values, f[4])
		}
	}
	slices.Sort(out.Values)
	return out
}

func (a *API) clusterLag(_ context.Context, s *witness.State, in *clusterInput) (api.LagBody, error) {
	c := s.Cluster(in.Cluster)
	if c == nil {
		return api.LagBody{}, noCluster(s, in.Cluster)
	}
	return api.LagBody{Unit: textutil.Either(c.Traits().WALPositions, "bytes", "positions"), LagHistory: apiconv.LagHistory(a.opts.Checker.LagHistory(c.Name))}, nil
}
