package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/witness/api"
)

var routingMetrics = map[string]metric{
	"bgp_speaker_up": newGauge("1 if the BGP speaker of this witness works. " +
		"Absent if no router is configured for the witness."),
	"bgp_session_up": newGauge("1 if the BGP session of this witness with the router is established.",
		"router", "address"),
	"bgp_session_announced_routes": newGauge("Number of routes that this witness has sent to the router.",
		"router", "address"),
	"bgp_route_current": newGauge("1 if this witness announces an up-to-date BGP route for the service address to at "+
		"least one router.", "address", "cluster"),
	"dns_anycast_member": newGauge("1 if this witness serves DNS queries at the anycast address.", "address"),
	"service_address_check": newGauge("Result of this witness's last check of the service address. "+
		"The series with the value 1 has the result in its 'result' label: passed, not-verified (an unidentified "+
		"server accepts connections), failed or unknown.",
		"address", "cluster", "method", "result"),
}

// NewRoutingCollector returns a collector for the BGP sessions, the routes and the checks of the
// service addresses. It exports only the data of the named witness, because the other witnesses are
// scraped too.
func NewRoutingCollector(self string, status func() api.Routing) prometheus.Collector {
	return newTableCollector("quorate_", routingMetrics, func(put sink) {
		routing := status()
		for _, speaker := range routing.Speakers {
			if speaker.Witness == self && speaker.State != api.BGPUnknown {
				put("bgp_speaker_up", boolToFloat(speaker.State == api.BGPUp))
			}
		}
		for _, router := range routing.Routers {
			for _, s := range router.Sessions {
				if s.Witness == self && s.State != api.BGPUnknown {
					put("bgp_session_up", boolToFloat(s.State == api.BGPUp), router.Name, s.Address)
					put("bgp_session_announced_routes", float64(s.Announced), router.Name, s.Address)
				}
			}
		}
		putAnnouncement := func(name string, all []api.Announcement, labels ...string) {
			for _, a := range all {
				if a.Witness == self && a.State != api.RouteUnknown {
					put(name, boolToFloat(a.State == api.RouteCurrent), labels...)
				}
			}
		}
		for _, group := range routing.Anycast {
			putAnnouncement("dns_anycast_member", group.Announcements, group.Address)
		}
		for _, a := range routing.Addresses {
			putAnnouncement("bgp_route_current", a.Announcements, a.Address, a.Cluster)
			for _, check := range a.Checks {
				if check.Witness == self {
					put("service_address_check", 1, a.Address, a.Cluster, a.Method, check.Result)
				}
			}
		}
	})
}
