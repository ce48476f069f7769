//go:build integration

package lab

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

// openEcho starts an echo server on the host to, and returns a connection to it from the host from.
func openEcho(t *testing.T, from, to *Host) net.Conn {
	t.Helper()
	to.MustStart(t, Command{Name: "echo", Argv: []string{"/usr/bin/python3", "-c", `
import socket
c, _ = socket.create_server(("0.0.0.0", 7001)).accept()
while data := c.recv(65536):
    c.sendall(data)
`}})
	conn := WaitValue(t, successTimeout, "the echo server", func(ctx context.Context) (net.Conn, error) {
		return from.DialTCP(ctx, to.IP()+":7001")
	})
	t.Cleanup(func() { _ = conn.Close() })
	must.NoError(t, echoByte(conn, successTimeout))
	return conn
}

// echoByte sends one byte, and returns an error unless a byte comes back within the timeout.
func echoByte(conn net.Conn, timeout time.Duration) error {
	_ = conn.SetDeadline(time.Now().Add(timeout))
	if _, err := conn.Write([]byte{1}); err != nil {
		return err
	}
	_, err := io.ReadFull(conn, make([]byte, 1))
	return err
}

// measureRoundTrip returns the fastest of five round trips over a connection to an echo server.
func measureRoundTrip(t *testing.T, conn net.Conn) time.Duration {
	t.Helper()
	fastest := successTimeout
	for range 5 {
		start := time.Now()
		must.NoError(t, echoByte(conn, successTimeout))
		fastest = min(fastest, time.Since(start))
	}
	return fastest
}

// requireSilence fails the test unless the connection hangs. A response or a reset is a failure.
func requireSilence(t *testing.T, conn net.Conn) {
	t.Helper()
	if err := echoByte(conn, silenceTimeout); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the connection must hang, but the echo returned %v", err)
	}
}

func TestWANDelaysOnlyTrafficBetweenSites(t *testing.T) {
	l := Open(t)
	a, near, far := l.AddHost(t, "a", 1), l.AddHost(t, "near", 2), l.AddHost(t, "far", 3)
	toNear, toFar := openEcho(t, a, near), openEcho(t, a, far)
	link := Link{RoundTrip: 100 * time.Millisecond}
	wan := l.AddWAN(t, link)
	wan.Place(t, "north", a)
	must.NoError(t, echoByte(toNear, successTimeout)) // The bridge of north learns that near is behind the WAN.
	wan.Place(t, "north", near)
	wan.Place(t, "south", far)

	local, remote := measureRoundTrip(t, toNear), measureRoundTrip(t, toFar)
	if local >= link.RoundTrip || remote < link.RoundTrip {
		t.Errorf("round trips are %s within the site and %s between sites, with a link of %v", local, remote, link)
	}
	wan.SetLinkBetween(t, "south", "north", Link{})
	if got := measureRoundTrip(t, toFar); got >= link.RoundTrip {
		t.Errorf("the round trip is still %s after the delay was removed", got)
	}
	wan.SetLink(Link{Loss: 1})
	must.NoError(t, echoByte(toNear, successTimeout))
	requireSilence(t, toFar)
}

func TestLinkHasConfiguredLossJitterAndGaps(t *testing.T) {
	c := newConditions(BadLink)
	const step, frames = 10 * time.Millisecond, 360_000 // one hour
	var delays []time.Duration
	outages, burst := 0, 0
	now := time.Now()
	for range frames {
		now = now.Add(step)
		arrival, ok := c.drawArrival(now)
		if !ok {
			burst++
			continue
		}
		if time.Duration(burst)*step >= BadLink.OutageDuration {
			outages++
		}
		burst = 0
		delays = append(delays, arrival.Sub(now))
	}
	if outages < 45 || outages > 75 {
		t.Errorf("%d gaps in an hour, want about 59", outages)
	}
	inGaps := outages * int(BadLink.OutageDuration/step)
	if loss := 1 - float64(len(delays))/float64(frames-inGaps); loss < 0.018 || loss > 0.022 {
		t.Errorf("the loss outside of gaps is %.4f, want 0.02", loss)
	}
	must.Equal(t, Percentile(delays, 0).Round(time.Millisecond), 45*time.Millisecond)
	must.Equal(t, Percentile(delays, 100).Round(time.Millisecond), 105*time.Millisecond)
}

