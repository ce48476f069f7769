package hw

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// Report is all that is known of a machine.
type Report struct {
	Board             Board             `json:"board"`
	HasActiveWatchdog bool              `json:"protected" doc:"true if a watchdog reboots the machine when it hangs"`
	Watchdogs         []Watchdog        `json:"watchdogs"`
	LastShutdown      ShutdownKind      `json:"last_shutdown,omitempty" enum:"orderly,killed,watchdog,abrupt" doc:"how the previous witness process stopped"`
	Restarts          int               `json:"restarts,omitempty" doc:"number of consecutive appliance reboots caused by an unhealthy witness"`
	Temperatures      []Temperature     `json:"temperatures"`
	Power             Power             `json:"power"`
	Disk              *Disk             `json:"disk,omitempty" doc:"disk that holds the data directory. Absent if the directory is in memory"`
	Clock             Clock             `json:"clock"`
	LEDs              []string          `json:"leds"`
	Button            string            `json:"button,omitempty" doc:"input devices of the hardware buttons"`
	SecureBoot        SecureBoot        `json:"secure_boot,omitempty" enum:"on,off,setup" doc:"UEFI Secure Boot state. The value setup means that the firmware is waiting for keys to be enrolled"`
	Problems          []HardwareProblem `json:"problems" doc:"hardware problems, with severe problems first"`
}

// HardwareProblem is something about the machine that a person should know.
type HardwareProblem struct {
	Severe   bool   `json:"severe" doc:"true if the problem stops the witness from working, or will do so soon"`
	Text     string `json:"text"`
	NextStep string `json:"next_step" doc:"recommended next step"`
	Command  string `json:"command,omitempty" doc:"command to run on this machine for the next step"`
}

// Monitor keeps what can only be known by looking more than once.
type Monitor struct {
	root Root
	dir  string
	// WatchdogRequired says that somebody asked for a watchdog. That there is none is a
	// trouble only then.
	WatchdogRequired bool
	LastShutdown     ShutdownKind

	began time.Time
	mu    sync.Mutex
	steps ClockStepDetector
	since time.Time // first look
	from  int64     // bytes that had been written then
	low   bool      // the voltage has been too low since then
}

// settled is how long the rate of writing is measured before it is shown.
const settled = 10 * time.Minute

// NewMonitor watches a machine and the disk of a directory.
func NewMonitor(root Root, dir string) *Monitor {
	return &Monitor{root: root, dir: dir, began: time.Now()}
}

// Poll is called about once a minute, with time.Now().
func (m *Monitor) Poll(now time.Time) Report {
	r := Report{
		Board: m.root.Board(), Watchdogs: append([]Watchdog{}, m.root.Watchdogs()...), LastShutdown: m.LastShutdown,
		Restarts: m.root.Restarts(), Temperatures: append([]Temperature{}, m.root.Temperatures()...), Power: m.root.Power(), Disk: m.root.diskOf(m.dir),
		LEDs: append([]string{}, m.root.LEDs()...), Button: strings.Join(m.root.Buttons(), " "), SecureBoot: m.root.SecureBoot(),
	}
	r.HasActiveWatchdog = slices.ContainsFunc(r.Watchdogs, func(w Watchdog) bool { return w.Active })
	synced, offset := kernelClock()

	m.mu.Lock()
	defer m.mu.Unlock()
	m.steps.Observe(now, now.Sub(m.began))
	r.Clock = Clock{RTC: m.root.RTC(), Synced: synced, Offset: offset.Seconds(), Steps: m.steps.Count, LastStep: m.steps.Last.Seconds()}
	m.low = m.low || r.Power.WasLow
	r.Power.WasLow = m.low
	if m.since.IsZero() {
		m.since = now
		if r.Disk != nil {
			m.from = r.Disk.Written
		}
	}
	if past := now.Sub(m.since); r.Disk != nil && past >= settled {
		r.Disk.EstimateLifetime(r.Disk.Written-m.from, past)
	}
	r.Problems = r.troubles(m.WatchdogRequired, m.root.Problems()...)
	return r
}

// MinFreeBytes is how many bytes a witness must have free on its disk: snapshots and log of a
// large cluster take some 100 MB.
const MinFreeBytes = 200 << 20

