// Package supervise has a witness restarted when it hangs: it feeds the watchdog of the machine and that of
// systemd, but only while the witness is healthy, and shows its state on a lamp.
//
// It knows nothing of what a witness does: health and state are functions that it is given. Start at [Open].
package supervise

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/internal/panics"
)

// Config says what the witness does with its machine. Looking at it needs
// no setting.
type Config struct {
	// WatchdogTimeout arms the machine's watchdog with this timeout. Default: it is left to
	// others, such as systemd or the appliance's first process.
	WatchdogTimeout time.Duration `yaml:"watchdog_timeout" zero:"ok"`
	LED             string        `yaml:"led"` // that shows the state of the witness: a name below /sys/class/leds, or auto
	// IgnoreVMGenerationID is for a virtual machine without a generation ID, or whose ID changes without a restore.
	IgnoreVMGenerationID bool `yaml:"ignore_vm_generation_id"`

	Root hw.Root `yaml:"-"` // default /; tests have boards of their own
}

// shortestWatchdog leaves time to ask three times whether the witness is well.
const shortestWatchdog = 6 * time.Second

// Validate returns the fault of the settings, or nil.
func (c *Config) Validate() error {
	if c.WatchdogTimeout != 0 && c.WatchdogTimeout < shortestWatchdog {
		return fmt.Errorf("hardware.watchdog_timeout: %s is too short. A slow disk write could make the watchdog reboot the machine. Use %s or more", c.WatchdogTimeout, shortestWatchdog)
	}
	return nil
}

const (
	startTime = 5 * time.Minute // for a long log to be read
	stopTime  = time.Minute
	lookEvery = time.Minute
	lookFresh = 5 * time.Second // an answer that is newer need not be renewed
)

// Supervisor is the hardware under this witness.
type Supervisor struct {
	log     *slog.Logger
	root    hw.Root
	data    string // directory of the witness
	monitor *hw.Monitor
	dog     *hw.ArmedWatchdog // nil: somebody else's work
	lamp    *hw.LED           // nil: none is used
	tells   bool              // another process has the lamp, and is told
	told    hw.LEDState

	healthy atomic.Pointer[func(context.Context) error]
	spared  atomic.Int64 // until when nothing is asked: Unix nanoseconds
	missed  atomic.Int32 // questions in a row without a good answer

	mu   sync.Mutex
	last hw.Report
	seen time.Time

	stop context.CancelFunc
	done panics.Jobs
	end  func() error // of the note that the witness runs
}

// Open arms the watchdog, before anything that may hang, and feeds it until
// Close. What is not there is no error.
func Open(c Config, data string, log *slog.Logger) *Supervisor {
	root := cmp.Or(c.Root, "/")
	m := &Supervisor{log: log, root: root, data: data, monitor: hw.NewMonitor(root, data), end: func() error { return nil }}
	m.monitor.WatchdogRequired = c.WatchdogTimeout > 0
	m.spare(startTime)
	if c.WatchdogTimeout > 0 {
		var err error
		if m.dog, err = root.ArmWatchdog(c.WatchdogTimeout); errors.Is(err, hw.ErrWatchdogInUse) {
			log.Warn("this witness cannot use the watchdog because another program has armed it. To leave the watchdog to that program, remove `hardware.watchdog_timeout` from witnessd.yaml", "err", err)
		} else if err != nil {
			log.Error("cannot arm the watchdog, so the machine will not restart if this witness hangs", "err", err)
		} else {
			log.Info("watchdog armed", "device", m.dog.Identity, "timeout", m.dog.Timeout, "wanted", c.WatchdogTimeout)
		}
	}
	m.tells = OnAppliance()
	if c.LED != "" && !m.tells {
		var err error
		if m.lamp, err = root.LED(c.LED); err != nil {
			log.Warn("cannot open the status LED", "err", err)
		}
	}
	m.show(hw.LEDStarting)
	ctx, stop := context.WithCancel(context.Background())
	m.stop = stop
	if m.dog != nil || m.lamp != nil || m.tells {
		m.done.Loop(ctx, func() { m.guard(ctx) })
	}
	return m
}

