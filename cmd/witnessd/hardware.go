package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"quorate/hw"
	"quorate/witness"
	"quorate/witness/doctor"
	"quorate/witness/drift"
)

// HardwareConfig says what the witness does with its machine. Looking at it needs
// no setting.
type HardwareConfig struct {
	// Watchdog arms the machine's watchdog with this timeout. Default: it is left to
	// others, such as systemd or the appliance's first process.
	Watchdog time.Duration `yaml:"watchdog"`
	LED      string        `yaml:"led"` // that shows the state of the witness: a name below /sys/class/leds, or auto
	// IgnoreGeneration is for a virtual machine without a generation ID, or whose ID changes without a restore.
	IgnoreGeneration bool `yaml:"ignore_generation"`

	root hw.Root // default /; tests have boards of their own
}

// shortestWatchdog leaves time to ask three times whether the witness is well.
const shortestWatchdog = 6 * time.Second

func (c *HardwareConfig) validate() error {
	if c.Watchdog != 0 && c.Watchdog < shortestWatchdog {
		return fmt.Errorf("hardware.watchdog: %s is too short for a busy disk: take %s or more", c.Watchdog, shortestWatchdog)
	}
	return nil
}

const (
	startTime = 5 * time.Minute // for a long log to be read
	stopTime  = time.Minute
	lookEvery = time.Minute
	lookFresh = 5 * time.Second // an answer that is newer need not be renewed
)

// machine is the hardware under this witness.
type machine struct {
	log     *slog.Logger
	monitor *hw.Monitor
	dog     *hw.Dog // nil: somebody else's work
	lamp    *hw.LED // nil: none is used
	tells   bool    // another process has the lamp, and is told
	told    hw.State

	healthy atomic.Pointer[func(context.Context) error]
	spared  atomic.Int64 // until when nothing is asked: Unix nanoseconds
	missed  atomic.Int32 // questions in a row without a good answer

	mu   sync.Mutex
	last hw.Report
	seen time.Time

	stop context.CancelFunc
	done sync.WaitGroup
	end  func() error // of the note that the witness runs
}

// openMachine arms the watchdog, before anything that may hang, and feeds it until
// close. What is not there is no error.
func openMachine(cfg *Config, log *slog.Logger) *machine {
	c := cfg.Hardware
	root := cmp.Or(c.root, "/")
	m := &machine{log: log, monitor: hw.NewMonitor(root, cfg.Data), end: func() error { return nil }}
	m.monitor.Wanted = c.Watchdog > 0
	m.spare(startTime)
	if c.Watchdog > 0 {
		var err error
		if m.dog, err = root.Arm(c.Watchdog); errors.Is(err, hw.ErrFed) {
			log.Warn("hardware.watchdog is set, but the watchdog belongs to somebody else already: leave it out", "err", err)
		} else if err != nil {
			log.Error("this witness feeds no watchdog: if it hangs, the machine stays as it is", "err", err)
		} else {
			log.Info("watchdog armed", "device", m.dog.Identity, "timeout", m.dog.Timeout, "wanted", c.Watchdog)
		}
	}
	m.tells = onAppliance()
	if c.LED != "" && !m.tells {
		var err error
		if m.lamp, err = root.LED(c.LED); err != nil {
			log.Warn("no lamp shows the state of this witness", "err", err)
		}
	}
	m.show(hw.Starting)
	ctx, stop := context.WithCancel(context.Background())
	m.stop = stop
	if m.dog != nil || m.lamp != nil || m.tells {
		m.done.Go(func() { m.guard(ctx) })
	}
	return m
}

// spare lets the watchdog be fed for a while without a question.
func (m *machine) spare(d time.Duration) { m.spared.Store(time.Now().Add(d).UnixNano()) }

// begin notes that the witness runs, and tells how it ended the last time.
func (m *machine) begin(cfg *Config) {
	last, end, err := cmp.Or(cfg.Hardware.root, "/").Running(cfg.Data)
	if err != nil {
		m.log.Warn("it will not be known how this run ended", "err", err)
	}
	m.monitor.LastEnd, m.end = last, end
	switch last {
	case hw.EndWatchdog:
		m.log.Error("the watchdog has restarted this machine")
	case hw.EndAbrupt:
		m.log.Warn("this machine stopped without notice: its power failed, it crashed, or its watchdog restarted it")
	case hw.EndKilled:
		m.log.Warn("this witness was killed, or crashed, the last time")
	}
}

