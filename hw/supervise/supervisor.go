// Package supervise ensures that a witness is restarted when it hangs. It feeds the watchdogs of
// the machine and of systemd only while the witness is healthy, and shows the state of the witness
// on an LED.
//
// The package is independent of the witness itself. The caller supplies the health check and the
// state as functions. The entry point is [Open].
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

// Config specifies which hardware the witness controls. Monitoring the hardware needs no
// configuration.
type Config struct {
	// WatchdogTimeout arms the machine's watchdog with this timeout. By default, the watchdog is
	// left to other programs, such as systemd or the appliance's init process.
	WatchdogTimeout time.Duration `yaml:"watchdog_timeout" zero:"ok"`
	LED             string        `yaml:"led"` // LED is a name in /sys/class/leds, or "auto".
	// IgnoreVMGenerationID is for a virtual machine without a generation ID, or whose ID changes
	// without a restore.
	IgnoreVMGenerationID bool `yaml:"ignore_vm_generation_id"`

	Root hw.Root `yaml:"-"` // Root defaults to "/". Tests use a simulated board.
}

// minWatchdogTimeout leaves enough time for three health checks before the watchdog fires.
const minWatchdogTimeout = 6 * time.Second

// Validate returns an error if the watchdog timeout is too short.
func (c *Config) Validate() error {
	if c.WatchdogTimeout != 0 && c.WatchdogTimeout < minWatchdogTimeout {
		return fmt.Errorf("hardware.watchdog_timeout: %s is too short. "+
			"A slow disk write could make the watchdog reboot the machine. Use %s or more",
			c.WatchdogTimeout, minWatchdogTimeout)
	}
	return nil
}

const (
	startGracePeriod = 5 * time.Minute // This allows time to read a long Raft log.
	stopGracePeriod  = time.Minute
	pollInterval     = time.Minute
	reportMaxAge     = 5 * time.Second // Report reuses a result up to this age.
)

// Supervisor feeds the watchdog, controls the status LED, and monitors the hardware of this
// witness.
type Supervisor struct {
	log          *slog.Logger
	root         hw.Root
	dataDir      string // dataDir is the data directory of the witness.
	monitor      *hw.Monitor
	watchdog     *hw.ArmedWatchdog // watchdog is nil unless this process armed one.
	led          *hw.LED           // led is nil unless this process controls one.
	notifiesInit bool              // On an appliance, the init process controls the LED.
	// notifiedState is the last state that was sent to the init process.
	notifiedState hw.LEDState

	// healthCheck is nil until Run starts.
	healthCheck  atomic.Pointer[func(context.Context) error]
	graceUntil   atomic.Pointer[time.Time] // Health checks are skipped until this time.
	failedChecks atomic.Int32              // failedChecks counts consecutive failed health checks.

	mu         sync.Mutex
	lastReport hw.Report
	lastPollAt time.Time

	stop             context.CancelFunc
	done             panics.Jobs
	clearRunningMark func() error // It removes the marker file that RecordStart wrote.
}

// Open arms the watchdog and opens the status LED, if they are configured, and feeds the watchdog
// until [Supervisor.Close] while the witness is healthy. Call it before anything that may hang.
// Missing hardware is logged, and is not an error.
func Open(c Config, dataDir string, log *slog.Logger) *Supervisor {
	root := cmp.Or(c.Root, "/")
	m := &Supervisor{
		log:              log,
		root:             root,
		dataDir:          dataDir,
		monitor:          hw.NewMonitor(root, dataDir),
		clearRunningMark: func() error { return nil },
	}
	m.monitor.WatchdogRequired = c.WatchdogTimeout > 0
	m.startGrace(startGracePeriod)
	if c.WatchdogTimeout > 0 {
		var err error
		if m.watchdog, err = root.ArmWatchdog(c.WatchdogTimeout); errors.Is(err, hw.ErrWatchdogInUse) {
			log.Warn("this witness cannot use the watchdog because another program has armed it. "+
				"To leave the watchdog to that program, remove `hardware.watchdog_timeout` from witnessd.yaml",
				"err", err)
		} else if err != nil {
			log.Error("cannot arm the watchdog, so the machine will not restart if this witness hangs", "err", err)
		} else {
			log.Info("watchdog armed",
				"device", m.watchdog.Identity, "timeout", m.watchdog.Timeout, "wanted", c.WatchdogTimeout)
		}
	}
	m.notifiesInit = OnAppliance()
	if c.LED != "" && !m.notifiesInit {
		var err error
		if m.led, err = root.LED(c.LED); err != nil {
			log.Warn("cannot open the status LED", "err", err)
		}
	}
	m.showState(hw.LEDStarting)
	ctx, stop := context.WithCancel(context.Background())
	m.stop = stop
	if m.watchdog != nil || m.led != nil || m.notifiesInit {
		m.done.Loop(ctx, func() { m.feedWhileHealthy(ctx) })
	}
	return m
}

// startGrace starts a grace period of length d, during which the watchdog is fed without health
// checks.
func (m *Supervisor) startGrace(d time.Duration) { m.graceUntil.Store(new(time.Now().Add(d))) }

