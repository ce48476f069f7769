// Package bgpproto defines the protocol between witnessd and its child process witness-bgp.
//
// Each message is one line of JSON. The child first writes a [Greeting] to its standard output. It
// then responds to each [Request] on its standard input with one [Report]. When its input ends, the
// child closes its sessions so that graceful restart applies, and exits.
package bgpproto

import (
	"net/netip"
	"time"
)

const (
	// ProgramName is the file name of the child, which is in the directory of witnessd.
	ProgramName = "witness-bgp"
	// ServeArgument is the only argument of the child.
	ServeArgument = "serve"
	// Version must be increased whenever the meaning of a message changes.
	Version = 1

	// HeartbeatInterval is the longest regular time between two requests.
	HeartbeatInterval = 500 * time.Millisecond
	// HeartbeatTimeout is the time without a request after which the child assumes that witnessd
	// cannot answer DNS queries.
	HeartbeatTimeout = 3 * time.Second
)

// These are names of session states in RFC 4271, in lowercase.
const (
	StateIdle        = "idle"
	StateEstablished = "established"
)

// Greeting is the first line that the child writes. Its format must never change.
type Greeting struct {
	Protocol int    `json:"protocol"`
	Release  string `json:"release"`
}

// Request is a message from witnessd.
type Request struct {
	// State replaces the previous state completely. It is nil in a heartbeat.
	State *State `json:"state,omitempty"`
}

// State is everything that the child has to do.
type State struct {
	// Serial identifies the state in reports.
	Serial   uint64    `json:"serial"`
	Settings Settings  `json:"settings"`
	Sessions []Session `json:"sessions"`
	Routes   []Route   `json:"routes"`
	// WithdrawAfter is the time without a request after which the child withdraws the routes to the
	// service addresses. If it is 0, the child keeps them.
	WithdrawAfter time.Duration `json:"withdraw_after,omitempty"`
	// RestartDelay is how long a session without graceful restart keeps its timers after they have
	// changed. It differs between the witnesses, so that a router always has a route from one of them.
	RestartDelay time.Duration `json:"restart_delay,omitempty"`
}

// Settings apply to all sessions. A change restarts the sessions that it affects.
type Settings struct {
	LocalAS  uint32        `json:"local_as"`
	RouterID netip.Addr    `json:"router_id"`
	HoldTime time.Duration `json:"hold_time"`
	// RestartTimeIPv4 and RestartTimeIPv6 are 0 if graceful restart is off for the address family.
	RestartTimeIPv4 time.Duration `json:"restart_time_ipv4"`
	RestartTimeIPv6 time.Duration `json:"restart_time_ipv6"`
}

// Session configures the session to one address of a router. The session carries the routes of that
// address family.
type Session struct {
	Address  netip.Addr `json:"address"`
	AS       uint32     `json:"as"`
	Password string     `json:"password,omitempty"`
}

// Route is a host route to announce.
type Route struct {
	Address netip.Addr `json:"address"`
	// NextHop is the zero value if the witness is the next hop.
	NextHop   netip.Addr `json:"next_hop,omitzero"`
	MED       uint32     `json:"med"`
	LocalPref uint32     `json:"local_pref"`
	// Anycast is true for an anycast address, and false for a service address.
	Anycast bool `json:"anycast,omitempty"`
}

// AnycastRank says how well a witness can answer DNS queries. Routers use only the witnesses with the
// lowest rank. No witness withdraws its anycast route, so the best of them answer even if all are
// impaired.
type AnycastRank uint32

// These are the anycast ranks.
const (
	RankCurrent      AnycastRank = iota + 1 // The witness answers with current data.
	RankNoQuorum                            // The witness answers according to each record's policy.
	RankNotAnswering                        // The witness does not answer, or serves no zones.
)

// AnycastRoute returns the route to an anycast address for a witness of the given rank.
func AnycastRoute(address netip.Addr, rank AnycastRank) Route {
	return Route{Address: address, MED: 100 * uint32(rank), LocalPref: 110 - 10*uint32(rank), Anycast: true}
}

// RoutesAfterSilence returns the routes to announce when witnessd has sent no request for some time.
func (s *State) RoutesAfterSilence(silence time.Duration) []Route {
	if silence < HeartbeatTimeout {
		return s.Routes
	}
	keepsServiceRoutes := s.WithdrawAfter == 0 || silence < s.WithdrawAfter
	var routes []Route
	for _, route := range s.Routes {
		if route.Anycast {
			routes = append(routes, AnycastRoute(route.Address, RankNotAnswering))
		} else if keepsServiceRoutes {
			routes = append(routes, route)
		}
	}
	return routes
}

// Report is the child's response to a request.
type Report struct {
	// Serial is that of the last state that the child has applied completely.
	Serial   uint64          `json:"serial"`
	Sessions []SessionReport `json:"sessions,omitempty"`
	// Problems are messages for the operator.
	Problems []string `json:"problems,omitempty"`
}

// SessionReport is the status of one session.
type SessionReport struct {
	Address   netip.Addr `json:"address"`
	State     string     `json:"state"`
	Since     time.Time  `json:"since,omitzero"`
	LastError string     `json:"last_error,omitempty"`
	Announced int        `json:"announced"`
}