// spare lets the watchdog be fed for a while without a question.
func (m *Supervisor) spare(d time.Duration) { m.spared.Store(time.Now().Add(d).UnixNano()) }

// RecordStart notes that the witness runs, and tells how it ended the last time.
func (m *Supervisor) RecordStart() {
	last, end, err := m.root.MarkRunning(m.data)
	if err != nil {
		m.log.Warn("cannot record that the witness is running, so the next start cannot detect a crash", "err", err)
	}
	m.monitor.LastShutdown, m.end = last, end
	switch last {
	case hw.ShutdownWatchdog:
		m.log.Error("the watchdog rebooted this machine")
	case hw.ShutdownAbrupt:
		m.log.Warn("this machine was not shut down cleanly. It lost power, crashed, or was reset by its watchdog")
	case hw.ShutdownKilled:
		m.log.Warn("the previous witness process crashed or was killed")
	}
}

// guard feeds the watchdog, but only while the witness is healthy.
func (m *Supervisor) guard(ctx context.Context) {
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
				m.log.Error("the witness is unhealthy. If a watchdog is armed, it reboots this machine unless the witness recovers", "err", err)
			}
			continue
		}
		m.missed.Store(0)
		if m.dog == nil {
			continue
		}
		if err := m.dog.Feed(); err != nil {
			m.log.Error("cannot feed the watchdog, so it may reboot this machine", "err", err)
		}
	}
}

func (m *Supervisor) well(ctx context.Context, within time.Duration) error {
	if time.Now().UnixNano() < m.spared.Load() {
		return nil
	}
	ask := m.healthy.Load()
	if ask == nil {
		return fmt.Errorf("the witness did not start within %s", startTime)
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	return (*ask)(ctx)
}

// Run looks at the machine and shows the state of the witness until ctx ends.
func (m *Supervisor) Run(ctx context.Context, state func() hw.LEDState, healthy func(context.Context) error) error {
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
			if m.fails() {
				m.show(hw.LEDFailed)
			} else {
				m.show(state())
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// fails says whether this witness cannot do its part. One late answer is no sign of that:
// a busy machine gives it, and the watchdog has time for another question.
func (m *Supervisor) fails() bool { return m.missed.Load() > 1 }

func (m *Supervisor) show(s hw.LEDState) {
	if m.tells && s != m.told {
		m.told = s
		if _, err := daemon.SdNotify(false, hw.NotifyStatePrefix+string(s)); err != nil {
			m.log.Warn("cannot report the witness state to the appliance, so the status LED may be wrong", "err", err)
		}
	}
	if m.lamp == nil {
		return
	}
	if err := m.lamp.Show(s); err != nil {
		m.log.Warn("cannot control the status LED", "led", m.lamp.Name, "err", err)
		m.lamp = nil
	}
}

// Report looks at the machine, unless somebody just did.
func (m *Supervisor) Report() hw.Report {
	m.mu.Lock()
	defer m.mu.Unlock()
	if now := time.Now(); now.Sub(m.seen) > lookFresh {
		m.last, m.seen = m.monitor.Poll(now), now
	}
	return m.last
}

// Close ends the care for the machine. After an orderly end the watchdog is
// disarmed; otherwise it goes on counting, and whoever starts the witness again in
// time feeds it.
func (m *Supervisor) Close(orderly bool) {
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
		m.log.Warn("cannot clean up at shutdown. This may affect the watchdog, the status LED or the shutdown record", "err", err)
	}
}

// OnAppliance says whether the first process of an appliance has started this one.
// Elsewhere anybody on the machine could listen in its place.
func OnAppliance() bool { return os.Getenv(hw.NotifyStateEnv) != "" }
