package alert

import "time"

// These are the IDs of the alert kinds for BGP and the service addresses.
const (
	BGPSpeakerDown              = "bgp-speaker-down"
	BGPSessionDown              = "bgp-session-down"
	BGPRouterDown               = "bgp-router-down"
	AnycastStandby              = "anycast-standby"
	ServiceAddressFailing       = "service-address-failing"
	ServiceAddressPartlyFailing = "service-address-partly-failing"
)

// routingNotifyAfter starts when a routing problem becomes a condition, which takes 10 seconds. It
// lets all witnesses finish a check, so that the first notification has the right severity.
const routingNotifyAfter = 5 * time.Second

const (
	bgpSessionCauses = "The router is down or unreachable, or a firewall blocks TCP port 179. " +
		"Alternatively, the router has no neighbor entry for the witness, " +
		"or the AS numbers or passwords do not match. " +
		"If the password is wrong, the router ignores the witness's packets and therefore appears to be unreachable."
	bgpSessionSteps = "Run `witnessctl routing status` to see the last error of each session.\n" +
		"On the router, run `vtysh -c 'show bgp summary'` (FRR) or `birdc show protocols all` (BIRD).\n" +
		"Check that the addresses, the AS numbers and the password on the router match the `routers` and `bgp` " +
		"sections of Quorate's configuration."
	serviceAddressCauses = "With BGP, a router may be unable to resolve the route's next hop. " +
		"The router may lack an import policy that accepts the route. " +
		"The service address may also be missing from the loopback interface (`lo`) of the primary's host. " +
		"With a virtual IP, the agent may not have added the address to the primary's host, " +
		"or another host may still have the address. " +
		"With either method, the database might not be listening on the address."
	serviceAddressSteps = "Run `witnessctl routing check` to see the result from each witness, and the likely " +
		"causes.\n" +
		"On the primary's host, run `ip address` and `ss -ltn`. Check that the service address is assigned to the " +
		"host, and that the database listens on that address.\n" +
		"With BGP, run `ip route get ADDRESS` on each router. If the route does not lead to the primary, check the " +
		"router's import policy. If the router reaches the primary only through a second router, also set " +
		"`ebgp-multihop` (FRR) or `multihop` (BIRD)."
)

// routingKinds lists the kinds of condition for the routing of clients.
var routingKinds = []Kind{
	{
		ID:          ServiceAddressFailing,
		Topic:       "service-address",
		Severity:    Critical,
		NotifyAfter: routingNotifyAfter,
		Title:       "the primary has not answered at a service address for 10 seconds",
		IfIgnored: "clients that use the service address cannot reach the primary. This problem does not trigger a " +
			"failover",
		Impact: "Clients that connect to the service address get no response or reach the wrong server. " +
			"The service address is the IP address that follows the primary. " +
			"The primary itself is running, and answers at its host's address.",
		LikelyCauses: serviceAddressCauses,
		Clears:       "when no witness reports the service address as failing",
		Steps:        serviceAddressSteps,
	},
	{
		ID:          ServiceAddressPartlyFailing,
		Topic:       "service-address",
		Severity:    Warning,
		NotifyAfter: routingNotifyAfter,
		Escalates:   true,
		Title:       "some witnesses have been unable to reach the primary at a service address for 10 seconds",
		IfIgnored:   "clients in the same networks as the affected witnesses may be unable to reach the primary",
		Impact: "The service address works from some witnesses and fails from others. Clients that use the same " +
			"routers as the affected witnesses probably cannot reach the primary.",
		LikelyCauses: "One router does not use the BGP route to the service address. " +
			"Either it cannot resolve the next hop, or no import policy accepts the route. " +
			"Alternatively, a firewall blocks the connections from the affected witnesses.",
		Clears: "when no witness reports the service address as failing",
		Steps:  serviceAddressSteps,
	},
	{
		ID:          BGPRouterDown,
		Topic:       "bgp-router",
		Severity:    Critical,
		NotifyAfter: routingNotifyAfter,
		Title:       "a router has had no BGP session with any witness for 10 seconds",
		IfIgnored: "clients behind the router cannot reach the service addresses. " +
			"If the router keeps its old routes, it will send clients to the old primary after a failover",
		Impact: "The router receives no routes from the witnesses. Clients behind the router lose access to the " +
			"service addresses and the anycast addresses. BGP graceful restart can delay this outage by up to " +
			"`bgp.restart_time`. Database failovers still work, but the router does not learn the route to a new " +
			"primary.",
		LikelyCauses: bgpSessionCauses,
		Clears:       "when all BGP sessions between the router and the witnesses are established",
		Steps:        bgpSessionSteps,
	},
	{
		ID:          BGPSessionDown,
		Topic:       "bgp-router",
		Severity:    Warning,
		NotifyAfter: routingNotifyAfter,
		Escalates:   true,
		Title:       "a BGP session has been down for 10 seconds",
		IfIgnored:   "the router loses its routes to the primaries if its remaining sessions fail too",
		Impact: "Clients are not affected, because the router still receives the routes from another witness. The " +
			"router would lose the routes if its remaining BGP sessions also failed.",
		LikelyCauses: bgpSessionCauses,
		Clears:       "when the session is established",
		Steps:        bgpSessionSteps,
	},
	{
		ID:          BGPSpeakerDown,
		Severity:    Warning,
		NotifyAfter: routingNotifyAfter,
		Escalates:   true,
		Title:       "the BGP speaker of a witness has had a problem for 10 seconds",
		IfIgnored:   "the service addresses become unreachable if no witness announces them",
		Impact: "The affected witnesses are not announcing some or all of their BGP routes. These witnesses still " +
			"count toward the quorum, so failovers are not affected.",
		LikelyCauses: "The program `witness-bgp` is not installed, exits repeatedly, or cannot use its " +
			"configuration. Alternatively, the witness cannot add an anycast address to its host.",
		Clears: "when the BGP speaker (`witness-bgp`) is running on all witnesses",
		Steps: "Run `witnessctl routing status` to see the error of each witness.\n" +
			"Check that `witness-bgp` is installed in the same directory as `witnessd`, and read the log of " +
			"`witnessd`. The witness restarts `witness-bgp` automatically.",
	},
	{
		ID:          AnycastStandby,
		Severity:    Warning,
		NotifyAfter: routingNotifyAfter,
		Title:       "a witness has not served the DNS anycast address for 10 seconds",
		IfIgnored:   "fewer witnesses answer the DNS queries to the anycast address",
		Impact: "This witness does not serve DNS at the anycast address. " +
			"The routers send the queries to the other witnesses. " +
			"If all witnesses have this problem, DNS queries may fail or return outdated records.",
		LikelyCauses: "The witness has no quorum, or its DNS server cannot answer at the anycast address.",
		Clears:       "when the witness can answer DNS queries again",
		Steps: "Run `witnessctl doctor` to check whether the witness has a quorum.\n" +
			"Check `dns.listen` in the witness's witnessd.yaml, and read the log of `witnessd`.",
	},
}
