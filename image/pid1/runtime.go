//go:build linux

package pid1

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"regexp"
	"sync"
	"time"

	"github.com/quorate/quorate/image/settings"
)

// witnessRuntime runs the network, the clock, the syslog forwarder and witnessd of a witness with
// its current settings. settingsManager calls its methods one at a time.
type witnessRuntime struct {
	ctx        context.Context
	fail       context.CancelCauseFunc // fail ends the runtime, which reboots the machine.
	supervisor *supervisor
	drivers    *driverLoader
	// kmsg is the kernel log. It stays open, so that a new syslog forwarder continues where the
	// last one stopped.
	kmsg *os.File

	current                              *machineSettings
	networkUp                            chan struct{} // networkUp is closed when the witness can start.
	markNetworkUp                        func()
	stopNetwork, stopSyslog, stopWitness func()
}

// startBackground runs f in a goroutine. The returned function cancels the context of f, and waits
// for f to return.
func startBackground(ctx context.Context, f func(context.Context)) func() {
	ctx, cancel := context.WithCancel(ctx)
	var done sync.WaitGroup
	done.Go(func() { f(ctx) })
	return func() { cancel(); done.Wait() }
}

// runWitness runs the witness with the settings s until the machine must shut down. It returns nil
// if ctx was canceled, and otherwise the failure that requires a reboot.
func (sup *supervisor) runWitness(ctx context.Context, s *machineSettings, drivers *driverLoader) error {
	r := &witnessRuntime{
		supervisor:  sup,
		drivers:     drivers,
		stopNetwork: func() {},
		stopSyslog:  func() {},
		stopWitness: func() {},
	}
	r.ctx, r.fail = context.WithCancelCause(ctx)
	r.kmsg, _ = os.Open("/dev/kmsg") // If this fails, logging does not work either.
	manager := &settingsManager{dir: dataDir, queueEvent: queueEvent, machine: r, saved: s.Settings}
	manager.saved.Join = "" // A token can be used only once.
	sup.settingsManager.Store(manager)
	manager.applySavedSettings()
	sup.logRebootCount()
	<-r.ctx.Done()
	manager.mu.Lock()
	defer manager.mu.Unlock()
	r.stopWitness()
	if ctx.Err() != nil {
		return nil
	}
	return context.Cause(r.ctx)
}

// applySettings puts next into effect, with the witness at the given address. It always restarts
// the task that maintains the network. It restarts witnessd only for a disruptive change, which is
// one of the address, interface, bond or VLAN. It restarts the syslog forwarder for a disruptive
// change or a new syslog server. The first call counts as disruptive.
func (r *witnessRuntime) applySettings(next *settings.Settings, address netip.Addr) {
	old := r.current
	s := &machineSettings{Settings: *next}
	r.current = s
	r.supervisor.unhealthyTimeout.Store(int64(s.UnhealthyTimeout / time.Second))
	r.stopNetwork()
	isDisruptive := old == nil || old.Differs(next, settings.DisruptiveNames...)
	if isDisruptive {
		r.restartWitness(old != nil, address)
	} else {
		s.preferredInterface = old.preferredInterface
	}
	logIfError("anycast DNS may fail on this witness, because its anycast addresses cannot be assigned",
		setAnycastAddresses(s.Anycast))
	markNetworkUp := r.markNetworkUp
	networkUp := r.networkUp
	r.stopNetwork = startBackground(r.ctx, func(ctx context.Context) {
		err := s.maintainNetwork(ctx, r.drivers, r.supervisor.led.hasNoQuorum, func(address netip.Addr) {
			logf("%s has the address %s", s.hostname(), address)
			// If the next boot uses the same address, it shortens the check for address conflicts.
			saveErr := writeIfChanged(lastAddressFile, []byte(address.String()))
			logIfError("the next boot will take longer, because the current IP address cannot be saved for "+
				"reuse", saveErr)
			s.startClockSync(ctx)
			markNetworkUp()
		})
		if ctx.Err() == nil {
			r.fail(err)
		}
	})
	if isDisruptive || old.Differs(next, "syslog") {
		r.stopSyslog()
		forward := runAfter(networkUp, func(ctx context.Context) { s.forwardSyslog(ctx, r.kmsg) })
		// The forwarder outlives r.ctx, so that it also forwards the messages of the shutdown.
		r.stopSyslog = startBackground(context.WithoutCancel(r.ctx), forward)
	}
}

// restartWitness stops witnessd gracefully, and starts it again in the background once the new
// network is up. In between, it clears the network if resetNetwork is set, and writes address to
// the witnessd configuration if the address has changed.
func (r *witnessRuntime) restartWitness(resetNetwork bool, address netip.Addr) {
	r.stopWitness()
	// Suspend the unhealthy timeout, because a reboot does not help a witness that waits for the
	// network.
	r.supervisor.lastHealthyAt.Store(0)
	if resetNetwork {
		logIfError("cannot reset the network configuration", clearNetwork())
	}
	if raw, _ := readWitnessFile(configDir, witnessConfigName); address.IsValid() && address != listenAddress(raw) {
		logf("changing the address of the witness from %s to %s", listenAddress(raw), address)
		updated := replaceAddress(raw, listenAddress(raw), address)
		if err := writeWitnessFile(configDir, witnessConfigName, updated); err != nil {
			logf("cannot write the new address to %s. Cause: %v", witnessConfigName, err)
		}
	}
	up := make(chan struct{})
	r.networkUp = up
	r.markNetworkUp = sync.OnceFunc(func() { close(up) })
	r.stopWitness = startBackground(r.ctx, runAfter(up, func(ctx context.Context) {
		if err := ignoreCancellation(ctx, r.supervisor.superviseWitnessd(ctx)); err != nil {
			r.fail(err)
		}
	}))
}

