package hw

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// Report describes the hardware of a machine and its problems.
type Report struct {
	Board             Board         `json:"board"`
	HasActiveWatchdog bool          `json:"protected" doc:"true if a watchdog reboots the machine when it hangs"`
	Watchdogs         []Watchdog    `json:"watchdogs"`
	LastShutdown      ShutdownKind  `json:"last_shutdown,omitempty" enum:"orderly,killed,watchdog,abrupt" doc:"how the previous witness process stopped"`
	Restarts          int           `json:"restarts,omitempty" doc:"number of consecutive appliance reboots caused by an unhealthy witness"`
	Temperatures      []Temperature `json:"temperatures"`
	Power             Power         `json:"power"`
	Disk              *Disk         `json:"disk,omitempty" doc:"disk that holds the data directory. Absent if the directory is in memory"`
	Clock             Clock         `json:"clock"`
	LEDs              []string      `json:"leds"`
	Button            string        `json:"button,omitempty" doc:"Linux input devices of the machine's physical buttons, such as the power button"`
	// SecureBoot is the UEFI Secure Boot state. The value setup means that the firmware is waiting
	// for keys to be enrolled.
	SecureBoot SecureBoot        `json:"secure_boot,omitempty" enum:"on,off,setup"`
	Problems   []HardwareProblem `json:"problems" doc:"hardware problems, with severe problems first"`
}

// HardwareProblem is a problem with the machine that an operator should know about.
type HardwareProblem struct {
	Severe   bool   `json:"severe" doc:"true if the problem stops the witness from working, or will do so soon"`
	Text     string `json:"text"`
	NextStep string `json:"next_step" doc:"recommended next step"`
	Command  string `json:"command,omitempty" doc:"command that carries out the recommended next step; run it on this machine"`
}

// Monitor produces hardware reports. It keeps the state for values that need several polls, such as
// clock steps and the write rate of the disk.
type Monitor struct {
	root Root
	dir  string
	// WatchdogRequired is true if the configuration requests a watchdog. Only then is a missing
	// watchdog reported as a problem.
	WatchdogRequired bool
	LastShutdown     ShutdownKind

	createdAt          time.Time
	mu                 sync.Mutex
	steps              ClockStepDetector
	firstPollAt        time.Time
	writtenAtFirstPoll int64 // This is Disk.Written at the first poll, in bytes.
	voltageWasLow      bool  // It stays true once a poll has found a low voltage.
}

// writeRateWarmup is how long the write rate is measured before it is reported.
const writeRateWarmup = 10 * time.Minute

// NewMonitor returns a Monitor for the machine at root, and for the disk that holds dir.
func NewMonitor(root Root, dir string) *Monitor {
	return &Monitor{root: root, dir: dir, createdAt: time.Now()}
}

// Poll reads the hardware and returns a report. Call it about once a minute. now must come from
// time.Now, because its monotonic reading is used to detect clock steps.
func (m *Monitor) Poll(now time.Time) Report {
	r := Report{
		Board:        m.root.Board(),
		Watchdogs:    append([]Watchdog{}, m.root.Watchdogs()...),
		LastShutdown: m.LastShutdown,
		Restarts:     m.root.Restarts(),
		Temperatures: append([]Temperature{}, m.root.Temperatures()...),
		Power:        m.root.Power(),
		Disk:         m.root.findDisk(m.dir),
		LEDs:         append([]string{}, m.root.LEDs()...),
		Button:       strings.Join(m.root.Buttons(), " "),
		SecureBoot:   m.root.SecureBoot(),
	}
	r.HasActiveWatchdog = slices.ContainsFunc(r.Watchdogs, func(w Watchdog) bool { return w.Active })
	synced, offset := readKernelClock()

	m.mu.Lock()
	defer m.mu.Unlock()
	m.steps.Observe(now, now.Sub(m.createdAt))
	r.Clock = Clock{
		RTC:      m.root.RTC(),
		Synced:   synced,
		Offset:   offset.Seconds(),
		Steps:    m.steps.Count,
		LastStep: m.steps.Last.Seconds(),
	}
	m.voltageWasLow = m.voltageWasLow || r.Power.WasLow
	r.Power.WasLow = m.voltageWasLow
	if m.firstPollAt.IsZero() {
		m.firstPollAt = now
		if r.Disk != nil {
			m.writtenAtFirstPoll = r.Disk.Written
		}
	}
	if elapsed := now.Sub(m.firstPollAt); r.Disk != nil && elapsed >= writeRateWarmup {
		r.Disk.EstimateLifetime(r.Disk.Written-m.writtenAtFirstPoll, elapsed)
	}
	r.Problems = r.findProblems(m.WatchdogRequired, m.root.Problems()...)
	return r
}

