package alert

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// Revision is the command with which the Raft leader raises, updates or resolves an alert.
type Revision struct {
	ID uint64 `json:"id,omitempty"` // ID identifies the alert to update. Zero raises a new alert.
	// Version is the version of the alert on which the leader based this revision.
	Version uint64 `json:"version,omitempty"`
	Assessment
	// NotificationType is the type of the new notification, or "" if the revision creates none.
	NotificationType string `json:"why,omitempty"`
	// Receivers names the receivers that must get the alert's latest notification from now on.
	Receivers []string `json:"to,omitempty"`
}

// Delivered is the command that records that a receiver has accepted a notification.
type Delivered struct {
	Alert        uint64 `json:"alert"`
	Notification int    `json:"notice"`
	Receiver     string `json:"receiver"`
	Via          string `json:"via"` // Via is the witness that sent the notification.
}

// Acknowledge is the command that records that an operator is handling an alert, or has handled it.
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

// Tx is the context in which one Raft log entry is applied to the alert state.
type Tx struct {
	*entry.Tx
	Alerts *State
	Drills DrillHooks
}

// DrillHooks reports the progress of a test alert to the drill that raised it, within the same Raft
// log entry. Neither method can fail.
type DrillHooks interface {
	// RecordTestAlertDelivery records that the witness via delivered the test alert to a receiver.
	// An empty via means that the receiver has not accepted the alert.
	RecordTestAlertDelivery(execution uint64, receiver, via string)
	// AcknowledgeTestAlert records who acknowledged the test alert.
	AcknowledgeTestAlert(execution uint64, who entry.Attribution)
}

// Commands lists the handlers for the commands of this package.
var Commands = []entry.Handler[Tx]{
	entry.NewHandler(Tx.applyRevision),
	entry.NewHandler(Tx.applyDelivered),
	entry.NewHandler(Tx.applyAcknowledge),
}

// Timestamp is the time at which a change is applied to a [State].
type Timestamp struct {
	Index uint64 // Index increases with every change, and is never 0.
	Wall  int64  // Wall is the wall time in Unix milliseconds.
	// Elapsed is the time on a monotonic clock, such as that of the Raft log.
	Elapsed entry.Time
}

// applyRevision applies a revision, and emits an event if the revision creates a notification.
func (tx Tx) applyRevision(c Revision) {
	a, err := tx.Alerts.ApplyRevision(c, Timestamp{tx.Entry.Index, tx.State.Wall, tx.State.Elapsed()})
	tx.Err = err
	if err != nil || c.NotificationType == "" {
		return
	}
	if !a.IsOpen() {
		openFor := time.Duration(a.ResolvedAt-a.Since) * time.Millisecond
		tx.emitEvent(a, c.NotificationType, entry.SeverityInfo, message.New("alert.closed",
			"alert", a.ID, "root", a.RootCause, "change", c.NotificationType, "open_seconds", openFor))
		return
	}
	eventSeverity := entry.SeverityWarn
	if a.Severity == Info {
		eventSeverity = entry.SeverityInfo
	}
	worst := a.WorstCondition()
	tx.emitEvent(a, c.NotificationType, eventSeverity, message.New("alert.changed",
		"alert", a.ID, "root", a.RootCause, "change", c.NotificationType, "severity", a.Severity,
		"subject", worst.unnamedSubject(), "text", worst.Text))
}

// applyDelivered records a delivery and emits an event. The delivery of an open test alert is also
// reported to its drill.
func (tx Tx) applyDelivered(c Delivered) {
	a, err := tx.Alerts.RecordDelivery(c, tx.State.Wall)
	tx.Err = err
	if err != nil {
		return
	}
	tx.emitEvent(a, "delivered", entry.SeverityInfo, message.New("alert.delivered",
		"alert", a.ID, "root", a.RootCause, "notice", c.Notification, "receiver", c.Receiver,
		"witness", textutil.TruncateName(c.Via)))
	if execution, ok := a.drillExecution(); ok && a.IsOpen() {
		tx.Drills.RecordTestAlertDelivery(execution, c.Receiver, textutil.TruncateName(c.Via))
	}
}

// applyAcknowledge marks an alert as acknowledged and emits an event. For a test alert, it also
// tells the drill which receivers never accepted the alert, and who acknowledged it.
func (tx Tx) applyAcknowledge(c Acknowledge) {
	old := tx.Alerts.Alert(c.Alert)
	switch {
	case old == nil:
		tx.Err = entry.Errorf(entry.CodeNotFound,
			"alert %d does not exist. Run `witnessctl alert list` to see the open alerts", c.Alert)
	case old.IsAcknowledged():
		// The first acknowledgment stays in effect.
	default:
		a := *old
		a.Version = tx.Entry.Index
		a.Ack = &Ack{Who: c.Who.Truncated(), Wall: tx.State.Wall, Notification: a.Notification}
		tx.Alerts.putAlert(&a)
		tx.emitEvent(&a, "acknowledged", entry.SeverityInfo, message.New("alert.acknowledged",
			"alert", a.ID, "root", a.RootCause, "by", a.Ack.Who.String(),
			"after_seconds", time.Duration(a.Ack.Wall-a.RaisedAt)*time.Millisecond, "reason", a.Ack.Who.Reason))
		if execution, ok := a.drillExecution(); ok {
			for _, d := range a.Deliveries {
				if d.LastDelivered == 0 {
					tx.Drills.RecordTestAlertDelivery(execution, d.Receiver, "")
				}
			}
			tx.Drills.AcknowledgeTestAlert(execution, a.Ack.Who)
		}
	}
}

