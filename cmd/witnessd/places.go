package main

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus"

	"quorate/witness"
	"quorate/witness/access"
	"quorate/witness/lobby"
)

// placingGate gives the connection of whoever it recognises a place among the known.
type placingGate struct {
	*access.Gate
	places *lobby.Lobby
}

// Identify implements httpapi.Access.
func (g placingGate) Identify(r *http.Request) (witness.Who, error) {
	who, err := g.Gate.Identify(r)
	switch {
	case err != nil:
	case who.Name == witness.AnonymousName: // anybody can be that
		g.places.Recognise(r.RemoteAddr, "")
	default:
		g.places.Recognise(r.RemoteAddr, who.Name)
	}
	return who, err
}

func measurePlaces(reg prometheus.Registerer, port string, l *lobby.Lobby) {
	prometheus.WrapRegistererWith(prometheus.Labels{"port": port}, reg).MustRegister(
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "quorate_connections_unknown", Help: "Connections whose client has not said who it is."},
			func() float64 { n, _, _ := l.Count(); return float64(n) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "quorate_connections_known", Help: "Connections of known clients."},
			func() float64 { _, n, _ := l.Count(); return float64(n) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "quorate_connections_evicted_total", Help: "Connections that were closed to make room for another."},
			func() float64 { _, _, n := l.Count(); return float64(n) }),
	)
}
