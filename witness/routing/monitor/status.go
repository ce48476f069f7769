package monitor

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/routing"
)

const noPrimaryText = "the cluster has no working primary"

// observation is the input from which the status and the conditions are derived.
type observation struct {
	witness.View
	witnesses []string
	reports   map[string]*report // reports lacks the witnesses that do not respond.
	now       time.Time
	// oldestCheck excludes the results of checks that started earlier. It may be zero.
	oldestCheck time.Time
}

// buildStatus implements [Monitor.Status].
func (o *observation) buildStatus(include func(cluster string) bool) api.Routing {
	out := api.Routing{
		Addresses:     []api.ServiceAddressStatus{},
		SentinelNames: []api.SentinelName{},
		Speakers:      []api.WitnessSpeaker{},
		Routers:       []api.RouterStatus{},
		Anycast:       []api.AnycastStatus{},
	}
	speakers := o.listSpeakers()
	for name, c := range o.State.Clusters() {
		isRouted := len(c.Spec.ServiceAddresses) > 0 || c.Spec.SentinelName != ""
		if !isRouted || !include(name) {
			continue
		}
		for _, configured := range c.Spec.ServiceAddresses {
			out.Addresses = append(out.Addresses, o.describeAddress(c, configured, speakers))
		}
		if c.Spec.SentinelName != "" {
			out.SentinelNames = append(out.SentinelNames,
				api.SentinelName{Name: c.Spec.SentinelName, Cluster: name, Primary: o.State.WritablePrimary(c)})
		}
	}
	if !include("") {
		return out
	}
	out.Speakers = speakers
	out.Routers = o.listRouters()
	for _, text := range o.State.Config.BGP.DNSAnycast {
		address := parseAddress(text)
		out.Anycast = append(out.Anycast,
			api.AnycastStatus{Address: address.String(), Announcements: o.listAnnouncements(speakers, address, nil)})
	}
	return out
}

// connectsTo reports whether the named witness has sessions with a router.
func connectsTo(name string, router *routing.RouterSpec) bool {
	return len(router.Witnesses) == 0 || slices.Contains(router.Witnesses, name)
}

// listSpeakers returns the speakers of the witnesses that have a router.
func (o *observation) listSpeakers() []api.WitnessSpeaker {
	out := []api.WitnessSpeaker{}
	for _, name := range o.witnesses {
		isOwnRouter := func(r routing.RouterSpec) bool { return connectsTo(name, &r) }
		if !slices.ContainsFunc(o.State.Config.Routers, isOwnRouter) {
			continue
		}
		speaker := api.WitnessSpeaker{Witness: name, State: api.BGPUnknown}
		if r := o.reports[name]; r != nil && r.Speaker.Error != "" {
			speaker.State = api.BGPDown
			speaker.Error = r.Speaker.Error
		} else if r != nil && len(r.Speaker.Sessions) > 0 {
			speaker.State = api.BGPUp
		}
		out = append(out, speaker)
	}
	return out
}

// listRouters returns the configured routers with all sessions that they should have.
func (o *observation) listRouters() []api.RouterStatus {
	out := []api.RouterStatus{}
	for _, spec := range o.State.Config.Routers {
		router := api.RouterStatus{Name: spec.Name, Site: spec.Site, Sessions: []api.RouterSession{}}
		for _, address := range spec.Addresses {
			for _, name := range o.witnesses {
				if connectsTo(name, &spec) {
					router.Sessions = append(router.Sessions, o.describeSession(name, parseAddress(address)))
				}
			}
		}
		out = append(out, router)
	}
	return out
}

