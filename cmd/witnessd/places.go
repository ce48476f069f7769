package main

import (
	"maps"
	"net/http"
	"net/netip"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"quorate/witness"
	"quorate/witness/access/gate"
	"quorate/witness/lobby"
)

// placingGate gives the connection of whoever it recognises a place among the known.
type placingGate struct {
	*gate.Gate
	places *lobby.Lobby
	state  func() *witness.State
}

// Identify implements httpapi.Access.
func (g placingGate) Identify(r *http.Request) (witness.Who, error) {
	who, err := g.Gate.Identify(r)
	switch {
	case err != nil:
	case who.Name == witness.AnonymousName: // anybody can be that
		g.places.Recognise(r.RemoteAddr, "")
	case !g.places.Guest(r.RemoteAddr).Known():
		shares := 0
		if prefixes, admin := g.state().KeysOf(who); !admin && !who.Open {
			shares = max(2, len(prefixes)) // as many connections again as may wait
		}
		g.places.RecogniseShares(r.RemoteAddr, who.Name, shares)
	}
	return who, err
}

// rooms says how full each port is, by its name. It is a prometheus.Collector.
type rooms map[string]func() []lobby.Use

func (r rooms) uses() (out []lobby.Use) {
	for _, port := range slices.Sorted(maps.Keys(r)) {
		for _, u := range r[port]() {
			u.Port = port
			out = append(out, u)
		}
	}
	return out
}

var roomUsed = prometheus.NewDesc("quorate_room_used_ratio", "How full the fullest budget of its kind is, of one owner or of all; 1 is full.", []string{"port", "what"}, nil)

func (r rooms) Describe(ch chan<- *prometheus.Desc) { ch <- roomUsed }

func (r rooms) Collect(ch chan<- prometheus.Metric) {
	for _, u := range r.uses() {
		ch <- prometheus.MustNewConstMetric(roomUsed, prometheus.GaugeValue, u.Ratio(), u.Port, u.What)
	}
}

// openPlaces tells the lobby of a port for clients who is expected, and measures it.
func openPlaces(reg prometheus.Registerer, port string, l *lobby.Lobby, state func() *witness.State) {
	l.Closed = func() bool { return state().HasPrincipals() }
	l.Expected = func(addr netip.Addr) bool { _, declared := state().HostByAddress(addr.String()); return declared }
	prometheus.WrapRegistererWith(prometheus.Labels{"port": port}, reg).MustRegister(
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "quorate_connections_unknown", Help: "Connections whose client has not said who it is."},
			func() float64 { n, _, _ := l.Count(); return float64(n) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "quorate_connections_known", Help: "Connections of known clients."},
			func() float64 { _, n, _ := l.Count(); return float64(n) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "quorate_connections_evicted_total", Help: "Connections that were closed to make room for another."},
			func() float64 { _, _, n := l.Count(); return float64(n) }),
	)
}

// placesFor returns how many known clients the etcd port takes where nothing is set. A quarter of the files is left for
// strangers and all else, and half of the memory; a connection with TLS and a watch takes up to 96 KiB.
func placesFor(files, memory uint64) int { return int(min(files/4*3, memory/2/(96<<10))) }
