package selffence

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/witness/api"
)

// Config defines how self-fencing may reset the host if a service cannot be stopped.
type Config struct {
	// Watchdog is the path of a watchdog device in /dev. By default, no watchdog is used.
	Watchdog string `yaml:"watchdog"`
	// WatchdogTimeout is the requested timeout. The device may support only other values.
	WatchdogTimeout time.Duration `yaml:"watchdog_timeout"`
	// Reset is "sysrq" to reset the host if a service is not stopped within StopTimeout, or "none".
	Reset string `yaml:"reset"`
	// StopTimeout is how long a service may take to stop after its deadline.
	StopTimeout time.Duration `yaml:"stop_timeout"`
}

// Validate fills in the defaults and returns all validation errors, joined into one.
func (c *Config) Validate() error {
	c.Reset = cmp.Or(c.Reset, "sysrq")
	c.StopTimeout = cmp.Or(c.StopTimeout, 3*time.Second)
	if c.WatchdogTimeout == 0 {
		// A site failover waits for twice this time. It is longer than StopTimeout, so that a
		// service that stops in time does not cause a reset.
		timeout := max(4*time.Second, c.StopTimeout+time.Second)
		c.WatchdogTimeout = min(timeout, 10*time.Minute)
	}
	var errs []error
	if c.Reset != "sysrq" && c.Reset != "none" {
		errs = append(errs, fmt.Errorf("reset: the value must be `sysrq` or `none`, not %q", c.Reset))
	}
	if c.Watchdog != "" && filepath.Dir(c.Watchdog) != "/dev" {
		errs = append(errs, fmt.Errorf("watchdog: the value must be a device such as /dev/watchdog0, not "+
			"%q", c.Watchdog))
	}
	if min(c.StopTimeout, c.WatchdogTimeout) < time.Second || max(c.StopTimeout, c.WatchdogTimeout) > 10*time.Minute {
		errs = append(errs, errors.New("stop_timeout and watchdog_timeout must each be between 1s and 10m"))
	}
	if c.Watchdog != "" && c.WatchdogTimeout < c.StopTimeout {
		errs = append(errs, fmt.Errorf("watchdog_timeout: %s is shorter than stop_timeout (%s). The watchdog would "+
			"reset the host while its service is still stopping. "+
			"Raise watchdog_timeout, or remove it to use the default",
			c.WatchdogTimeout, c.StopTimeout))
	}
	return errors.Join(errs...)
}

// machine gives the self-fencing process access to the clock, the watchdog and the reset of the
// real host. It implements the kernel interface, which tests replace with a fake.
type machine struct {
	guarantee Guarantee
	// watchdog is nil if none is configured.
	watchdog *hw.ArmedWatchdog
	// lastFed is on the clock of [Now].
	lastFed time.Duration
	// sysrq is nil if the configuration allows no reset.
	sysrq *os.File
	alarm *Alarm
}

const sysrqTrigger = "/proc/sysrq-trigger"

// initialPIDNamespace identifies the host's own PID namespace. The number is PROC_PID_INIT_INO in
// linux/proc_ns.h.
const initialPIDNamespace = "pid:[4026531836]"

// InContainer reports whether this process runs outside the initial PID namespace. Such a process
// shares the kernel with other containers.
func InContainer() bool {
	namespace, err := os.Readlink("/proc/self/ns/pid")
	return err == nil && namespace != initialPIDNamespace
}

// checkResetAllowed returns an error if c could reset a host that does not belong to this agent.
// That applies to the host of a container, and to a host on which QUORATE_NEVER_RESET is set, such
// as a test environment.
func checkResetAllowed(c Config) error {
	switch {
	case os.Getenv("QUORATE_NEVER_RESET") != "" && (c.Reset != "none" || c.Watchdog != ""):
		return errors.New("agent.yaml allows a host reset, but the environment variable QUORATE_NEVER_RESET forbids " +
			"it. Set `reset: none` in agent.yaml, and remove the `watchdog` setting")
	case c.Reset != "none" && InContainer():
		return errors.New("the default `reset: sysrq` cannot be used in a container. It would reboot the " +
			"machine that runs the container. Add `reset: none` at the top level of the agent's configuration file " +
			"(by default /etc/quorate/agent.yaml)")
	}
	return nil
}