// emitEvent emits an event of the kind "alert-" + action. The event names a cluster only if the
// alert concerns nothing else, so that a user who may read one cluster learns nothing about others.
// [Alert.Scope] lists the alert's clusters, and is empty if the alert concerns more than clusters.
func (tx Tx) emitEvent(a *Alert, action, severity string, text message.Message) {
	ev := entry.Event{Kind: "alert-" + action, Severity: severity, Message: text}
	if len(a.Scope()) == 1 {
		ev.Cluster = a.Clusters[0]
	}
	tx.Emit(ev)
}

// isWellFormed reports whether a revision is within the size limits and has a known severity and
// notification type. isNew says that no alert is open for its root cause: exactly in that case, the
// revision must raise one.
func (c Revision) isWellFormed(isNew bool) bool {
	if len(c.Conditions) == 0 || len(c.Conditions) > maxListedConditions {
		return false
	}
	if severityIndex(c.Severity) < 0 || len(c.Receivers) > maxReceivers {
		return false
	}
	switch c.NotificationType {
	case NotificationRaised:
		return isNew
	case "", NotificationWorsened, NotificationEscalated, NotificationFlapping, NotificationReminder,
		NotificationResolved:
		return !isNew
	}
	return false
}

// ApplyRevision raises, updates or resolves the alert for the root cause of c, and returns the
// resulting alert. A revision that raises, worsens or escalates the alert adds a stage to its
// severity history. Each receiver in c is marked as due for the latest notification, which is sent
// later.
//
// It returns a conflict error if c is based on another version of the alert, so that an outdated
// revision cannot overwrite a newer change. It returns an invalid error if c is malformed.
func (b *State) ApplyRevision(c Revision, now Timestamp) (*Alert, *entry.Error) {
	old, _ := b.open.Get(c.RootCause)
	a := *cmp.Or(old, &Alert{})
	switch {
	case a.ID != c.ID || a.Version != c.Version:
		return nil, entry.Errorf(entry.CodeConflict,
			"an automatic update to an alert was skipped, because the alert changed in the meantime. "+
				"No action is needed")
	case !c.isWellFormed(old == nil):
		return nil, entry.Errorf(entry.CodeInvalid, "internal error: an update to an alert is malformed and was "+
			"ignored. Report this as a bug")
	}
	a.Assessment = c.Assessment
	a.Version = now.Index
	if c.NotificationType != "" {
		a.Notification++
		a.NotificationType = c.NotificationType
		a.LastNotifiedAt = now.Elapsed
	}
	switch worst := a.WorstCondition(); c.NotificationType {
	case NotificationRaised:
		a.ID = now.Index
		a.RaisedAt = now.Wall
		fallthrough
	case NotificationWorsened, NotificationEscalated:
		if old == nil || old.IsAcknowledged() {
			a.AwaitingAckSince = now.Elapsed
		}
		stage := Stage{
			Kind:         worst.Kind,
			Severity:     worst.Severity,
			Cluster:      worst.Cluster,
			Site:         worst.Site,
			Tier:         worst.Tier,
			Notification: a.Notification,
			Wall:         now.Wall,
		}
		// If the history is full, the new stage replaces the last one.
		keptStages := a.Stages[:min(len(a.Stages), MaxStages-1)]
		a.Stages = append(slices.Clone(keptStages), stage)
		a.PhaseStartedAt = now.Elapsed
	case NotificationResolved:
		a.ResolvedAt = now.Wall
		a.PhaseStartedAt = now.Elapsed
		a.Subjects = nil
	}
	for _, receiver := range c.Receivers {
		d := a.Delivery(receiver)
		d.LastDue = a.Notification
		a.setDelivery(d)
	}
	b.putAlert(&a)
	b.evictResolvedAlerts()
	return &a, nil
}

// RecordDelivery records that a receiver accepted a notification at the given wall time, in Unix
// milliseconds, and returns the updated alert. It returns a conflict error if that notification is
// not waiting for delivery to the receiver.
//
// The notifications of an alert are numbered from 1, and a.Notification is the latest. LastDue is 0
// for a receiver that was never due to get one.
func (b *State) RecordDelivery(c Delivered, wall int64) (*Alert, *entry.Error) {
	a := *cmp.Or(b.Alert(c.Alert), &Alert{})
	d := a.Delivery(c.Receiver)
	if c.Notification <= d.LastDelivered || c.Notification > a.Notification || d.LastDue == 0 {
		return nil, entry.Errorf(entry.CodeConflict,
			"the delivery was not recorded, because the notification is not pending. No action is needed. Details: "+
				"notification %d of alert %d, receiver %s",
			c.Notification, c.Alert, textutil.TruncateName(c.Receiver))
	}
	d.FirstDelivered = cmp.Or(d.FirstDelivered, c.Notification)
	d.LastDelivered = c.Notification
	d.FirstDeliveredAt = cmp.Or(d.FirstDeliveredAt, wall)
	d.LastDeliveredAt = wall
	d.Via = textutil.TruncateName(c.Via)
	a.setDelivery(d)
	b.putAlert(&a)
	return &a, nil
}

// setDelivery adds or replaces the delivery record for the receiver of d. It copies the list first,
// because older versions of the alert share it.
func (a *Alert) setDelivery(d Delivery) {
	a.Deliveries = slices.Clone(a.Deliveries)
	if i := slices.IndexFunc(a.Deliveries, func(o Delivery) bool { return o.Receiver == d.Receiver }); i >= 0 {
		a.Deliveries[i] = d
	} else {
		a.Deliveries = append(a.Deliveries, d)
	}
}
