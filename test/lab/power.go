package lab

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

// power is the state of a host that can crash and boot again.
type power struct {
	mu       sync.Mutex
	isDown   bool // The host has crashed, is off, or has not finished booting.
	isOff    bool
	bootTime time.Duration
	start    func() error // start is nil unless OnBoot was called.
	report   func(...any) // report fails the test that called OnBoot.
	booting  *time.Timer  // booting is nil unless a boot is in progress.
	watchdog *Watchdog
}

// OnBoot registers how the host starts its services after a power-on or a reset. The host stays
// silent for bootTime, and then start is called on another goroutine. It must not call Panic,
// PowerOff or PowerOn of this host, which wait for it.
func (h *Host) OnBoot(t testing.TB, bootTime time.Duration, start func() error) {
	p := &h.power
	p.mu.Lock()
	defer p.mu.Unlock()
	p.bootTime = bootTime
	p.start = start
	p.report = t.Error
	t.Cleanup(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.start = nil
		p.cancelBoot()
	})
}

// Panic simulates a kernel panic. The host stops responding before its processes are killed, so no
// peer sees a connection close. Its BMC still reports On, and an armed watchdog resets it later.
func (h *Host) Panic(t testing.TB) {
	t.Helper()
	h.lab.log.Info("panic", "host", h.name)
	h.power.mu.Lock()
	defer h.power.mu.Unlock()
	must.NoError(t, h.silenceAndKill())
}

// PowerOff simulates a silent power loss. Unlike Panic, it also stops the watchdog. It does not
// change what a BMC reports; use [BMC.CutPower] for that.
func (h *Host) PowerOff(t testing.TB) {
	t.Helper()
	must.NoError(t, h.powerOff())
}

func (h *Host) powerOff() error {
	h.lab.log.Info("power off", "host", h.name)
	p := &h.power
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isOff = true
	err := h.silenceAndKill()
	if p.watchdog != nil {
		p.watchdog.disarm()
	}
	return err
}

// PowerOn boots a host after Panic or PowerOff, and does nothing if the host runs or is booting.
// Without OnBoot, the host is only connected to the network again.
func (h *Host) PowerOn(t testing.TB) {
	t.Helper()
	must.NoError(t, h.powerOn())
}

func (h *Host) powerOn() error {
	p := &h.power
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isOff = false
	if !p.isDown || p.booting != nil {
		return nil
	}
	h.lab.log.Info("power on", "host", h.name)
	return h.beginBoot()
}

// IsDown reports whether the host has crashed, is off, or is still booting.
func (h *Host) IsDown() bool {
	h.power.mu.Lock()
	defer h.power.mu.Unlock()
	return h.power.isDown
}

// resetByWatchdog kills the host's processes and boots it again, unless it is powered off. A host
// without OnBoot stays down until PowerOn.
func (h *Host) resetByWatchdog() error {
	p := &h.power
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isOff {
		return nil
	}
	h.lab.log.Info("watchdog reset", "host", h.name)
	if err := h.silenceAndKill(); err != nil || p.start == nil {
		return err
	}
	return h.beginBoot()
}

// silenceAndKill drops the host's traffic and then kills its processes, so that no peer sees a
// connection close. The caller holds the power lock.
func (h *Host) silenceAndKill() error {
	h.power.isDown = true
	h.power.cancelBoot()
	ctx, cancel := context.WithTimeout(context.Background(), DefaultTimeout)
	defer cancel()
	return errors.Join(h.setSilent(true), KillNamespace(ctx, h.namespace))
}

// beginBoot disarms the watchdog, and schedules the host to reconnect and start its services after
// its boot time. A host without OnBoot is reconnected at once. The caller holds the power lock.
func (h *Host) beginBoot() error {
	p := &h.power
	if p.watchdog != nil {
		p.watchdog.disarm()
	}
	if p.start == nil {
		p.isDown = false
		return h.setSilent(false)
	}
	var timer *time.Timer
	timer = time.AfterFunc(p.bootTime, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.booting != timer {
			return
		}
		h.lab.log.Info("booted", "host", h.name)
		p.booting = nil
		p.isDown = false
		if err := errors.Join(h.setSilent(false), p.start()); err != nil {
			p.report("boot", h.name+":", err)
		}
	})
	p.booting = timer
	return nil
}

func (p *power) cancelBoot() {
	if p.booting != nil {
		p.booting.Stop()
		p.booting = nil
	}
}

// setSilent starts or stops dropping all traffic of the host. This state is independent of Isolate
// and Heal, so that a boot does not repair a network cut.
func (h *Host) setSilent(silent bool) error {
	l := h.lab
	l.mu.Lock()
	defer l.mu.Unlock()
	if silent {
		l.silent[h.name] = true
	} else {
		delete(l.silent, h.name)
	}
	return l.applyCuts(context.Background())
}

// ControlPower makes the BMC's host follow its power state until the test ends. After a power-off
// the host is silent, and after a power-on it boots (see [Host.OnBoot]).
func (b *BMC) ControlPower(t testing.TB) {
	seen := len(b.Events())
	must.Run(t, func(ctx context.Context) error {
		ticker := time.NewTicker(4 * pollInterval)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-ticker.C:
			}
			for _, e := range b.Events()[seen:] {
				seen++
				if err := b.followEvent(e); err != nil {
					return err
				}
			}
		}
	})
}

// followEvent powers the managed host off or on, to match an event that the BMC has reported.
func (b *BMC) followEvent(e PowerEvent) error {
	switch e.Event {
	case "off":
		return b.managed.powerOff()
	case "on":
		return b.managed.powerOn()
	}
	return nil
}

// CutPower simulates a silent power loss of the managed host, after which the BMC reports Off.
func (b *BMC) CutPower(t testing.TB) {
	t.Helper()
	b.managed.PowerOff(t)
	b.SetPower(t, "Off")
}

// RestorePower undoes CutPower, as if the host were set to boot when the power returns.
func (b *BMC) RestorePower(t testing.TB) {
	t.Helper()
	b.SetPower(t, "On")
	b.managed.PowerOn(t)
}