// guard feeds the watchdog, but only while the witness is healthy.
func (m *machine) guard(ctx context.Context) {
	every := shortestWatchdog / 3
	if m.dog != nil && m.dog.Timeout > 0 {
		every = time.Duration(m.dog.Timeout) * time.Second / 3
	}
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if err := m.well(ctx, every); err != nil {
			if m.missed.Add(1) == 1 {
				m.log.Error("not healthy: the watchdog, if there is one, restarts this machine if it stays so", "err", err)
			}
			continue
		}
		m.missed.Store(0)
		if m.dog == nil {
			continue
		}
		if err := m.dog.Feed(); err != nil {
			m.log.Error("the watchdog cannot be fed", "err", err)
		}
	}
}

func (m *machine) well(ctx context.Context, within time.Duration) error {
	if time.Now().UnixNano() < m.spared.Load() {
		return nil
	}
	ask := m.healthy.Load()
	if ask == nil {
		return fmt.Errorf("the witness has not started within %s", startTime)
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	return (*ask)(ctx)
}

// Run looks at the machine and shows the state of the witness until ctx ends.
func (m *machine) Run(ctx context.Context, b *backend, healthy func(context.Context) error) error {
	m.healthy.Store(&healthy)
	m.spared.Store(0)
	defer m.spare(stopTime)
	look, lamp := time.NewTicker(lookEvery), time.NewTicker(time.Second)
	defer look.Stop()
	defer lamp.Stop()
	if m.lamp == nil && !m.tells {
		lamp.Stop()
	}
	m.Report()
	for {
		select {
		case <-look.C:
			m.Report()
		case <-lamp.C:
			m.show(m.state(b))
		case <-ctx.Done():
			return nil
		}
	}
}

// fails says whether this witness cannot do its part. One late answer is no sign of that:
// a busy machine gives it, and the watchdog has time for another question.
func (m *machine) fails() bool { return m.missed.Load() > 1 }

// state is what the lamp shows.
func (m *machine) state(b *backend) hw.State {
	leader, _ := b.Leader()
	if m.fails() {
		return hw.Failed
	}
	if leader == "" || b.Contact() > b.contactLimit {
		return hw.NoQuorum
	}
	for _, a := range b.State().PendingActions() {
		if a.Kind == witness.ActionFenceOff {
			return hw.Fencing
		}
	}
	if b.IsLeader() {
		return hw.Leading
	}
	return hw.Voting
}

func (m *machine) show(s hw.State) {
	if m.tells && s != m.told {
		m.told = s
		if _, err := daemon.SdNotify(false, hw.NotifyState+string(s)); err != nil {
			m.log.Warn("nobody shows the state of this witness", "err", err)
		}
	}
	if m.lamp == nil {
		return
	}
	if err := m.lamp.Show(s); err != nil {
		m.log.Warn("the lamp cannot be used", "led", m.lamp.Name, "err", err)
		m.lamp = nil
	}
}

// Report looks at the machine, unless somebody just did.
func (m *machine) Report() hw.Report {
	m.mu.Lock()
	defer m.mu.Unlock()
	if now := time.Now(); now.Sub(m.seen) > lookFresh {
		m.last, m.seen = m.monitor.Look(now), now
	}
	return m.last
}

// troubles is what the other witnesses are told.
func (m *machine) troubles() []drift.OwnTrouble {
	var out []drift.OwnTrouble
	for _, t := range m.Report().Troubles {
		out = append(out, drift.OwnTrouble(t))
	}
	return out
}

// close ends the care for the machine. After an orderly end the watchdog is
// disarmed; otherwise it goes on counting, and whoever starts the witness again in
// time feeds it.
func (m *machine) close(orderly bool) {
	m.stop()
	m.done.Wait()
	var err error
	if orderly {
		err = m.end()
	}
	if m.dog != nil && orderly {
		err = errors.Join(err, m.dog.Close())
	}
	if m.lamp != nil {
		err = errors.Join(err, m.lamp.Close())
	}
	if err != nil {
		m.log.Warn("the machine was not left as it was found", "err", err)
	}
}

// lines are held by this process, whichever witness in it uses them.
var lines = hw.Root("/").Lines()

// checkHardware looks at the machine as the witness does.
func checkHardware(_ context.Context, p *patient) []doctor.Problem {
	if p.cfg == nil {
		return nil
	}
	m := hw.NewMonitor("/", existing(p.cfg.Data))
	m.Wanted = p.cfg.Hardware.Watchdog > 0
	var out []doctor.Problem
	for _, t := range m.Look(time.Now()).Troubles {
		out = append(out, doctor.Problem{Grave: t.Grave, Text: t.Text, Steps: []witness.Remedy{{Text: t.Do, On: p.cfg.Node, Run: t.Run}}})
	}
	return append(out, p.cfg.Hardware.checkGeneration()...)
}
