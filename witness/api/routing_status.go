package api

import "time"

// These are the results of the check of a service address.
const (
	AddressPassed       = "passed"        // The primary was identified at the address.
	AddressNotVerified  = "not-verified"  // A server accepts connections, but it was not identified.
	AddressFailed       = "failed"        // The primary is running, but does not answer at the address.
	AddressPartlyFailed = "partly-failed" // The check fails on some witnesses, and connects on others.
	AddressUnknown      = "unknown"
)

// These are the ways in which the check of a service address fails.
const (
	FailureNoResponse  = "no-response"
	FailureRefused     = "refused"
	FailureWrongServer = "wrong-server"
)

// These are the states of one witness's announcement of an address.
const (
	RouteCurrent = "current" // The witness announces the expected route, or is in the anycast group.
	RouteStale   = "stale"   // The witness announces an older route, which loses against a current one.
	RouteNewer   = "newer"   // The witness announces a route that the responding witness does not know yet.
	RouteStandby = "standby" // The witness has left the anycast group.
	RouteMissing = "missing" // The witness does not announce the address to any router.
	RouteUnknown = "unknown"
)

// These are the states of a BGP speaker and of a BGP session.
const (
	BGPUp      = "up"
	BGPDown    = "down"
	BGPUnknown = "unknown"
)

// RoutingBody is the response of GET /v1/routing and POST /v1/routing/check.
type RoutingBody struct {
	Meta
	Routing
}

// RoutingCheckRequest is the body of POST /v1/routing/check.
type RoutingCheckRequest struct {
	Cluster string `json:"cluster,omitempty" maxLength:"63" doc:"the cluster to check; the default is all clusters that the caller may read"`
}

// Routing describes how clients are directed to the primaries, as far as the witnesses observe it.
type Routing struct {
	Addresses     []ServiceAddressStatus `json:"addresses" doc:"the service addresses of the clusters that the caller may read"`
	SentinelNames []SentinelName         `json:"sentinel_names" doc:"the clusters that Sentinel clients can look up"`
	Speakers      []WitnessSpeaker       `json:"speakers" doc:"the state of the BGP speaker on each witness that has a router configured. To see this field, the caller needs permission to read all clusters"`
	Routers       []RouterStatus         `json:"routers" doc:"the routers with their BGP sessions; requires permission to read all clusters"`
	Anycast       []AnycastStatus        `json:"anycast" doc:"the anycast addresses of the DNS server; requires permission to read all clusters"`
}

// ServiceAddressSummary is a service address with its expected target and the result of its check.
type ServiceAddressSummary struct {
	Address string `json:"address"`
	Cluster string `json:"cluster"`
	Method  string `json:"method" enum:"bgp,vip" doc:"how the address moves to a new primary"`
	Member  string `json:"member,omitempty" doc:"the member that clients should reach at this address; absent if there is no primary"`
	NextHop string `json:"next_hop,omitempty" doc:"the next hop that the witnesses should announce by BGP"`
	Result  string `json:"result" enum:"passed,not-verified,failed,partly-failed,unknown" doc:"the result of checking the address, combined from all witnesses. 'passed': the primary was identified at the address. 'not-verified': a server accepts connections, but could not be identified"`
	Text    string `json:"text" doc:"an explanation of the check's result"`
}

// ServiceAddressStatus adds the observations of each witness to a [ServiceAddressSummary].
type ServiceAddressStatus struct {
	ServiceAddressSummary
	NextSteps     []Remedy       `json:"next_steps,omitempty" doc:"the likely causes of a failed check, with their fixes"`
	Announcements []Announcement `json:"announcements" doc:"what each witness announces by BGP; empty for a virtual IP"`
	Checks        []AddressCheck `json:"checks" doc:"each witness's latest result of checking that the primary responds at this address"`
}