// shortLife is when a card should be replaced by one that lasts.
const shortLife = 2 // years

func (r *Report) troubles(wanted bool, known ...HardwareProblem) []HardwareProblem {
	out := append([]HardwareProblem{}, known...)
	// Behind a dollar stands the command that belongs to it.
	add := func(when, grave bool, do, format string, args ...any) {
		if when {
			text, run, _ := strings.Cut(do, " $ ")
			out = append(out, HardwareProblem{grave, fmt.Sprintf(format, args...), text, run})
		}
	}
	add(r.Restarts > 0, false, "check the earlier console output on the syslog server, if `syslog` is set. If the reboots continue, install another version "+
		"or replace the machine",
		"the appliance rebooted because the witness was unhealthy (%d in a row). The appliance waits longer before each further reboot", r.Restarts)
	if d := r.Disk; d != nil {
		add(d.ReadOnly, true, "check the kernel log for disk errors. If the disk has failed, replace the disk and add the witness again: "+
			"$ dmesg --level=err,warn", "the data directory is read-only, so the witness cannot vote and serves only reads")
		add(d.Free >= 0 && d.Free < MinFreeBytes && !d.ReadOnly, true, "free up disk space, starting with the largest directories: $ du -xh / | sort -h | tail -20",
			"only %d MB are free for the data directory, and the witness stops voting when the disk is full", d.Free>>20)
		add(d.WearPercent >= 90 || d.SpareLow, true, "replace the disk. Use `witnessctl witness replace`, so that a new witness takes over before this witness is removed", "disk %s is worn out (%d%% of its rated life used)", d.Name, d.WearPercent)
		add(d.MinLifetimeYears > 0 && d.MinLifetimeYears < shortLife, false, "find out what writes to the disk, or move the data directory to a disk with higher endurance", "flash disk %s may last only %.1f years at %d MB of writes per day", d.Name, d.MinLifetimeYears, d.WrittenPerDay/1e6)
	}
	add(wanted && !r.HasActiveWatchdog, true, "load the machine's watchdog driver or the softdog kernel module, and restart the witness", "no watchdog is armed, so the machine will not restart if it hangs")
	add(r.Power.Low, true, "use the power supply that the manufacturer recommends, and a short cable", "the supply voltage is too low, which can corrupt SD cards and crash the machine")
	add(r.Power.WasLow && !r.Power.Low, false, "use the power supply that the manufacturer recommends, and a short cable", "the supply voltage was too low at least once since the machine booted")
	add(r.Power.Throttled, false, "improve the cooling, or use a stronger power supply", "the CPU is throttled because of overheating or insufficient power")
	for _, h := range r.Temperatures {
		add(h.Hot, true, "improve the cooling of the machine", "the machine is too hot: sensor %s reads %.0f °C", h.Sensor, h.Celsius)
	}
	slices.SortStableFunc(out, func(a, b HardwareProblem) int { return rank(!a.Severe) - rank(!b.Severe) })
	return out
}

// Summary words a report in one line, for a status.
func (r *Report) Summary() string {
	parts := []string{r.Board.Model}
	switch {
	case r.Board.Model == "" && r.Board.Virtual:
		parts[0] = "virtual machine"
	case r.Board.Model == "":
		parts[0] = "unknown machine"
	}
	if i := slices.IndexFunc(r.Watchdogs, func(w Watchdog) bool { return w.Active }); i >= 0 {
		parts = append(parts, fmt.Sprintf("watchdog %d s", r.Watchdogs[i].Timeout))
	} else {
		parts = append(parts, "no watchdog armed")
	}
	hottest := Temperature{}
	for _, h := range r.Temperatures {
		if h.Celsius > hottest.Celsius {
			hottest = h
		}
	}
	if hottest.Celsius > 0 {
		parts = append(parts, fmt.Sprintf("%.0f °C", hottest.Celsius))
	}
	if d := r.Disk; d != nil {
		text := "disk " + d.Name
		if d.WrittenPerDay > 0 {
			text += fmt.Sprintf(" (%.1f MB written per day)", float64(d.WrittenPerDay)/1e6)
		}
		if d.MinLifetimeYears > 0 {
			text += fmt.Sprintf(" expected to last at least %.0f years", d.MinLifetimeYears)
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, ", ")
}