// MinFreeBytes is the free disk space that a witness requires. The snapshots and the Raft log of a
// large cluster take on the order of 100 MB.
const MinFreeBytes = 200 << 20

// shortLifetimeYears is the estimated lifetime below which a flash disk should be replaced with a
// more durable one.
const shortLifetimeYears = 2

// findProblems returns the known problems and those that follow from the report, with severe
// problems first. The result is never nil.
func (r *Report) findProblems(watchdogRequired bool, known ...HardwareProblem) []HardwareProblem {
	out := append([]HardwareProblem{}, known...)
	if r.Restarts > 0 {
		out = append(out, HardwareProblem{
			Text: fmt.Sprintf("the appliance rebooted because the witness was unhealthy (reboots in a row: %d). "+
				"The appliance waits longer before each further reboot", r.Restarts),
			NextStep: "if the appliance forwards its log to a syslog server, look there for errors from before the " +
				"reboot. If the reboots continue, install another Quorate version or replace the machine",
		})
	}
	if r.Disk != nil {
		out = append(out, findDiskProblems(r.Disk)...)
	}
	if watchdogRequired && !r.HasActiveWatchdog {
		out = append(out, HardwareProblem{
			Severe:   true,
			Text:     "no watchdog is armed, so the machine will not restart if it hangs",
			NextStep: "load the machine's watchdog driver or the softdog kernel module, and restart the witness",
		})
	}
	out = append(out, findPowerProblems(r.Power)...)
	for _, temperature := range r.Temperatures {
		if temperature.Hot {
			out = append(out, HardwareProblem{
				Severe: true,
				Text: fmt.Sprintf("the machine is too hot: sensor %s reads %.0f °C",
					temperature.Sensor, temperature.Celsius),
				NextStep: "improve the cooling of the machine",
			})
		}
	}
	slices.SortStableFunc(out, func(a, b HardwareProblem) int { return boolToInt(!a.Severe) - boolToInt(!b.Severe) })
	return out
}

// findDiskProblems returns the problems of the disk that holds the data directory.
func findDiskProblems(disk *Disk) []HardwareProblem {
	var out []HardwareProblem
	if disk.ReadOnly {
		out = append(out, HardwareProblem{
			Severe: true,
			Text:   "the data directory is read-only, so the witness cannot vote and serves only reads",
			NextStep: "if the disk has failed, replace it and add this witness to the witness cluster again. To find " +
				"out, check the kernel log for disk errors:",
			Command: "dmesg --level=err,warn",
		})
	}
	isNearlyFull := disk.Free >= 0 && disk.Free < MinFreeBytes // Free is -1 if it is unknown.
	if isNearlyFull && !disk.ReadOnly {
		out = append(out, HardwareProblem{
			Severe: true,
			Text: fmt.Sprintf(
				"only %d MB are free for the data directory. If the disk fills up, the witness will stop voting",
				disk.Free>>20,
			),
			NextStep: "free up disk space, starting with the largest directories:",
			Command:  "du -xh / | sort -h | tail -20",
		})
	}
	if disk.WearPercent >= 90 || disk.SpareLow {
		out = append(out, HardwareProblem{
			Severe: true,
			Text:   fmt.Sprintf("disk %s is worn out (%d%% of its rated life used)", disk.Name, disk.WearPercent),
			NextStep: "set up a new witness on a new disk. Then run `witnessctl witness replace` to replace this " +
				"witness with the new one",
		})
	}
	if disk.MinLifetimeYears > 0 && disk.MinLifetimeYears < shortLifetimeYears {
		out = append(out, HardwareProblem{
			Text: fmt.Sprintf("flash disk %s may last only %.1f years at %d MB of writes per day",
				disk.Name, disk.MinLifetimeYears, disk.WrittenPerDay/1e6),
			NextStep: "find out what writes to the disk, or move the data directory to a disk with higher endurance",
		})
	}
	return out
}

// findPowerProblems returns the problems with the supply voltage and with CPU throttling.
func findPowerProblems(power Power) []HardwareProblem {
	var out []HardwareProblem
	if power.Low {
		out = append(out, HardwareProblem{
			Severe:   true,
			Text:     "the supply voltage is too low, which can corrupt SD cards and crash the machine",
			NextStep: "use the power supply that the manufacturer recommends, and a short cable",
		})
	}
	if power.WasLow && !power.Low {
		out = append(out, HardwareProblem{
			Text:     "the supply voltage was too low at least once since the machine booted",
			NextStep: "use the power supply that the manufacturer recommends, and a short cable",
		})
	}
	if power.Throttled {
		out = append(out, HardwareProblem{
			Text:     "the CPU is throttled because of overheating or insufficient power",
			NextStep: "improve the cooling, or use a stronger power supply",
		})
	}
	return out
}

// Summary formats the model, the watchdog, the highest temperature and the disk as one line for
// status output.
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
