package alert

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// Revise is the leader's word on an alert: it raises, changes or ends one.
type Revise struct {
	ID      uint64 `json:"id,omitempty"`      // 0 raises one
	Version uint64 `json:"version,omitempty"` // that the leader has looked at
	Verdict
	Why string   `json:"why,omitempty"` // of a new notice; "" = none
	To  []string `json:"to,omitempty"`  // receivers to which the newest notice is owed from now on
}

// Delivered says that a receiver has taken a notice.
type Delivered struct {
	Alert    uint64 `json:"alert"`
	Notice   int    `json:"notice"`
	Receiver string `json:"receiver"`
	Via      string `json:"via"` // the witness that sent it
}

// Acknowledge says that a person sees to an alert, or has.
type Acknowledge struct {
	Alert uint64            `json:"alert"`
	Who   entry.Attribution `json:"who"`
}

func (Revise) CommandName() string      { return "alert-revise" }
func (Delivered) CommandName() string   { return "alert-delivered" }
func (Acknowledge) CommandName() string { return "alert-acknowledge" }

// Requester implements [entry.Attributable].
func (c Acknowledge) Requester() (by string, what message.Message) {
	return c.Who.By, message.New("command.acknowledge", "alert", c.Alert)
}

// Tx is one entry while it is applied to the board.
type Tx struct {
	*entry.Tx
	Board  *Board
	Drills Drills
}

// Drills is what a test alert causes in the drill that it belongs to, in the same entry. Neither fails.
type Drills interface {
	Paged(execution uint64, receiver, via string) // via is "" for one that has not taken it
	Acknowledged(execution uint64, who entry.Attribution)
}

// Commands are those of this room.
var Commands = []entry.Handler[Tx]{
	entry.NewHandler(Tx.revise),
	entry.NewHandler(Tx.delivered),
	entry.NewHandler(Tx.acknowledge),
}

// Moment is when something is done to a board.
type Moment struct {
	Index   uint64 // rises with each; never 0
	Wall    int64  // Unix milliseconds
	Elapsed entry.Time
}

func (tx Tx) revise(c Revise) {
	a, err := tx.Board.Revise(c, Moment{tx.Entry.Index, tx.State.Wall, tx.State.Elapsed()})
	if tx.Err = err; err != nil || c.Why == "" {
		return
	}
	if !a.Open() {
		open := time.Duration(a.Ended-a.Since) * time.Millisecond
		tx.say(a, c.Why, entry.SeverityInfo, message.New("alert.closed",
			"alert", a.ID, "root", a.Root, "change", c.Why, "open_seconds", open))
		return
	}
	level := entry.SeverityWarn
	if a.Severity == Info {
		level = entry.SeverityInfo
	}
	lead := a.Lead()
	tx.say(a, c.Why, level, message.New("alert.changed",
		"alert", a.ID, "root", a.Root, "change", c.Why, "severity", a.Severity,
		"subject", lead.unnamedSubject(), "text", lead.Text))
}

func (tx Tx) delivered(c Delivered) {
	a, err := tx.Board.Delivered(c, tx.State.Wall)
	if tx.Err = err; err != nil {
		return
	}
	tx.say(a, "delivered", entry.SeverityInfo, message.New("alert.delivered",
		"alert", a.ID, "root", a.Root, "notice", c.Notice, "receiver", c.Receiver,
		"witness", textutil.Short(c.Via)))
	if execution, ok := a.drill(); ok && a.Open() {
		tx.Drills.Paged(execution, c.Receiver, textutil.Short(c.Via))
	}
}

func (tx Tx) acknowledge(c Acknowledge) {
	old := tx.Board.Alert(c.Alert)
	switch {
	case old == nil:
		tx.Err = entry.Errorf(entry.CodeNotFound, "alert %d does not exist. Run `witnessctl alert list` to see the open alerts", c.Alert)
	case old.Heeded(): // the first has it
	default:
		a := *old
		a.Version, a.Ack = tx.Entry.Index, &Ack{Who: c.Who.Truncated(), Wall: tx.State.Wall, Notice: a.Notice}
		tx.Board.put(&a)
		tx.say(&a, "acknowledged", entry.SeverityInfo, message.New("alert.acknowledged",
			"alert", a.ID, "root", a.Root, "by", a.Ack.Who.String(),
			"after_seconds", time.Duration(a.Ack.Wall-a.Raised)*time.Millisecond, "reason", a.Ack.Who.Reason))
		if execution, ok := a.drill(); ok {
			for _, d := range a.Deliveries {
				if d.Told == 0 {
					tx.Drills.Paged(execution, d.Receiver, "")
				}
			}
			tx.Drills.Acknowledged(execution, a.Ack.Who)
		}
	}
}