func TestCutsWorkAcrossSites(t *testing.T) {
	l := Open(t)
	a := l.AddHost(t, "a", 1)
	b := l.AddHost(t, "b", 2)
	c := l.AddHost(t, "c", 3)
	outside := l.AddHost(t, "outside", 4)
	wan := l.AddWAN(t, Link{})
	wan.Place(t, "north", a)
	wan.Place(t, "south", b, c)
	startGreeter(t, b)
	requireReach := func(want map[*Host]bool) {
		t.Helper()
		for from, reaches := range want {
			if reaches {
				waitForGreeting(t, from, b)
			} else if receivesGreeting(t.Context(), from, b, silenceTimeout) {
				t.Errorf("%s reaches b", from.Name())
			}
		}
	}
	requireReach(map[*Host]bool{a: true, c: true, outside: true})
	l.Cut(t, a, b)
	requireReach(map[*Host]bool{a: false, c: true, outside: true})
	l.Isolate(t, b)
	requireReach(map[*Host]bool{a: false, c: false, outside: false})
	l.Heal(t, b)
	wan.Cut(t, "south")
	requireReach(map[*Host]bool{a: false, c: true, outside: false})
	wan.Heal(t, "south")
	requireReach(map[*Host]bool{a: true, c: true, outside: true})
}

func TestFailedSiteDropsTrafficAndReboots(t *testing.T) {
	l := Open(t)
	a, b := l.AddHost(t, "a", 1), l.AddHost(t, "b", 2)
	wan := l.AddWAN(t, Link{})
	wan.Place(t, "south", b)
	b.OnBoot(t, 0, func() error { startGreeter(t, b); return nil })
	conn := openEcho(t, a, b)
	wan.FailSite(t, "south")
	requireSilence(t, conn)
	must.Equal(t, len(must.Get(b.PIDs())(t)), 0, "processes at the lost site")
	wan.RestoreSite(t, "south")
	waitForGreeting(t, a, b)
}

func TestWatchdogResetsHostUnlessDisarmed(t *testing.T) {
	l := Open(t)
	a, b := l.AddHost(t, "a", 1), l.AddHost(t, "b", 2)
	watchdog := b.AddWatchdog(t)
	write := func(text string) { must.NoError(t, os.WriteFile(watchdog.Device, []byte(text), 0)) }
	conn := openEcho(t, a, b)

	write("Ctimeout=1\n1V")
	Sleep(t, 1500*time.Millisecond)
	must.NoError(t, echoByte(conn, successTimeout))

	write("Ctimeout=2\n")
	Sleep(t, 500*time.Millisecond)
	fed := time.Now()
	write("1")
	WaitFor(t, successTimeout, "the reset", func() bool { return len(watchdog.Resets()) == 1 })
	if early := fed.Add(2 * time.Second).Sub(watchdog.Resets()[0]); early > 0 {
		t.Errorf("the watchdog fired %s before its timeout", early)
	}
	requireSilence(t, conn)
	must.Equal(t, len(must.Get(b.PIDs())(t)), 0, "processes after the reset")

	b.OnBoot(t, 0, func() error { startGreeter(t, b); return nil })
	write("Ctimeout=1\n")
	waitForGreeting(t, a, b)
}

func TestHostFollowsItsBMC(t *testing.T) {
	l := Open(t)
	a, b := l.AddHost(t, "a", 1), l.AddHost(t, "b", 2)
	bmc := l.AddBMC(t, 1, b)
	var boots atomic.Int32
	b.OnBoot(t, 0, func() error { boots.Add(1); startGreeter(t, b); return nil })
	bmc.ControlPower(t)
	conn := openEcho(t, a, b)
	bmc.CutPower(t)
	must.Equal(t, bmc.Power(t), "Off")
	requireSilence(t, conn)
	bmc.RestorePower(t)
	waitForGreeting(t, a, b)

	request := func(resetType string) {
		a.Run(t, "curl", "-fsSk", "-u", BMCUser+":"+BMCPassword, "--json", `{"ResetType": "`+resetType+`"}`,
			bmc.URL+"/redfish/v1/Systems/1/Actions/ComputerSystem.Reset")
	}
	request("ForceOff")
	WaitFor(t, successTimeout, "the power-off", b.IsDown)
	request("On")
	waitForGreeting(t, a, b)
	must.Equal(t, boots.Load(), 2)
}