// Announcement is what one witness announces for an address.
type Announcement struct {
	Witness string `json:"witness"`
	State   string `json:"state" enum:"current,stale,newer,standby,missing,unknown" doc:"the state of the route that the witness announces. 'current': the route is up to date. 'stale': the route is outdated. 'newer': the route is more recent than the data in this API response. 'standby': the witness has stopped serving the anycast address, so the route is unused. 'missing': no router receives the route. 'unknown': the state could not be determined"`
	NextHop string `json:"next_hop,omitempty" doc:"the next hop of the route; absent if the next hop is the witness itself"`
	MED     uint32 `json:"med,omitempty" doc:"the MED attribute. Routers prefer the route with the lowest value"`
}

// AddressCheck is the result of one witness's check of a service address.
type AddressCheck struct {
	Witness string  `json:"witness"`
	Result  string  `json:"result" enum:"passed,not-verified,failed,unknown"`
	Failure string  `json:"failure,omitempty" enum:"no-response,refused,wrong-server" doc:"how the check failed"`
	Text    string  `json:"text" doc:"an explanation of the check's result"`
	Error   string  `json:"error,omitempty" doc:"the error that occurred when the witness connected or logged in to the server"`
	Age     float64 `json:"age,omitempty" doc:"seconds since the check started"`
}

// SentinelName is the name under which Sentinel clients find a cluster.
type SentinelName struct {
	Name    string `json:"name"`
	Cluster string `json:"cluster"`
	Primary string `json:"primary,omitempty" doc:"the current primary; absent if there is none"`
}

// WitnessSpeaker tells whether the BGP speaker of a witness works.
type WitnessSpeaker struct {
	Witness string `json:"witness"`
	State   string `json:"state" enum:"up,down,unknown" doc:"the state of the witness's BGP speaker; 'unknown' if the witness does not respond"`
	Error   string `json:"error,omitempty" doc:"why the BGP speaker (witness-bgp) is not running, or cannot use its configuration"`
}

// RouterStatus is a configured router with its sessions.
type RouterStatus struct {
	Name     string          `json:"name"`
	Site     string          `json:"site,omitempty"`
	Sessions []RouterSession `json:"sessions" doc:"the router's BGP sessions. Each witness that connects to the router has one session per router address"`
}

// RouterSession is the BGP session between one witness and one address of a router.
type RouterSession struct {
	Witness   string `json:"witness"`
	Address   string `json:"address" doc:"the IP address of the router"`
	State     string `json:"state" enum:"up,down,unknown" doc:"the state of the BGP session: 'up' if it is established, 'down' if it is not, and 'unknown' if the witness has not reported its state"`
	BGPState  string `json:"bgp_state,omitempty" doc:"the state of the session as named in RFC 4271, in lowercase"`
	LastError string `json:"last_error,omitempty" doc:"why the session last failed"`
	Announced int    `json:"announced" doc:"the number of routes that the witness has sent to the router"`

	Since time.Time `json:"since,omitzero" doc:"when the session was last established or lost"`
}

// AnycastStatus is an anycast address of the DNS server, with the witnesses that announce it.
type AnycastStatus struct {
	Address       string         `json:"address"`
	Announcements []Announcement `json:"announcements" doc:"the route that each witness announces for this address. The state 'current' means that the witness serves the address as expected"`
}

// RoutingSummary counts the BGP sessions and the service addresses that the caller may read.
type RoutingSummary struct {
	Sessions  map[string]int `json:"sessions" doc:"the number of BGP sessions in each state"`
	Addresses map[string]int `json:"addresses" doc:"the number of service addresses, grouped by the result of their check"`
}

// Summarize counts the sessions and the addresses. It returns nil if there are none.
func (r *Routing) Summarize() *RoutingSummary {
	if len(r.Addresses)+len(r.Routers) == 0 {
		return nil
	}
	summary := &RoutingSummary{Sessions: map[string]int{}, Addresses: map[string]int{}}
	for _, router := range r.Routers {
		for _, session := range router.Sessions {
			summary.Sessions[session.State]++
		}
	}
	for i := range r.Addresses {
		summary.Addresses[r.Addresses[i].Result]++
	}
	return summary
}
