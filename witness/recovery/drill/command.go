package drill

import (
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/message"
	"github.com/quorate/quorate/witness/recovery"
)

// Schedule is the command with which the Raft leader sets the next occurrence of a drill. If the
// drill did not run at the previous occurrence, Outcome and Reason record why.
type Schedule struct {
	// Occurrence is the new occurrence. Its Version is that of the occurrence that it replaces.
	Occurrence Occurrence `json:"date"`
	Outcome    string     `json:"verdict,omitempty"`
	Reason     string     `json:"why,omitempty"`
	// ClockJump is how far the leader's wall clock has jumped, or 0.
	ClockJump time.Duration `json:"jump,omitempty"`
}

// Announce is the command that announces an upcoming drill. If BlockedReason is set, it instead
// records why a due drill cannot start. Version must match the drill's current occurrence.
type Announce struct {
	Drill         string `json:"drill"`
	Version       uint64 `json:"version"`
	BlockedReason string `json:"held,omitempty"`
}

// Start is the command that starts a drill. [View.BuildStart] creates it.
type Start struct {
	Start   recovery.StartCommand `json:"start"`
	Subject string                `json:"subject,omitempty"` // Subject becomes [Run.Subject].
	// Version is the version of the occurrence for which the drill runs. It is 0 for a manual run,
	// which does not affect the schedule.
	Version uint64 `json:"version,omitempty"`
	// Wall is the time at which the leader found the drill due, in Unix milliseconds.
	Wall int64 `json:"wall,omitempty"`
}

// Finish is the command that records the result of a drill whose execution has ended.
type Finish struct {
	Execution uint64 `json:"execution"`
}

// Skip is the command with which an operator skips the next scheduled run of a drill.
type Skip struct {
	Drill string `json:"drill"`
	// ScheduledAt is the start time of the run to skip, in Unix milliseconds. The value 0 selects
	// the next run, whenever it is.
	ScheduledAt int64  `json:"from,omitempty"`
	By          string `json:"by"`
	Reason      string `json:"reason"`
}

// AddNote is the command that adds a note to the report of an execution or a drill result.
type AddNote struct {
	Note Note `json:"note"`
}

func (Schedule) CommandName() string { return "drill-schedule" }
func (Announce) CommandName() string { return "drill-announce" }
func (Start) CommandName() string    { return "drill-begin" }
func (Finish) CommandName() string   { return "drill-close" }
func (Skip) CommandName() string     { return "drill-skip" }
func (AddNote) CommandName() string  { return "report-note" }

// Requester returns who asked for the drill, and a description of the request.
func (c Start) Requester() (by string, what message.Message) {
	return c.Start.Execution.Who.By, message.New("command.run-drill", "drill",
		textutil.TruncateName(c.Start.Execution.Drill))
}

// Requester returns who asked to skip the drill, and a description of the request.
func (c Skip) Requester() (by string, what message.Message) {
	return c.By, message.New("command.skip-drill", "drill", c.Drill)
}

// Requester returns the author of the note, and a description of the request.
func (c AddNote) Requester() (by string, what message.Message) {
	return c.Note.Who.By, message.New("command.add-note", "report", c.Note.ReportID)
}
