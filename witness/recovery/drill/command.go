package drill

import (
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/message"
	"github.com/quorate/quorate/witness/recovery"
)

// Schedule is the leader's word when a drill comes next, and what became of the date before if it was not kept.
type Schedule struct {
	Occurrence Occurrence    `json:"date"` // its Version is that of the date which it replaces
	Outcome    string        `json:"verdict,omitempty"`
	Reason     string        `json:"why,omitempty"`
	ClockJump  time.Duration `json:"jump,omitempty"` // of the wall clock
}

// Announce warns of a drill, or with Held says why it cannot begin.
type Announce struct {
	Drill         string `json:"drill"`
	Version       uint64 `json:"version"`
	BlockedReason string `json:"held,omitempty"`
}

// Start starts a drill that [View.BuildExecution] has made.
type Start struct {
	Start   recovery.StartCommand `json:"start"`
	Subject string                `json:"subject,omitempty"` // see Run
	Version uint64                `json:"version,omitempty"` // of the date that it keeps; 0 = by hand, which leaves the calendar alone
	Wall    int64                 `json:"wall,omitempty"`    // by the clock that found it due
}

// Finish writes the result of the drill whose execution has ended.
type Finish struct {
	Execution uint64 `json:"execution"`
}

// Skip leaves the next date of a drill out.
type Skip struct {
	Drill       string `json:"drill"`
	ScheduledAt int64  `json:"from,omitempty"` // the date that is meant; 0 = whichever is next
	By          string `json:"by"`
	Reason      string `json:"reason"`
}

// AddNote records a note.
type AddNote struct {
	Note Note `json:"note"`
}

func (Schedule) CommandName() string { return "drill-schedule" }
func (Announce) CommandName() string { return "drill-announce" }
func (Start) CommandName() string    { return "drill-begin" }
func (Finish) CommandName() string   { return "drill-close" }
func (Skip) CommandName() string     { return "drill-skip" }
func (AddNote) CommandName() string  { return "report-note" }

func (c Start) Requester() (by string, what message.Message) {
	return c.Start.Execution.Who.By, message.New("command.run-drill", "drill", textutil.TruncateName(c.Start.Execution.Drill))
}

func (c Skip) Requester() (by string, what message.Message) {
	return c.By, message.New("command.skip-drill", "drill", c.Drill)
}

func (c AddNote) Requester() (by string, what message.Message) {
	return c.Note.Who.By, message.New("command.add-note", "report", c.Note.ReportID)
}