// openMachine hardens this process, and opens the kernel timer, the sysrq file and the watchdog as
// configured. It also computes the guarantee that these mechanisms give. The watchdog is armed on
// return, so the caller must keep feeding it.
func openMachine(c Config) (m *machine, err error) {
	if err := checkResetAllowed(c); err != nil {
		return nil, err
	}
	stopSeconds := int64((c.StopTimeout + time.Second - 1) / time.Second) // Round up.
	m = &machine{guarantee: Guarantee{
		Method:             api.SelfFencingSoftware,
		TimeoutSeconds:     stopSeconds,
		MissingProtections: Harden(),
	}}
	// A stopped process cannot enforce a deadline, so a kernel timer resumes it with SIGCONT.
	if m.alarm, err = NewAlarm(syscall.SIGCONT); err != nil {
		return nil, err
	}
	if c.Reset == "sysrq" {
		if m.sysrq, err = os.OpenFile(sysrqTrigger, os.O_WRONLY, 0); err != nil {
			return nil, fmt.Errorf("the agent has no access to sysrq, the kernel interface that forces a reboot. It "+
				"needs sysrq to reset this host if a service fails to stop. Run the agent as root, or set `reset: "+
				"none` at the top level of agent.yaml. Cause: %w", err)
		}
	}
	if c.Watchdog == "" {
		return m, nil
	}
	if m.watchdog, err = hw.Root("/").ArmNamedWatchdog(filepath.Base(c.Watchdog), c.WatchdogTimeout); err != nil {
		return nil, fmt.Errorf("cannot arm the watchdog that is set in agent.yaml: %w", err)
	}
	if m.watchdog.Timeout == 0 {
		return nil, errors.Join(
			fmt.Errorf("the watchdog %s does not report its timeout, so self-fencing cannot rely on it. Set "+
				"`watchdog` in agent.yaml to another device. You can also remove the setting, but then the agent "+
				"cannot reset a hung host", c.Watchdog), m.close(),
		)
	}
	// The guarantee is twice the timeout. The process may be delayed for almost one timeout between
	// checking the deadlines and feeding the watchdog, which then runs for another timeout.
	m.guarantee.TimeoutSeconds = 2 * int64(m.watchdog.Timeout)
	if !m.watchdog.Soft {
		m.guarantee.Method = api.SelfFencingWatchdog
	}
	return m, nil
}

func (m *machine) now() time.Duration { return Now() }

// wakeAt makes the kernel resume this process at the given time if it is stopped. A time of 0
// cancels the wake-up.
func (m *machine) wakeAt(at time.Duration) { _ = m.alarm.Set(at) }

// feedWatchdog postpones the reset by the watchdog, if there is one. It writes to the device at
// most once per pollInterval.
func (m *machine) feedWatchdog() {
	if now := Now(); m.watchdog != nil && now-m.lastFed >= pollInterval {
		m.lastFed = now
		_ = m.watchdog.Feed() // If feeding fails, the watchdog resets the host.
	}
}

// resetHost reboots the host immediately, without syncing its disks, if the configuration allows a
// reset. See Documentation/admin-guide/sysrq.rst in the Linux source.
func (m *machine) resetHost() {
	if m.sysrq != nil {
		_, _ = m.sysrq.WriteString("b")
	}
}

// close disarms the watchdog, if there is one.
func (m *machine) close() error {
	if m.watchdog == nil {
		return nil
	}
	return m.watchdog.Close()
}

// ResetHost reboots the host immediately through sysrq. It does nothing unless c.Reset is "sysrq".
// It is the last resort of an agent whose self-fencing process has exited and that cannot stop a
// service itself.
func ResetHost(c Config) error {
	if err := checkResetAllowed(c); err != nil || c.Reset != "sysrq" {
		return err
	}
	return os.WriteFile(sysrqTrigger, []byte("b"), 0)
}