// RecordStart writes the marker file that shows that the witness is running, and logs how the
// previous run ended if its shutdown was not orderly.
func (m *Supervisor) RecordStart() {
	last, end, err := m.root.MarkRunning(m.dataDir)
	if err != nil {
		m.log.Warn("cannot update the crash detection file. "+
			"If this witness crashes, it will not report the crash after restarting", "err", err)
	}
	m.monitor.LastShutdown, m.clearRunningMark = last, end
	switch last {
	case hw.ShutdownWatchdog:
		m.log.Error("the watchdog rebooted this machine")
	case hw.ShutdownAbrupt:
		m.log.Warn("this machine was not shut down cleanly. It lost power, crashed, or was reset by its watchdog")
	case hw.ShutdownKilled:
		m.log.Warn("the previous witness process crashed or was killed")
	}
}

// feedWhileHealthy runs the health check three times per watchdog timeout until ctx ends, and feeds
// the watchdog only after a successful check. A witness that stays unhealthy therefore causes a
// reboot. Failed checks are counted even without a watchdog, because the status LED depends on
// them.
func (m *Supervisor) feedWhileHealthy(ctx context.Context) {
	interval := minWatchdogTimeout / 3
	if m.watchdog != nil && m.watchdog.Timeout > 0 {
		interval = time.Duration(m.watchdog.Timeout) * time.Second / 3
	}
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if err := m.checkHealth(ctx, interval); err != nil {
			if m.failedChecks.Add(1) == 1 {
				m.log.Error("the witness is unhealthy. "+
					"If the problem persists, the watchdog (if enabled) will reboot this machine", "err", err)
			}
			continue
		}
		m.failedChecks.Store(0)
		if m.watchdog == nil {
			continue
		}
		if err := m.watchdog.Feed(); err != nil {
			m.log.Error("cannot feed the watchdog. The watchdog may reboot this machine when its timer "+
				"expires", "err", err)
		}
	}
}

// checkHealth runs the health check with the given timeout. It returns nil without a check during
// the grace period at startup or shutdown. It returns an error if the startup grace period has
// ended before Run was called.
func (m *Supervisor) checkHealth(ctx context.Context, timeout time.Duration) error {
	if until := m.graceUntil.Load(); until != nil && time.Now().Before(*until) {
		return nil
	}
	check := m.healthCheck.Load()
	if check == nil {
		return fmt.Errorf("the witness did not start within %s", startGracePeriod)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return (*check)(ctx)
}

// Run ends the startup grace period, so that the watchdog is fed only while healthy returns nil.
// Until ctx ends, it polls the hardware and shows the result of state on the status LED. It then
// starts a grace period for the shutdown, and returns nil.
func (m *Supervisor) Run(ctx context.Context, state func() hw.LEDState, healthy func(context.Context) error) error {
	m.healthCheck.Store(&healthy)
	m.graceUntil.Store(nil)
	defer m.startGrace(stopGracePeriod)
	pollTicker, ledTicker := time.NewTicker(pollInterval), time.NewTicker(time.Second)
	defer pollTicker.Stop()
	defer ledTicker.Stop()
	if m.led == nil && !m.notifiesInit {
		ledTicker.Stop()
	}
	m.Report()
	for {
		select {
		case <-pollTicker.C:
			m.Report()
		case <-ledTicker.C:
			if m.isFailing() {
				m.showState(hw.LEDFailed)
			} else {
				m.showState(state())
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// isFailing reports whether at least two consecutive health checks have failed. A single failure
// does not count, because a busy machine can respond late, and the watchdog leaves time for another
// check.
func (m *Supervisor) isFailing() bool { return m.failedChecks.Load() > 1 }

// showState shows a state on the status LED, either through the appliance's init process or
// directly. It stops using an LED that cannot be controlled.
func (m *Supervisor) showState(s hw.LEDState) {
	if m.notifiesInit && s != m.notifiedState {
		m.notifiedState = s
		if _, err := daemon.SdNotify(false, hw.NotifyStatePrefix+string(s)); err != nil {
			m.log.Warn("cannot report the witness state to the appliance, so the status LED may be wrong", "err", err)
		}
	}
	if m.led == nil {
		return
	}
	if err := m.led.Show(s); err != nil {
		m.log.Warn("cannot control the status LED", "led", m.led.Name, "err", err)
		m.led = nil
	}
}

// Report returns the current hardware report. It polls the hardware again only if the last report
// is more than five seconds old.
func (m *Supervisor) Report() hw.Report {
	m.mu.Lock()
	defer m.mu.Unlock()
	if now := time.Now(); now.Sub(m.lastPollAt) > reportMaxAge {
		m.lastReport = m.monitor.Poll(now)
		m.lastPollAt = now
	}
	return m.lastReport
}

// Close stops feeding the watchdog and releases the status LED. If orderly is true, it also records
// the orderly shutdown and disarms the watchdog. Otherwise the watchdog keeps counting, and reboots
// the machine unless a new witness process starts in time to feed it.
func (m *Supervisor) Close(orderly bool) {
	m.stop()
	m.done.Wait()
	warnIfError := func(message string, err error) {
		if err != nil {
			m.log.Warn(message, "err", err)
		}
	}
	if orderly {
		warnIfError("cannot record the clean shutdown, so the witness may wrongly report a crash at its next start",
			m.clearRunningMark())
	}
	if m.watchdog != nil && orderly {
		warnIfError("cannot disarm the watchdog at shutdown, so the watchdog may reboot this machine",
			m.watchdog.Close())
	}
	if m.led != nil {
		warnIfError("cannot reset the status LED at shutdown, so it may show a wrong state", m.led.Close())
	}
}

// OnAppliance reports whether the init process of an appliance has started this process. Only then
// is it safe to send requests to init, because on other machines any local user could listen in its
// place.
func OnAppliance() bool { return os.Getenv(hw.NotifyStateEnv) != "" }
