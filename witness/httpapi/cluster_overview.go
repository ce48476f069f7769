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

// clusterOverview returns a cluster with its primary's lease, its fence devices, its DNS names and
// a failover forecast. Forecasts are expensive, so only one is computed at a time.
func (a *API) clusterOverview(
	ctx context.Context, s *witness.State, in *clusterInput,
) (adminapi.ClusterOverview, error) {
	c := s.Cluster(in.Cluster)
	if c == nil {
		return adminapi.ClusterOverview{}, clusterNotFoundError(s, in.Cluster)
	}
	standbys := a.standbyLags(s, c.Name)
	v := a.viewOf(s)
	out := adminapi.ClusterOverview{
		Cluster:    viewCluster(v, c),
		Lease:      a.viewPrimaryLease(s, c),
		FencePaths: viewFencePaths(v, c, a.newReadFilter(ctx, s)),
		DNSNames:   a.viewDNSNames(c),

		HostActions:      viewHostActions(ctx, s, c),
		ServiceAddresses: a.viewServiceAddresses(v, c.Name),
	}
	a.forecastMu.Lock()
	defer a.forecastMu.Unlock()
	if err := ctx.Err(); err != nil { // The client has left while waiting for the lock.
		return out, err
	}
	out.Forecast = forecast.Compute(v, c, standbys)
	return out, nil
}

// viewPrimaryLease returns the TTL and the remaining time of the primary's lease, or nil if there
// is no lease. The remaining time is 0 for an expired or revoked lease, and absent if this witness
// does not know the last renewal.
func (a *API) viewPrimaryLease(s *witness.State, c *cluster.Cluster) *api.PrimaryLease {
	lease, ok := s.KV.Lease(c.PrimaryLease)
	if !ok {
		return nil
	}
	out := &api.PrimaryLease{TTL: lease.TTL}
	if since, known := a.backend.SinceRenewal(lease.ID); lease.Dead {
		out.SecondsLeft = new(0.0)
	} else if known {
		out.SecondsLeft = new(roundedSeconds(max(0, time.Duration(lease.TTL)*time.Second-since)))
	}
	return out
}

// viewFencePaths lists the fence devices of each host of a cluster that the caller may read. A host
// without a device gets an item with the status "none".
func viewFencePaths(v witness.View, c *cluster.Cluster, canRead func(cluster, host string) bool) []api.FencePathView {
	out := []api.FencePathView{}
	for _, m := range c.Spec.Members {
		spec := v.State.HostSpec(m.Host)
		if spec == nil || !canRead("", m.Host) {
			continue
		}
		if ok, none := v.State.CheckHasDevice(m.Host); !ok {
			out = append(out, api.FencePathView{Host: m.Host, Status: "none", Text: none.Text})
		}
		for _, step := range spec.Fence {
			out = append(out, viewFencePath(v, m.Host, step))
		}
	}
	return out
}

