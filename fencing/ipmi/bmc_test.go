package ipmi_test

import (
	"cmp"
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bougou/go-ipmi/pkg/bmc"
	"github.com/bougou/go-ipmi/pkg/hal/mock"
	"github.com/bougou/go-ipmi/pkg/handlers"
	"github.com/bougou/go-ipmi/pkg/server"
	"github.com/bougou/go-ipmi/pkg/transport/udp"
	"github.com/bougou/go-ipmi/pkg/types"

	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/fencing/ipmi"
	"github.com/quorate/quorate/test/must"
)

const password = fencetest.PasswordPrefix + "-of-BMC"

var guid = [16]byte{0x33, 0x22, 0x11, 0, 0x55, 0x44, 0x77, 0x66, 0x88, 0x99, 0xaa, 0xbb, 0xcc, 0xdd, 0xee, 0xff}

// fakeBMC simulates a machine's BMC with go-ipmi's server, behind a relay that can tamper with
// datagrams.
type fakeBMC struct {
	address string

	mu              sync.Mutex
	on              bool
	ignoresCommands bool // ignoresCommands makes the BMC accept power commands without any effect.
	delay           time.Duration
	controls        []byte // controls records the Chassis Control commands that arrived.
	statusOverride  func() ([]byte, types.CompletionCode)
	controlCode     types.CompletionCode

	// tamper returns the datagrams to deliver in place of p. If it is nil, p is delivered
	// unchanged.
	tamper func(toConsole bool, p []byte) [][]byte
}

type bmcOptions struct {
	privilege bmc.PrivilegeLevel
	suites    []types.CipherSuiteID
	sessions  int
}

// startBMC starts a fake BMC for a running machine, and stops it when the test ends.
func startBMC(t *testing.T, opts bmcOptions) *fakeBMC {
	t.Helper()
	m := &fakeBMC{on: true}
	var extraOptions []bmc.Option
	if opts.suites != nil {
		extraOptions = append(extraOptions, bmc.WithCipherSuites(opts.suites))
	}
	b := bmc.New(bmc.DeviceInfo{DeviceID: 1, IPMIVersion: 0x20}, guid, mock.New(), extraOptions...)
	if opts.sessions > 0 {
		b.Sessions = bmc.NewSessionStoreWithOptions(b.Clock(), bmc.WithMaxSessions(opts.sessions))
	}
	user := must.Get(b.Users.Add(2, "fence"))(t)
	user.SetPassword([]byte(password))
	user.Enabled = true
	user.ChannelAccess[1] = bmc.UserChannelAccess{
		MaxPrivilege: cmp.Or(opts.privilege, bmc.PrivilegeLevelOperator),
		Enabled:      true,
	}

	registry := handlers.NewRegistry()
	handlers.RegisterAllHandlers(registry)
	registry.RegisterFunc(types.CommandGetChassisStatus,
		func(context.Context, *handlers.HandlerContext, []byte) ([]byte, types.CompletionCode, error) {
			data, code := m.handleStatus()
			return data, code, nil
		})
	registry.RegisterFunc(types.CommandChassisControl,
		func(_ context.Context, _ *handlers.HandlerContext, req []byte) ([]byte, types.CompletionCode, error) {
			return nil, m.handleControl(req), nil
		})
	inner := must.Get(net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)}))(t)
	ctx, cancel := context.WithCancel(context.Background())
	srv := server.NewServer(b, udp.Wrap(inner), server.WithHandlerRegistry(registry))
	var wg sync.WaitGroup
	wg.Go(func() { _ = srv.Serve(ctx) })
	stop := m.startRelay(t, &wg, inner.LocalAddr().(*net.UDPAddr))
	t.Cleanup(func() {
		cancel()
		_ = srv.Close()
		stop()
		wg.Wait()
	})
	return m
}

func (m *fakeBMC) handleStatus() ([]byte, types.CompletionCode) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.statusOverride != nil {
		return m.statusOverride()
	}
	return m.actualStatus()
}

// actualStatus returns the chassis status that a healthy BMC would report. The caller must hold
// m.mu.
func (m *fakeBMC) actualStatus() ([]byte, types.CompletionCode) {
	var power byte
	if m.on {
		power = 1
	}
	return []byte{power, 0, 0}, types.CodeOK
}

// handleControl records a Chassis Control command and, unless a fault is configured, switches the
// power after m.delay.
func (m *fakeBMC) handleControl(req []byte) types.CompletionCode {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.controls = append(m.controls, req[0]&0xf)
	if m.controlCode != types.CodeOK {
		return m.controlCode
	}
	if !m.ignoresCommands {
		on := req[0]&0xf == 1
		time.AfterFunc(m.delay, func() { m.update(func() { m.on = on }) })
	}
	return types.CodeOK
}

// update runs change with m.mu held.
func (m *fakeBMC) update(change func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change()
}

func (m *fakeBMC) isRunning() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.on
}

// startRelay forwards datagrams between the most recent client (the console) and the BMC, and
// passes each one through m.tamper.
func (m *fakeBMC) startRelay(t *testing.T, wg *sync.WaitGroup, to *net.UDPAddr) (stop func()) {
	t.Helper()
	outer := must.Get(net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)}))(t)
	m.address = outer.LocalAddr().String()
	back := must.Get(net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)}))(t)
	var console atomic.Pointer[net.UDPAddr]
	pump := func(from *net.UDPConn, toConsole bool) {
		buf := make([]byte, 4096)
		for {
			n, addr, err := from.ReadFromUDP(buf)
			if err != nil {
				return
			}
			m.mu.Lock()
			tamper := m.tamper
			m.mu.Unlock()
			packets := [][]byte{append([]byte(nil), buf[:n]...)}
			if tamper != nil {
				packets = tamper(toConsole, packets[0])
			}
			if !toConsole {
				console.Store(addr)
			}
			for _, p := range packets {
				if toConsole {
					_, _ = outer.WriteToUDP(p, console.Load())
				} else {
					_, _ = back.WriteToUDP(p, to)
				}
			}
		}
	}
	wg.Go(func() { pump(outer, false) })
	wg.Go(func() { pump(back, true) })
	return func() {
		_ = outer.Close()
		_ = back.Close()
	}
}

func newConfig(m *fakeBMC) ipmi.Config {
	return ipmi.Config{Name: "bmc", Address: m.address, Username: "fence", Password: password}
}

func openDevice(t testing.TB, c ipmi.Config) *ipmi.Device { return fencetest.Open(t, ipmi.New, c) }
