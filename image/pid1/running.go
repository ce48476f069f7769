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

// running is a machine that is a witness: its network, its clock and witnessd, with the
// settings of the moment. Its methods are called one at a time, by changes.
type running struct {
	ctx     context.Context
	fail    context.CancelCauseFunc // the machine starts again
	guard   *guard
	drivers *drivers
	console *os.File // the kernel's log: who reads it next goes on where the last one ended

	set                               *machineSettings
	up                                chan struct{} // closed when the witness can start
	isUp                              func()
	endNetwork, endSyslog, endWitness func()
}

// background runs f until what it returns is called, which waits for its end.
func background(ctx context.Context, f func(context.Context)) func() {
	ctx, cancel := context.WithCancel(ctx)
	var done sync.WaitGroup
	done.Go(func() { f(ctx) })
	return func() { cancel(); done.Wait() }
}

// live runs the witness until the machine is to start again.
func (g *guard) live(ctx context.Context, s *machineSettings, d *drivers) error {
	r := &running{guard: g, drivers: d, endNetwork: func() {}, endSyslog: func() {}, endWitness: func() {}}
	r.ctx, r.fail = context.WithCancelCause(ctx)
	r.console, _ = os.Open("/dev/kmsg") // without it nothing can be said, either
	c := &changes{dir: dataDir, tell: tell, machine: r, kept: s.Settings}
	c.kept.Join = "" // it was good for once
	g.changes.Store(c)
	c.start()
	g.sayRestarts()
	<-r.ctx.Done()
	c.mu.Lock()
	defer c.mu.Unlock()
	r.endWitness()
	if ctx.Err() != nil {
		return nil
	}
	return context.Cause(r.ctx)
}

func (r *running) use(next *settings.Settings, address netip.Addr) {
	old, s := r.set, &machineSettings{Settings: *next}
	r.set = s
	r.guard.patience.Store(int64(s.UnhealthyTimeout / time.Second))
	r.endNetwork()
	rewired := old == nil || old.Differs(next, settings.DisruptiveNames...)
	if rewired {
		r.rewire(old != nil, address)
	} else {
		s.port = old.port
	}
	isUp, up := r.isUp, r.up
	r.endNetwork = background(r.ctx, func(ctx context.Context) {
		err := s.attend(ctx, r.drivers, r.guard.lamp.cutOff, func(address netip.Addr) {
			say("%s has the address %s", s.hostname(), address)
			sayFault("the next boot will take longer, because the current IP address cannot be saved", write(heldFile, []byte(address.String())))
			s.keepTime(ctx)
			isUp()
		})
		if ctx.Err() == nil {
			r.fail(err)
		}
	})
	if rewired || old.Differs(next, "syslog") {
		r.endSyslog()
		r.endSyslog = background(context.WithoutCancel(r.ctx), when(up, func(ctx context.Context) { s.forward(ctx, r.console) }))
	}
}

// rewire ends the witness, in order, and starts it when the new network is there.
func (r *running) rewire(clear bool, address netip.Addr) {
	r.endWitness()
	r.guard.well.Store(0) // a new start does not help one that waits for a network
	if clear {
		sayFault("cannot reset the network configuration", clearNetwork())
	}
	if raw, _ := readOwn(configDir, nodeName); address.IsValid() && address != listenOf(raw) {
		say("changing the address of the witness from %s to %s", listenOf(raw), address)
		if err := export(configDir, nodeName, readdress(raw, listenOf(raw), address)); err != nil {
			say("cannot write the new address to %s: %v", nodeName, err)
		}
	}
	up := make(chan struct{})
	r.up, r.isUp = up, sync.OnceFunc(func() { close(up) })
	r.endWitness = background(r.ctx, when(up, func(ctx context.Context) {
		if err := ended(ctx, r.guard.supervise(ctx)); err != nil {
			r.fail(err)
		}
	}))
}

// when lets f wait for a channel to be closed.
func when(ready <-chan struct{}, f func(context.Context)) func(context.Context) {
	return func(ctx context.Context) {
		select {
		case <-ready:
			f(ctx)
		case <-ctx.Done():
		}
	}
}

var hostPort = regexp.MustCompile(`(\[[0-9a-fA-F:.]+\]|[0-9.]+):[0-9]+`)

// readdress replaces an address wherever a configuration has it with a port.
func readdress(config []byte, from, to netip.Addr) []byte {
	return hostPort.ReplaceAllFunc(config, func(text []byte) []byte {
		if at, err := netip.ParseAddrPort(string(text)); err == nil && at.Addr() == from {
			return []byte(netip.AddrPortFrom(to, at.Port()).String())
		}
		return text
	})
}

func (r *running) now() (*settings.Settings, netip.Addr) {
	raw, _ := readOwn(configDir, nodeName) // then it has no address
	given := &settings.Settings{}
	if r.set != nil {
		if now := r.set.uplink.Load(); now != nil {
			*given = now.Settings
			given.Interface = now.link.Attrs().Name
		}
	}
	return given, listenOf(raw)
}

func (r *running) free(ctx context.Context, next *settings.Settings) error {
	now := r.set.uplink.Load()
	if now == nil || r.set.Differs(next, "interface", "bond", "vlan") {
		return nil // the other network is asked when it is there
	}
	for _, p := range next.Address {
		if !now.HasAddress(p.Addr()) {
			if err := r.set.acquire(ctx, now.link, p, nil); err != nil {
				return fmt.Errorf("address: %w. Choose another address", err)
			}
		}
	}
	return nil
}

func (r *running) works(ctx context.Context, before *settings.Settings) error {
	s, now := r.set, r.set.uplink.Load()
	if now == nil {
		return errors.New("the network did not come up")
	}
	var faults settings.ValidationErrors
	check := func(setting string, try func() error) {
		if !before.Differs(&s.Settings, setting) {
			return
		}
		if err := try(); err != nil {
			faults = append(faults, settings.ValidationError{Setting: setting, Text: err.Error()})
		}
	}
	for _, g := range s.Gateway {
		check("gateway", func() error { return answers(ctx, now.link, now.Address[0].Addr(), g) })
	}
	if len(s.NTP) > 0 {
		check("ntp", func() error { _, err := measure(s.NTP); return err })
	}
	if len(s.DNS) > 0 {
		check("dns", func() error { return resolves(s.DNS) })
	}
	if c, err := settings.ParseSyslogServer(s.Syslog); err == nil && c.Protocol != "udp" { // which never answers
		check("syslog", func() error {
			conn, err := net.DialTimeout("tcp", c.Address, askTime)
			if err != nil {
				return err
			}
			return conn.Close()
		})
	}
	return faults.Err()
}

// resolves returns nil if one of the name servers answers, whatever it is: many know no root.
func resolves(servers []netip.Addr) error {
	question := []byte{'q', 'u', 1, 0, 0, 1, 12: 0, 0, 2, 0, 1} // . NS, RFC 1035, 4.1
	for _, server := range servers[:min(len(servers), 3)] {     // as resolv.conf(5)
		c, err := net.Dial("udp", netip.AddrPortFrom(server, 53).String())
		if err != nil {
			continue
		}
		answer := make([]byte, 512)
		_ = c.SetDeadline(time.Now().Add(askTime))
		_, _ = c.Write(question) // or there is no answer
		_, _ = c.Read(answer)
		if _ = c.Close(); bytes.HasPrefix(answer, question[:2]) {
			return nil
		}
	}
	return errors.New("no DNS server responds")
}