// viewFencePath describes whether one fence device could power off the host called name. Its status
// is the first of these that applies:
//
//   - wrong: the device is known not to control this host.
//   - passive: the witnesses cannot control the device.
//   - unreachable: no available witness reaches the device.
//   - tested or untested: the device was, or was not, seen to power off this host.
func viewFencePath(v witness.View, name string, step host.FenceStep) api.FencePathView {
	trust := v.State.DeviceTrust(name, step.Device)
	var ready, errs []string
	for _, p := range v.State.Host(name).FencePaths {
		switch {
		case p.Device != step.Device:
		case !p.Ready:
			errs = append(errs, p.Witness+": "+p.Detail)
			// Without a quorum, the last check of a witness counts whether or not that witness is
			// available.
		case v.NoQuorumFor > 0 || slices.Contains(v.Available(), p.Witness):
			ready = append(ready, p.Witness)
		default:
			errs = append(errs, p.Witness+" is down or unhealthy, so its last check of the device is outdated")
		}
	}
	checked := "No witness has checked whether the device is reachable"
	if len(ready) > 0 {
		checked = "The device is reachable from " + strings.Join(ready, ", ")
	}
	out := api.FencePathView{
		Host:   name,
		Device: step.Device,
		Driver: v.State.Config.Device(step.Device).Driver,
		Level:  step.Level,
		Tested: trust.FollowsHost,
	}
	switch {
	case trust.WrongReason != "":
		out.Status, out.Text = "wrong", trust.WrongReason
	case v.State.Config.Device(step.Device).IsPassive():
		out.Status, out.Text = "passive", cmp.Or(append(errs, "the witnesses cannot control this device")...)
	case len(ready) == 0 && len(errs) > 0:
		out.Status, out.Text = "unreachable", textutil.JoinFirst(errs, 3)
	case v.State.Config.Device(step.Device).FencesStorage():
		out.Status, out.Text = "storage", fmt.Sprintf(
			"the device fences %s by adding it to the Ceph blocklist, which leaves the host running. %s", name, checked)
	case trust.FollowsHost:
		out.Status, out.Text = "tested", fmt.Sprintf(
			"the witnesses have verified that the device powers off %s. %s", name, checked)
	default:
		out.Status, out.Text = "untested", fmt.Sprintf(
			"the witnesses have never verified that the device powers off %s. %s", name, checked)
	}
	return out
}

// viewDNSNames returns the current answers of this witness's DNS server for the names of a cluster.
// A name without any address is listed as an empty A record.
func (a *API) viewDNSNames(c *cluster.Cluster) []api.DNSNameView {
	out := []api.DNSNameView{}
	if c.Spec.Zone == "" || a.opts.TraceDNS == nil {
		return out
	}
	roles := []string{"primary"}
	if c.Traits().SinglePrimary {
		roles = append(roles, "replica")
	}
	for _, role := range roles {
		name := textutil.FQDN(role + "." + c.Name + "." + c.Spec.Zone)
		ipv4, ipv6 := a.queryDNSName(name, "A"), a.queryDNSName(name, "AAAA")
		if len(ipv4.Values) > 0 || len(ipv6.Values) == 0 {
			out = append(out, ipv4)
		}
		if len(ipv6.Values) > 0 {
			out = append(out, ipv6)
		}
	}
	return out
}

// queryDNSName asks this witness's DNS server for the records of one name and type. It returns
// their sorted addresses, and any error as text.
func (a *API) queryDNSName(name, typ string) api.DNSNameView {
	out := api.DNSNameView{Name: name, Type: typ, Values: []string{}}
	t, err := a.opts.TraceDNS(name, typ, netip.Addr{})
	if err != nil {
		out.Text = err.Error()
		return out
	}
	rcode := t.Rcode
	if rcode == "NOERROR" {
		rcode = ""
	}
	out.Text = strings.TrimSpace(rcode + " " + t.ExtendedError)
	for _, record := range t.Answer {
		// The fields are name, TTL, class, type and address.
		if f := strings.Fields(record); len(f) == 5 && f[3] == typ {
			out.TTL, _ = strconv.Atoi(f[1]) // Our own DNS server has formatted the TTL.
			out.Values = append(out.Values, f[4])
		}
	}
	slices.Sort(out.Values)
	return out
}

// clusterLag returns the recent replication lag of a cluster, in bytes of WAL or in the cluster's
// own positions.
func (a *API) clusterLag(_ context.Context, s *witness.State, in *clusterInput) (api.LagBody, error) {
	c := s.Cluster(in.Cluster)
	if c == nil {
		return api.LagBody{}, clusterNotFoundError(s, in.Cluster)
	}
	return api.LagBody{Unit: lagUnit(c), LagHistory: apiconv.LagHistory(a.opts.Checker.LagHistory(c.Name))}, nil
}

// lagUnit returns the unit of the replication lag in a cluster.
func lagUnit(c *cluster.Cluster) string {
	if c.Traits().WALPositions {
		return "bytes"
	}
	return "positions"
}