// runAfter returns a function that waits until ready is closed and then calls f. If its context is
// canceled first, it does not call f.
func runAfter(ready <-chan struct{}, f func(context.Context)) func(context.Context) {
	return func(ctx context.Context) {
		select {
		case <-ready:
			f(ctx)
		case <-ctx.Done():
		}
	}
}

var hostPortPattern = regexp.MustCompile(`(\[[0-9a-fA-F:.]+\]|[0-9.]+):[0-9]+`)

// replaceAddress returns config with every "address:port" whose address is from changed to the
// address to.
func replaceAddress(config []byte, from, to netip.Addr) []byte {
	return hostPortPattern.ReplaceAllFunc(config, func(text []byte) []byte {
		if at, err := netip.ParseAddrPort(string(text)); err == nil && at.Addr() == from {
			return []byte(netip.AddrPortFrom(to, at.Port()).String())
		}
		return text
	})
}

// currentNetwork returns the network settings that are in effect, which are empty while the network
// is not up, and the address on which the witness listens. They are shown as the discovered
// settings, and are the starting point of a settings change.
func (r *witnessRuntime) currentNetwork() (*settings.Settings, netip.Addr) {
	raw, _ := readWitnessFile(configDir, witnessConfigName) // Without a configuration, there is no address.
	active := &settings.Settings{}
	if r.current != nil {
		if link := r.current.uplink.Load(); link != nil {
			*active = link.Settings
			active.Interface = link.link.Attrs().Name
		}
	}
	return active, listenAddress(raw)
}

// checkAddressesFree probes the network for the addresses in next that this machine does not have
// yet, and returns an error if one is in use. A settings change that would cause an address
// conflict is thus refused before it takes effect.
func (r *witnessRuntime) checkAddressesFree(ctx context.Context, next *settings.Settings) error {
	active := r.current.uplink.Load()
	if active == nil || r.current.Differs(next, "interface", "bond", "vlan") {
		return nil // The addresses are checked when the new network comes up.
	}
	for _, p := range next.Address {
		if !active.HasAddress(p.Addr()) {
			if err := r.current.checkAddressFree(ctx, active.link, p, nil); err != nil {
				return fmt.Errorf("address: %w. Choose another address", err)
			}
		}
	}
	return nil
}

// verifySettings tests the gateways, time servers, DNS servers and syslog server of the current
// settings, each only if it differs from before. It returns an error for each setting that does not
// work, or if the network is not up. A settings change cannot be confirmed until these tests pass.
func (r *witnessRuntime) verifySettings(ctx context.Context, before *settings.Settings) error {
	s := r.current
	active := r.current.uplink.Load()
	if active == nil {
		return errors.New("the network did not come up with the new settings, so they were not saved")
	}
	var errs settings.ValidationErrors
	check := func(setting string, try func() error) {
		if !before.Differs(&s.Settings, setting) {
			return
		}
		if err := try(); err != nil {
			errs = append(errs, settings.ValidationError{Setting: setting, Text: err.Error()})
		}
	}
	for _, g := range s.Gateway {
		check("gateway", func() error { return checkReachable(ctx, active.link, active.Address[0].Addr(), g) })
	}
	if len(s.NTP) > 0 {
		check("ntp", func() error { _, err := measureClockOffset(s.NTP); return err })
	}
	if len(s.DNS) > 0 {
		check("dns", func() error { return checkDNSServers(s.DNS) })
	}
	// Syslog over UDP cannot be tested, because the server never responds.
	if c, err := settings.ParseSyslogServer(s.Syslog); err == nil && c.Protocol != "udp" {
		check("syslog", func() error {
			conn, err := net.DialTimeout("tcp", c.Address, queryTimeout)
			if err != nil {
				return err
			}
			return conn.Close()
		})
	}
	return errs.Err()
}

// checkDNSServers returns nil if one of the DNS servers responds to a query. Any response counts,
// even an error, because many servers cannot resolve the root zone.
func checkDNSServers(servers []netip.Addr) error {
	// The query asks for the NS records of the root (RFC 1035, section 4.1).
	question := []byte{'q', 'u', 1, 0, 0, 1, 12: 0, 0, 2, 0, 1}
	// The resolver uses only three servers (resolv.conf(5)).
	for _, server := range servers[:min(len(servers), 3)] {
		c, err := net.Dial("udp", netip.AddrPortFrom(server, 53).String())
		if err != nil {
			continue
		}
		response := make([]byte, 512)
		_ = c.SetDeadline(time.Now().Add(queryTimeout))
		_, _ = c.Write(question) // If the write fails, there is no response.
		_, _ = c.Read(response)
		_ = c.Close()
		if bytes.HasPrefix(response, question[:2]) { // The response repeats the ID of the query.
			return nil
		}
	}
	return errors.New("no DNS server responds")
}
