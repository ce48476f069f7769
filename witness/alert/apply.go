package alert

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// Revision is the leader's word on an alert: it raises, changes or ends one.
type Revision struct {
	ID      uint64 `json:"id,omitempty"`      // 0 raises one
	Version uint64 `json:"version,omitempty"` // that the leader has looked at
	Assessment
	NotificationType string   `json:"why,omitempty"` // of a new notice; "" = none
	Receivers        []string `json:"to,omitempty"`  // receivers to which the newest notice is owed from now on
}

// Delivered says that a receiver has taken a notice.
type Delivered struct {
	Alert        uint64 `json:"alert"`
	Notification int    `json:"notice"`
	Receiver     string `json:"receiver"`
	Via          string `json:"via"` // the witness that sent it
}

// Acknowledge says that a person sees to an alert, or has.
type Acknowledge struct {
	Alert uint64            `json:"alert"`
	Who   entry.Attribution `json:"who"`
}

func (Revision) CommandName() string    { return "alert-revise" }
func (Delivered) CommandName() string   { return "alert-delivered" }
func (Acknowledge) CommandName() string { return "alert-acknowledge" }

// Requester implements [entry.Attributable].
func (c Acknowledge) Requester() (by string, what message.Message) {
	return c.Who.By, message.New("command.acknowledge", "alert", c.Alert)
}

// Tx is one entry while it is applied to the board.
type Tx struct {
	*entry.Tx
	Alerts *State
	Drills DrillHooks
}

// DrillHooks is what a test alert causes in the drill that it belongs to, in the same entry. Neither fails.
type DrillHooks interface {
	RecordTestAlertDelivery(execution uint64, receiver, via string) // via is "" for one that has not taken it
	AcknowledgeTestAlert(execution uint64, who entry.Attribution)
}

// Commands are those of this room.
var Commands = []entry.Handler[Tx]{
	entry.NewHandler(Tx.revise),
	entry.NewHandler(Tx.delivered),
	entry.NewHandler(Tx.acknowledge),
}

// Timestamp is when something is done to a board.
type Timestamp struct {
	Index   uint64 // rises with each; never 0
	Wall    int64  // Unix milliseconds
	Elapsed entry.Time
}

func (tx Tx) revise(c Revision) {
	a, err := tx.Alerts.ApplyRevision(c, Timestamp{tx.Entry.Index, tx.State.Wall, tx.State.Elapsed()})
	if tx.Err = err; err != nil || c.NotificationType == "" {
		return
	}
	if !a.IsOpen() {
		open := time.Duration(a.ResolvedAt-a.Since) * time.Millisecond
		tx.say(a, c.NotificationType, entry.SeverityInfo, message.New("alert.closed",
			"alert", a.ID, "root", a.RootCause, "change", c.NotificationType, "open_seconds", open))
		return
	}
	level := entry.SeverityWarn
	if a.Severity == Info {
		level = entry.SeverityInfo
	}
	lead := a.WorstCondition()
	tx.say(a, c.NotificationType, level, message.New("alert.changed",
		"alert", a.ID, "root", a.RootCause, "change", c.NotificationType, "severity", a.Severity,
		"subject", lead.unnamedSubject(), "text", lead.Text))
}

func (tx Tx) delivered(c Delivered) {
	a, err := tx.Alerts.RecordDelivery(c, tx.State.Wall)
	if tx.Err = err; err != nil {
		return
	}
	tx.say(a, "delivered", entry.SeverityInfo, message.New("alert.delivered",
		"alert", a.ID, "root", a.RootCause, "notice", c.Notification, "receiver", c.Receiver,
		"witness", textutil.TruncateName(c.Via)))
	if execution, ok := a.drill(); ok && a.IsOpen() {
		tx.Drills.RecordTestAlertDelivery(execution, c.Receiver, textutil.TruncateName(c.Via))
	}
}