func (o *observation) describeSession(name string, router netip.Addr) api.RouterSession {
	out := api.RouterSession{Witness: name, Address: router.String(), State: api.BGPUnknown}
	r := o.reports[name]
	if r == nil {
		return out
	}
	i := slices.IndexFunc(r.Speaker.Sessions, func(s api.BGPSession) bool { return parseAddress(s.Address) == router })
	if i < 0 {
		// Without an error, the witness has not applied the configuration with this router yet.
		if r.Speaker.Error != "" {
			out.State = api.BGPDown
		}
		return out
	}
	session := &r.Speaker.Sessions[i]
	out.State = api.BGPDown
	if session.Established {
		out.State = api.BGPUp
	}
	out.BGPState = session.State
	out.Since = session.Since
	out.LastError = session.LastError
	out.Announced = session.Announced
	return out
}

// listAnnouncements returns what each speaker announces for an address. expected is nil for an
// anycast address.
func (o *observation) listAnnouncements(
	speakers []api.WitnessSpeaker, address netip.Addr, expected *routing.Route,
) []api.Announcement {
	carriesAddress := func(s api.BGPSession) bool {
		return s.Established && parseAddress(s.Address).Is4() == address.Is4()
	}
	out := make([]api.Announcement, len(speakers))
	for i, speaker := range speakers {
		out[i] = api.Announcement{Witness: speaker.Witness, State: api.RouteUnknown}
		r := o.reports[speaker.Witness]
		if r == nil {
			continue
		}
		route, isAnnounced := r.routes[address]
		if !isAnnounced || !slices.ContainsFunc(r.Speaker.Sessions, carriesAddress) {
			out[i].State = api.RouteMissing
			continue
		}
		if expected != nil && route.MED > expected.MED() && r.mayPredateRoute(address, route.MED) {
			continue
		}
		out[i].NextHop = route.NextHop
		out[i].MED = route.MED
		switch {
		case route.Standby:
			out[i].State = api.RouteStandby
		case expected == nil || route.MED == expected.MED():
			out[i].State = api.RouteCurrent
		case route.MED > expected.MED():
			out[i].State = api.RouteStale
		default:
			out[i].State = api.RouteNewer
		}
	}
	return out
}

// mayPredateRoute reports whether the report may be older than the replacement of the route with
// the given MED. Such a report does not show what the speaker announces now.
func (r *report) mayPredateRoute(address netip.Addr, med uint32) bool {
	settled, exists := r.settledState.Routing.Route(address)
	return !exists || med <= settled.MED()
}

// describeAddress returns the status of a service address.
func (o *observation) describeAddress(
	c *cluster.Cluster, configured cluster.ServiceAddress, speakers []api.WitnessSpeaker,
) api.ServiceAddressStatus {
	address, expected := parseAddress(configured.Address), targetOf(o.State, c)
	out := api.ServiceAddressStatus{Announcements: []api.Announcement{}, Checks: []api.AddressCheck{}}
	out.Address = address.String()
	out.Cluster = c.Name
	out.Method = configured.Method
	out.Member = expected.Member
	if route, isBGP := o.State.Routing.Route(address); isBGP {
		out.Member = route.Member
		if route.NextHop.IsValid() {
			out.NextHop = route.NextHop.String()
		}
		out.Announcements = o.listAnnouncements(speakers, address, &route)
	}
	for _, name := range o.witnesses {
		check := o.findCheck(name, address, expected)
		check.Witness = name
		out.Checks = append(out.Checks, check)
	}
	combineChecks(&out)
	if expected.Member == "" {
		out.Text = noPrimaryText
	}
	return out
}

// findCheck returns the result of a witness for an address, if it is recent and concerns the
// expected primary. Otherwise it returns an unknown result with the reason.
func (o *observation) findCheck(name string, address netip.Addr, expected target) api.AddressCheck {
	r := o.reports[name]
	if r == nil {
		return api.AddressCheck{Result: api.AddressUnknown, Text: "no result is available, because the witness that " +
			"runs this check is unreachable"}
	}
	result, exists := r.Checks[address]
	startedAt := r.receivedAt.Add(-time.Duration(result.Age * float64(time.Second)))
	isOld := o.now.Sub(startedAt) > maxResultAge || startedAt.Before(o.oldestCheck)
	switch {
	case !exists || isOld:
		return api.AddressCheck{Result: api.AddressUnknown, Text: "the witness has not finished the check yet"}
	case result.Target != expected && result.Result != api.AddressUnknown:
		return api.AddressCheck{Result: api.AddressUnknown, Text: "the primary has changed since the last check"}
	}
	result.Age = o.now.Sub(startedAt).Round(time.Millisecond).Seconds()
	return result.AddressCheck
}

