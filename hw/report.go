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
	Board     Board      `json:"board"`
	Protected bool       `json:"protected" doc:"a watchdog restarts the machine if it hangs"`
	Watchdogs []Watchdog `json:"watchdogs"`
	LastEnd   Ending     `json:"last_end,omitempty" enum:"orderly,killed,watchdog,abrupt" doc:"how the witness ended the last time"`
	Restarts  int        `json:"restarts,omitempty" doc:"how often in a row an appliance was started again because its witness was not well"`
	Heat      []Heat     `json:"heat"`
	Power     Power      `json:"power"`
	Disk      *Disk      `json:"disk,omitempty" doc:"that holds the data directory; absent if it is in memory"`
	Clock     Clock      `json:"clock"`
	LEDs      []string   `json:"leds"`
	Button    string     `json:"button,omitempty" doc:"input devices of the buttons"`
	Secure    SecureBoot `json:"secure_boot,omitempty" enum:"on,off,setup" doc:"what the firmware says of UEFI Secure Boot; setup: it waits for keys"`
	Troubles  []Trouble  `json:"troubles" doc:"the grave ones first"`
}

// Trouble is something about the machine that a person should know.
type Trouble struct {
	Grave bool   `json:"grave" doc:"the witness cannot do its part, or soon will not"`
	Text  string `json:"text"`
	Do    string `json:"do" doc:"what to do about it"`
	Run   string `json:"run,omitempty" doc:"command for this machine that belongs to it"`
}

// Monitor keeps what can only be known by looking more than once.
type Monitor struct {
	root Root
	dir  string
	// Wanted says that somebody asked for a watchdog. That there is none is a
	// trouble only then.
	Wanted  bool
	LastEnd Ending

	began time.Time
	mu    sync.Mutex
	steps Steps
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

// Look is called about once a minute, with time.Now().
func (m *Monitor) Look(now time.Time) Report {
	r := Report{
		Board: m.root.Board(), Watchdogs: append([]Watchdog{}, m.root.Watchdogs()...), LastEnd: m.LastEnd,
		Restarts: m.root.Restarts(), Heat: append([]Heat{}, m.root.Heat()...), Power: m.root.Power(), Disk: m.root.diskOf(m.dir),
		LEDs: append([]string{}, m.root.LEDs()...), Button: strings.Join(m.root.Buttons(), " "), Secure: m.root.SecureBoot(),
	}
	r.Protected = slices.ContainsFunc(r.Watchdogs, func(w Watchdog) bool { return w.Active })
	synced, offset := kernelClock()

	m.mu.Lock()
	defer m.mu.Unlock()
	m.steps.Look(now, now.Sub(m.began))
	r.Clock = Clock{RTC: m.root.RTC(), Synced: synced, Offset: offset.Seconds(), Steps: m.steps.Count, Jumped: m.steps.Last.Seconds()}
	m.low = m.low || r.Power.WasLow
	r.Power.WasLow = m.low
	if m.since.IsZero() {
		m.since = now
		if r.Disk != nil {
			m.from = r.Disk.Written
		}
	}
	if past := now.Sub(m.since); r.Disk != nil && past >= settled {
		r.Disk.Forecast(r.Disk.Written-m.from, past)
	}
	r.Troubles = r.troubles(m.Wanted, m.root.Troubles()...)
	return r
}

// NeedFree is how many bytes a witness must have free on its disk: snapshots and log of a
// large cluster take some 100 MB.
const NeedFree = 200 << 20

// shortLife is when a card should be replaced by one that lasts.
const shortLife = 2 // years

func (r *Report) troubles(wanted bool, known ...Trouble) []Trouble {
	out := append([]Trouble{}, known...)
	// Behind a dollar stands the command that belongs to it.
	add := func(when, grave bool, do, format string, args ...any) {
		if when {
			text, run, _ := strings.Cut(do, " $ ")
			out = append(out, Trouble{grave, fmt.Sprintf(format, args...), text, run})
		}
	}
	add(r.Restarts > 0, false, "look at what its console said before, which a server with `syslog` has kept; install another version, or replace the machine",
		"its machine was started again because the witness was not well (%d in a row), and waits longer each time", r.Restarts)
	if d := r.Disk; d != nil {
		add(d.ReadOnly, true, "after a fault of the disk, which the kernel's log tells of, replace it and let the witness join again: $ dmesg --level=err,warn", "its data directory takes no writes any more: it votes on nothing and only answers reads")
		add(d.Free >= 0 && d.Free < NeedFree && !d.ReadOnly, true, "remove what nobody needs; this shows what is largest: $ du -xh / | sort -h | tail -20",
			"only %d MB are free for its data: a witness whose disk is full takes part in nothing", d.Free>>20)
		add(d.Worn >= 90 || d.Spare, true, "replace the disk; `witnessctl member replace` keeps the vote", "its disk %s is worn out: %d %% of its life is used", d.Name, d.Worn)
		add(d.YearsMin > 0 && d.YearsMin < shortLife, false, "find out what writes there, or move the data directory to a disk that stands more", "its card %s may last only %.1f years at %d MB a day", d.Name, d.YearsMin, d.PerDay/1e6)
	}
	add(wanted && !r.Protected, true, "load the driver of its watchdog, or softdog, and start the witness again", "no watchdog protects it: if it hangs, it stays so")
	add(r.Power.Low, true, "use the power supply that its maker names, and a short cable", "its power supply is too weak: the voltage drops, which damages cards and stops machines")
	add(r.Power.WasLow && !r.Power.Low, false, "use the power supply that its maker names, and a short cable", "its power supply was too weak for a while")
	add(r.Power.Throttled, false, "give it air, or a better power supply", "its processor is slowed down, for heat or for want of power")
	for _, h := range r.Heat {
		add(h.Hot, true, "give it air", "it is too hot: %s has %.0f °C", h.Sensor, h.Celsius)
	}
	slices.SortStableFunc(out, func(a, b Trouble) int { return rank(!a.Grave) - rank(!b.Grave) })
	return out
}

// Text words a report in one line, for a status.
func (r *Report) Text() string {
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
		parts = append(parts, "unprotected: no watchdog restarts it if it hangs")
	}
	hottest := Heat{}
	for _, h := range r.Heat {
		if h.Celsius > hottest.Celsius {
			hottest = h
		}
	}
	if hottest.Celsius > 0 {
		parts = append(parts, fmt.Sprintf("%.0f °C", hottest.Celsius))
	}
	if d := r.Disk; d != nil {
		text := "disk " + d.Name
		if d.PerDay > 0 {
			text += fmt.Sprintf(" takes %.1f MB a day", float64(d.PerDay)/1e6)
		}
		if d.YearsMin > 0 {
			text += fmt.Sprintf(" and lasts %.0f years or more", d.YearsMin)
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, ", ")
}