func (tx Tx) acknowledge(c Acknowledge) {
	old := tx.Alerts.Alert(c.Alert)
	switch {
	case old == nil:
		tx.Err = entry.Errorf(entry.CodeNotFound, "alert %d does not exist. Run `witnessctl alert list` to see the open alerts", c.Alert)
	case old.IsAcknowledged(): // the first has it
	default:
		a := *old
		a.Version, a.Ack = tx.Entry.Index, &Ack{Who: c.Who.Truncated(), Wall: tx.State.Wall, Notification: a.Notification}
		tx.Alerts.put(&a)
		tx.say(&a, "acknowledged", entry.SeverityInfo, message.New("alert.acknowledged",
			"alert", a.ID, "root", a.RootCause, "by", a.Ack.Who.String(),
			"after_seconds", time.Duration(a.Ack.Wall-a.RaisedAt)*time.Millisecond, "reason", a.Ack.Who.Reason))
		if execution, ok := a.drill(); ok {
			for _, d := range a.Deliveries {
				if d.LastDelivered == 0 {
					tx.Drills.RecordTestAlertDelivery(execution, d.Receiver, "")
				}
			}
			tx.Drills.AcknowledgeTestAlert(execution, a.Ack.Who)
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

// ApplyRevision applies c, and returns the alert as it is then. It refuses what was concluded from another version.
func (b *State) ApplyRevision(c Revision, now Timestamp) (*Alert, *entry.Error) {
	old, _ := b.open.Get(c.RootCause)
	a := *cmp.Or(old, &Alert{})
	switch {
	case a.ID != c.ID || a.Version != c.Version:
		return nil, entry.Errorf(entry.CodeConflict, "the Raft leader's update to an alert was ignored. The update is based on an outdated version "+
			"of the alert")
	case len(c.Conditions) == 0 || len(c.Conditions) > maxWorst || level(c.Severity) < 0 || len(c.Receivers) > maxReceivers || (old == nil) != (c.NotificationType == NotificationRaised),
		!slices.Contains([]string{"", NotificationRaised, NotificationWorsened, NotificationEscalated, NotificationFlapping, NotificationReminder, NotificationResolved}, c.NotificationType):
		return nil, entry.Errorf(entry.CodeInvalid, "the Raft leader's update to an alert is malformed and was ignored")
	}
	a.Assessment, a.Version = c.Assessment, now.Index
	if c.NotificationType != "" {
		a.Notification, a.NotificationType, a.LastNotifiedAt = a.Notification+1, c.NotificationType, now.Elapsed
	}
	switch lead := a.WorstCondition(); c.NotificationType {
	case NotificationRaised:
		a.ID, a.RaisedAt = now.Index, now.Wall
		fallthrough
	case NotificationWorsened, NotificationEscalated:
		if old == nil || old.IsAcknowledged() {
			a.AwaitingAckSince = now.Elapsed
		}
		stage := Stage{Kind: lead.Kind, Severity: lead.Severity, Cluster: lead.Cluster, Site: lead.Site, Tier: lead.Tier, Notification: a.Notification, Wall: now.Wall}
		a.Stages, a.PhaseStartedAt = append(slices.Clone(a.Stages[:min(len(a.Stages), MaxStages-1)]), stage), now.Elapsed
	case NotificationResolved:
		a.ResolvedAt, a.PhaseStartedAt, a.Subjects = now.Wall, now.Elapsed, nil
	}
	for _, receiver := range c.Receivers {
		d := a.Delivery(receiver)
		d.LastDue = a.Notification
		a.setDelivery(d)
	}
	b.put(&a)
	b.forget()
	return &a, nil
}

// RecordDelivery applies c at a wall time, and returns the alert as it is then.
func (b *State) RecordDelivery(c Delivered, wall int64) (*Alert, *entry.Error) {
	a := *cmp.Or(b.Alert(c.Alert), &Alert{})
	d := a.Delivery(c.Receiver)
	if c.Notification <= d.LastDelivered || c.Notification > a.Notification || d.LastDue == 0 {
		return nil, entry.Errorf(entry.CodeConflict, "cannot mark notification %d of alert %d as delivered to receiver %s. The notification is not "+
			"waiting for delivery to that receiver", c.Notification, c.Alert, textutil.TruncateName(c.Receiver))
	}
	d.FirstDelivered = cmp.Or(d.FirstDelivered, c.Notification)
	d.LastDelivered, d.FirstDeliveredAt, d.LastDeliveredAt, d.Via = c.Notification, cmp.Or(d.FirstDeliveredAt, wall), wall, textutil.TruncateName(c.Via)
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
