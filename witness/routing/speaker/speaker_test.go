package speaker

import (
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/osrg/gobgp/v4/api"
	"github.com/osrg/gobgp/v4/pkg/server"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/routing/bgpproto"
)

var ip = netip.MustParseAddr

// fixture is a speaker that has announced one route to a router, which is GoBGP on a loopback address.
type fixture struct {
	*speaker
	t      *testing.T
	state  bgpproto.State
	router *session
}

func newFixture(t *testing.T, restartTime time.Duration) *fixture {
	t.Parallel()
	listener := must.Get(new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0"))(t)
	address := netip.MustParseAddrPort(listener.Addr().String())
	must.NoError(t, listener.Close())

	f := &fixture{speaker: newSpeaker(), t: t, router: &session{server: server.NewBgpServer()}}
	f.router.config = sessionConfig{
		bgpproto.Session{Address: address.Addr(), AS: 65100},
		65000, ip("10.0.0.1"),
		time.Minute, time.Minute,
	}
	go f.router.server.Serve()
	must.NoError(t, f.router.server.StartBgp(t.Context(), &api.StartBgpRequest{Global: &api.Global{
		Asn: 65000, RouterId: "10.0.0.1", ListenPort: int32(address.Port()), ListenAddresses: []string{"127.0.0.1"},
	}}))
	t.Cleanup(f.router.server.Stop)
	peer := convertSession(f.router.config, 0)
	peer.Transport.PassiveMode = true
	peer.GracefulRestart.LocalRestarting = false
	must.NoError(t, f.router.server.AddPeer(t.Context(), &api.AddPeerRequest{Peer: peer}))

	f.routerPort = uint32(address.Port())
	f.state = bgpproto.State{
		Settings: bgpproto.Settings{
			LocalAS: 65100, RouterID: ip("10.0.0.2"), HoldTime: time.Minute, RestartTimeIPv4: restartTime,
		},
		Sessions: []bgpproto.Session{{Address: address.Addr(), AS: 65000}},
		Routes:   []bgpproto.Route{{Address: ip("192.0.2.10"), NextHop: ip("10.0.0.21"), MED: 7}},
	}
	t.Cleanup(f.stopGracefully)
	f.apply()
	f.waitFor("the route", func() bool { return f.countRoutes() == 1 })
	return f
}

func (f *fixture) apply() { must.NoError(f.t, f.reconcile(&f.state, f.state.Routes)) }

func (f *fixture) getSession() *session { return f.sessions[ip("127.0.0.1")] }

// countRoutes returns the number of routes that the router has from the speaker.
func (f *fixture) countRoutes() uint64 {
	return must.Get(f.router.server.GetTable(f.t.Context(), &api.GetTableRequest{
		TableType: api.TableType_TABLE_TYPE_ADJ_IN,
		Name:      "127.0.0.1",
		Family:    &api.Family{Afi: api.Family_AFI_IP, Safi: api.Family_SAFI_UNICAST},
	}))(f.t).GetNumPath()
}

func (f *fixture) waitFor(what string, isReached func() bool) {
	f.t.Helper()
	for deadline := time.Now().Add(30 * time.Second); !isReached(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			f.t.Fatalf("timed out waiting for %s: %+v", what, f.reportSessions())
		}
		f.limitIdleTime()
	}
}

func TestRouterKeepsRoutesWhileThePasswordChanges(t *testing.T) {
	f := newFixture(t, time.Minute)
	f.state.Sessions[0].Password = "the router does not have this password yet"
	f.apply()
	f.waitFor("the end of the session", func() bool { return f.router.report().State != bgpproto.StateEstablished })
	f.waitFor("a failed connection", func() bool { return f.getSession().report().LastError != "" })
	must.Equal(t, f.countRoutes(), 1)
}

func TestRemovedRouterDropsRoutes(t *testing.T) {
	f := newFixture(t, time.Hour)
	f.state.Sessions = nil
	f.apply()
	f.waitFor("the removal of the route", func() bool { return f.countRoutes() == 0 })
}

func TestSessionWithoutGracefulRestartWaitsForItsTurn(t *testing.T) {
	f := newFixture(t, 0)
	first := f.getSession()
	f.state.RestartDelay = time.Hour
	f.state.Settings.RestartTimeIPv6 = time.Minute
	f.apply()
	must.Equal(t, f.getSession() == first && !f.hasDelayedRestart(), true, "IPv6 settings do not affect IPv4")

	f.state.Settings.HoldTime = 9 * time.Second
	f.state.Routes = append(f.state.Routes, bgpproto.Route{Address: ip("192.0.2.11"), NextHop: ip("10.0.0.21")})
	f.apply()
	f.waitFor("the second route", func() bool { return f.countRoutes() == 2 })
	must.Equal(t, f.getSession() == first && f.hasDelayedRestart(), true, "the session continues")

	first.outdatedSince = first.outdatedSince.Add(-time.Hour)
	f.apply()
	must.Equal(t, f.getSession().config.holdTime, 9*time.Second)
	must.Equal(t, f.hasDelayedRestart(), false)
}

func TestSessionReturnsAfterTooManyRoutes(t *testing.T) {
	f := newFixture(t, 0)
	var routes []bgpproto.Route
	for address := ip("198.18.0.1"); len(routes) <= maxReceivedRoutes; address = address.Next() {
		routes = append(routes, bgpproto.Route{Address: address, NextHop: ip("10.0.0.22")})
	}
	must.NoError(t, f.router.syncRoutes(routes))
	running := f.getSession()
	f.waitFor("the end of the session", func() bool {
		return !running.idleSince.IsZero() && strings.Contains(running.report().LastError, "more than 20000 routes")
	})
	must.NoError(t, f.router.syncRoutes(nil))
	running.idleSince = running.idleSince.Add(-overflowPause)
	f.waitFor("a new session", func() bool {
		return running.report().State == bgpproto.StateEstablished && f.countRoutes() == 1
	})
}
