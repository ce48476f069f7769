package api

import "time"

// SpeakerStatus describes the BGP speaker of one witness.
type SpeakerStatus struct {
	Witness  string           `json:"witness" doc:"the name of the witness"`
	Error    string           `json:"error,omitempty" doc:"why the BGP speaker (witness-bgp) is not running, or cannot use its configuration"`
	Sessions []BGPSession     `json:"sessions" doc:"the BGP sessions that are configured for this witness"`
	Routes   []AnnouncedRoute `json:"routes" doc:"the routes that this witness announces"`
}

// BGPSession is the session between one witness and one address of a router.
type BGPSession struct {
	Router      string    `json:"router" doc:"the name of the router"`
	Address     string    `json:"address" doc:"the IP address of the router"`
	Established bool      `json:"established" doc:"whether the session is established"`
	State       string    `json:"state" doc:"the state of the session as named in RFC 4271, in lowercase"`
	Since       time.Time `json:"since,omitzero" doc:"when the session was last established or lost"`
	LastError   string    `json:"last_error,omitempty" doc:"why the session last failed"`
	Announced   int       `json:"announced" doc:"the number of routes that the witness has sent to the router"`
}

// AnnouncedRoute is a route as one witness announces it.
type AnnouncedRoute struct {
	Address string `json:"address" doc:"the announced IP address, which is either a cluster's service address or an anycast address of the DNS server"`
	Cluster string `json:"cluster,omitempty" doc:"the cluster to which the service address belongs; empty if the route is for an anycast address"`
	NextHop string `json:"next_hop,omitempty" doc:"the next hop of the route; empty if the next hop is the witness itself"`
	MED     uint32 `json:"med" doc:"the MED attribute. Routers prefer the route with the lowest value"`
	Standby bool   `json:"standby,omitempty" doc:"true if the witness cannot answer DNS queries, and has therefore stopped serving this anycast address"`
}
