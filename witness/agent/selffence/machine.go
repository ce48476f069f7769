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

// Config is how a guard may end its machine.
type Config struct {
	Watchdog        string        `yaml:"watchdog"`         // a device in /dev; none by default
	WatchdogTimeout time.Duration `yaml:"watchdog_timeout"` // as wished: the device may know other lengths
	Reset           string        `yaml:"reset"`            // sysrq or none: what follows if a service is not stopped in time
	StopTimeout     time.Duration `yaml:"stop_timeout"`     // that time
}

// Validate fills in the defaults, and returns all faults.
func (c *Config) Validate() error {
	c.Reset = cmp.Or(c.Reset, "sysrq")
	c.StopTimeout = cmp.Or(c.StopTimeout, 3*time.Second)
	// A site failover waits for twice this time. It is longer than StopTimeout, so that a service
	// that stops in time does not cause a reset.
	c.WatchdogTimeout = cmp.Or(c.WatchdogTimeout, min(max(4*time.Second, c.StopTimeout+time.Second), 10*time.Minute))
	var faults []error
	if c.Reset != "sysrq" && c.Reset != "none" {
		faults = append(faults, fmt.Errorf("reset: must be sysrq or none, not %q", c.Reset))
	}
	if c.Watchdog != "" && filepath.Dir(c.Watchdog) != "/dev" {
		faults = append(faults, fmt.Errorf("watchdog: must be a device such as /dev/watchdog0, not %q", c.Watchdog))
	}
	if min(c.StopTimeout, c.WatchdogTimeout) < time.Second || max(c.StopTimeout, c.WatchdogTimeout) > 10*time.Minute {
		faults = append(faults, errors.New("stop_timeout and watchdog_timeout must each be between 1s and 10m"))
	}
	if c.Watchdog != "" && c.WatchdogTimeout < c.StopTimeout {
		faults = append(faults, fmt.Errorf("watchdog_timeout: %s is shorter than stop_timeout (%s). The watchdog would "+
			"reset the host while its service is still stopping. Raise watchdog_timeout, or remove it to use the default", c.WatchdogTimeout, c.StopTimeout))
	}
	return errors.Join(faults...)
}

// machine is the real kernel.
type machine struct {
	promise Guarantee
	dog     *hw.ArmedWatchdog
	fed     time.Duration
	sysrq   *os.File
	alarm   *Alarm
}

const sysrqTrigger = "/proc/sysrq-trigger"

// firstPIDNamespace is PROC_PID_INIT_INO of linux/proc_ns.h.
const firstPIDNamespace = "pid:[4026531836]"

// InContainer reports whether this process shares the kernel with other machines.
func InContainer() bool {
	namespace, err := os.Readlink("/proc/self/ns/pid")
	return err == nil && namespace != firstPIDNamespace
}

// mayReset keeps an agent from resetting a machine that is not its own.
func mayReset(c Config) error {
	switch {
	case os.Getenv("QUORATE_NEVER_RESET") != "" && (c.Reset != "none" || c.Watchdog != ""):
		return errors.New("the environment variable QUORATE_NEVER_RESET is set, so the agent may not reset this host. " +
			"Set `reset: none` in agent.yaml, and remove the `watchdog` setting")
	case c.Reset != "none" && InContainer():
		return errors.New("the default `reset: sysrq` cannot be used in a container, because it would reset the whole host. " +
			"Add `reset: none` at the top level of the agent's configuration file (by default /etc/quorate/agent.yaml)")
	}
	return nil
}

func openMachine(c Config) (m *machine, err error) {
	if err := mayReset(c); err != nil {
		return nil, err
	}
	m = &machine{promise: Guarantee{Guard: api.SelfFencingSoftware, Within: int64((c.StopTimeout + time.Second - 1) / time.Second), Lacks: Harden()}}
	// A stopped process does nothing, but a timer of the kernel can make it go on.
	if m.alarm, err = NewAlarm(syscall.SIGCONT); err != nil {
		return nil, err
	}
	if c.Reset == "sysrq" {
		if m.sysrq, err = os.OpenFile(sysrqTrigger, os.O_WRONLY, 0); err != nil {
			return nil, fmt.Errorf("reset: the agent has no access to sysrq. It needs sysrq to reset this host if a service fails to stop. "+
				"Run the agent as root, or set `reset: none` at the top level of agent.yaml. Cause: %w", err)
		}
	}
	if c.Watchdog == "" {
		return m, nil
	}
	if m.dog, err = hw.Root("/").ArmNamedWatchdog(filepath.Base(c.Watchdog), c.WatchdogTimeout); err != nil {
		return nil, fmt.Errorf("cannot arm the watchdog that is set in agent.yaml: %w", err)
	}
	if m.dog.Timeout == 0 {
		return nil, errors.Join(fmt.Errorf("watchdog: %s does not report its timeout, so self-fencing cannot rely on it. "+
			"Use another device, or remove the setting", c.Watchdog), m.close())
	}
	// Twice: the guard may be held up for nearly one timeout between its look at the clock and the feeding.
	if m.promise.Within = 2 * int64(m.dog.Timeout); !m.dog.Soft {
		m.promise.Guard = api.SelfFencingWatchdog
	}
	return m, nil
}

func (m *machine) now() time.Duration { return Now() }

func (m *machine) wakeAt(at time.Duration) { _ = m.alarm.Set(at) }

func (m *machine) feed() {
	if now := Now(); m.dog != nil && now-m.fed >= tick {
		m.fed, _ = now, m.dog.Feed() // if that fails, so does the machine
	}
}

// reset is at once, without a sync: Documentation/admin-guide/sysrq.rst.
func (m *machine) reset() {
	if m.sysrq != nil {
		_, _ = m.sysrq.WriteString("b")
	}
}

func (m *machine) close() error {
	if m.dog == nil {
		return nil
	}
	return m.dog.Close()
}

// ResetHost resets the machine by sysrq, if the configuration says so: for an agent that has lost its guard and cannot stop a service.
func ResetHost(c Config) error {
	if err := mayReset(c); err != nil || c.Reset != "sysrq" {
		return err
	}
	return os.WriteFile(sysrqTrigger, []byte("b"), 0)
}