// say records an event. It names a cluster only if the alert is about nothing else: readers of one see no other.
func (tx Tx) say(a *Alert, what, level string, text message.Message) {
	ev := entry.Event{Kind: "alert-" + what, Severity: level, Message: text}
	if len(a.Scope()) == 1 {
		ev.Cluster = a.Clusters[0]
	}
	tx.Emit(ev)
}

// Revise applies c, and returns the alert as it is then. It refuses what was concluded from another version.
func (b *Board) Revise(c Revise, now Moment) (*Alert, *entry.Error) {
	old, _ := b.open.Get(c.Root)
	a := *cmp.Or(old, &Alert{})
	switch {
	case a.ID != c.ID || a.Version != c.Version:
		return nil, entry.Errorf(entry.CodeConflict, "the Raft leader's update to an alert was ignored. The update is based on an outdated version "+
			"of the alert")
	case len(c.Worst) == 0 || len(c.Worst) > maxWorst || level(c.Severity) < 0 || len(c.To) > maxReceivers || (old == nil) != (c.Why == Raised),
		!slices.Contains([]string{"", Raised, Worse, Louder, Flapping, Reminder, Resolved}, c.Why):
		return nil, entry.Errorf(entry.CodeInvalid, "the Raft leader's update to an alert is malformed and was ignored")
	}
	a.Verdict, a.Version = c.Verdict, now.Index
	if c.Why != "" {
		a.Notice, a.Why, a.At = a.Notice+1, c.Why, now.Elapsed
	}
	switch lead := a.Lead(); c.Why {
	case Raised:
		a.ID, a.Raised = now.Index, now.Wall
		fallthrough
	case Worse, Louder:
		if old == nil || old.Heeded() {
			a.Waits = now.Elapsed
		}
		stage := Stage{Kind: lead.Kind, Severity: lead.Severity, Cluster: lead.Cluster, Site: lead.Site, Tier: lead.Tier, Notice: a.Notice, Wall: now.Wall}
		a.Stages, a.Begun = append(slices.Clone(a.Stages[:min(len(a.Stages), MaxStages-1)]), stage), now.Elapsed
	case Resolved:
		a.Ended, a.Begun, a.Subjects = now.Wall, now.Elapsed, nil
	}
	for _, receiver := range c.To {
		d := a.Delivery(receiver)
		d.Owed = a.Notice
		a.setDelivery(d)
	}
	b.put(&a)
	b.forget()
	return &a, nil
}

// Delivered applies c at a wall time, and returns the alert as it is then.
func (b *Board) Delivered(c Delivered, wall int64) (*Alert, *entry.Error) {
	a := *cmp.Or(b.Alert(c.Alert), &Alert{})
	d := a.Delivery(c.Receiver)
	if c.Notice <= d.Told || c.Notice > a.Notice || d.Owed == 0 {
		return nil, entry.Errorf(entry.CodeConflict, "cannot mark notification %d of alert %d as delivered to receiver %s. The notification is not "+
			"waiting for delivery to that receiver", c.Notice, c.Alert, textutil.Short(c.Receiver))
	}
	d.From = cmp.Or(d.From, c.Notice)
	d.Told, d.First, d.Last, d.Via = c.Notice, cmp.Or(d.First, wall), wall, textutil.Short(c.Via)
	a.setDelivery(d)
	b.put(&a)
	return &a, nil
}

func (a *Alert) setDelivery(d Delivery) {
	a.Deliveries = slices.Clone(a.Deliveries)
	if i := slices.IndexFunc(a.Deliveries, func(o Delivery) bool { return o.Receiver == d.Receiver }); i >= 0 {
		a.Deliveries[i] = d
	} else {
		a.Deliveries = append(a.Deliveries, d)
	}
}