// combineChecks sets the result, the text and the next steps of an address from its checks. A
// witness without a result does not count, and one failure is enough to keep the address from
// passing.
func combineChecks(a *api.ServiceAddressStatus) {
	first := map[string]*api.AddressCheck{}
	var failedOn []string
	for i := range a.Checks {
		check := &a.Checks[i]
		if first[check.Result] == nil {
			first[check.Result] = check
		}
		if check.Result == api.AddressFailed {
			failedOn = append(failedOn, check.Witness)
		}
	}
	if failed := first[api.AddressFailed]; failed != nil {
		a.Result = api.AddressFailed
		if first[api.AddressPassed] != nil || first[api.AddressNotVerified] != nil {
			a.Result = api.AddressPartlyFailed
		}
		a.Text = fmt.Sprintf("%s (checked from %s)", failed.Text, strings.Join(failedOn, ", "))
		a.NextSteps = listLikelyCauses(a, failed.Failure)
		return
	}
	a.Result = api.AddressUnknown
	for _, result := range []string{api.AddressPassed, api.AddressNotVerified, api.AddressUnknown} {
		if check := first[result]; check != nil {
			a.Result = result
			a.Text = check.Text
			return
		}
	}
}

// listLikelyCauses returns the likely causes of a failed check, with their fixes.
func listLikelyCauses(a *api.ServiceAddressStatus, failure string) (steps []api.Remedy) {
	add := func(format string, args ...any) {
		steps = append(steps, api.Remedy{Text: fmt.Sprintf(format, args...)})
	}
	if failure == api.FailureRefused {
		add("The database might not be listening on %s. Configure the database to listen on all addresses of its "+
			"host.", a.Address)
	}
	isAnnounced := slices.ContainsFunc(a.Announcements, func(r api.Announcement) bool {
		return r.State == api.RouteCurrent
	})
	switch {
	case a.Method == cluster.MethodVIP && failure == api.FailureNoResponse:
		add("The service address may be missing on the host of %s. "+
			"Check the virtual IP in agent.yaml on that host, and read the log of witness-agent.", a.Member)
	case a.Method == cluster.MethodVIP:
		add("Another host may be using the address %s. Run `ip address` on each host of the cluster, "+
			"and stop any other program that manages the address.", a.Address)
	case !isAnnounced:
		add("No witness reports a BGP announcement that points this address at the current primary. " +
			"Restore the BGP sessions.")
	default:
		// This cause comes first, because it is the likeliest one after a change of the primary.
		if failure == api.FailureNoResponse {
			add("The service address may be missing on the host of %s. "+
				"Run `ip address add %s dev lo` on every host of the cluster. "+
				"To keep the address after a reboot, also add it to each host's permanent network configuration.",
				a.Member, a.Address)
		}
		add("A router may be ignoring the route, because it cannot resolve the next hop %s. This can happen when "+
			"the primary is behind another router. In that case, set `ebgp-multihop` (FRR) or `multihop` (BIRD), "+
			"and add a route to the next hop.",
			a.NextHop)
		add("A router may lack an import policy that accepts %s. Add the address to its prefix list or filter.",
			a.Address)
		if failure != api.FailureNoResponse {
			add("A router may prefer another route to %s. On the routers, remove any static route to this address, "+
				"and any policy that changes the MED of the witnesses' routes.", a.Address)
		}
	}
	return steps
}
