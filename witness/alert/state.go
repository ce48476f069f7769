package alert

import (
	"context"
	"iter"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/kv"
)

// Alert groups all conditions (current problems) that have one root cause. It is raised once the
// problem has lasted long enough, and resolved once the problem has been gone for a while.
//
// A stored Alert is never modified, only replaced. Wall times are Unix milliseconds on the clock of
// the Raft leader.
type Alert struct {
	ID      uint64 `json:"id" doc:"ID of the alert, which is the Raft log index at which the alert was raised"`
	Version uint64 `json:"version" doc:"version number of the alert, which increases whenever the alert is updated or acknowledged"`
	Assessment

	RaisedAt       int64      `json:"raised" doc:"time at which the alert was raised, in Unix milliseconds"`
	ResolvedAt     int64      `json:"resolved,omitempty" doc:"time of resolution in Unix milliseconds; absent while the alert is open"`
	LastNotifiedAt entry.Time `json:"at" doc:"time of the last notification, for internal use; counted in nanoseconds on the witnesses' own clock, and not convertible to a date"`
	// PhaseStartedAt is the time at which the alert was last raised, worsened, escalated or
	// resolved, on the monotonic clock of the Raft log.
	PhaseStartedAt   entry.Time `json:"begun"`
	AwaitingAckSince entry.Time `json:"waits" doc:"time at which the alert started to wait for acknowledgment, for internal use; counted in nanoseconds on the witnesses' own clock, and not convertible to a date"`

	Notification     int    `json:"notification" doc:"sequence number of the latest notification"`
	NotificationType string `json:"notification_type" enum:"raised,worsened,escalated,flapping,reminder,resolved" doc:"type of the latest notification"`
	// Stages is the severity history, with one entry for when the alert was raised and one for each
	// time it worsened or escalated.
	Stages     []Stage    `json:"stages"`
	Ack        *Ack       `json:"acknowledged,omitempty"`
	Deliveries []Delivery `json:"deliveries,omitempty"`
}

// Assessment is the part of an alert that describes the problem, as the Raft leader last saw it.
type Assessment struct {
	RootCause  string      `json:"root" doc:"identifier of the problem that is the root cause of the alert, such as site-down/north"`
	Severity   string      `json:"severity" enum:"info,warning,critical" doc:"highest severity that the alert has reached"`
	Rank       int         `json:"rank" doc:"urgency of the alert as a number, where higher is more urgent; a new notification is sent when the number increases"`
	Since      int64       `json:"since" doc:"time at which the problem was first detected, in Unix milliseconds"`
	Flapping   bool        `json:"flapping,omitempty" doc:"true if the problem keeps appearing and disappearing; the alert stays open until that stops"`
	Conditions []Condition `json:"conditions" doc:"problems that were grouped in this alert at its last update. At most ten are listed, most severe first"`
	Subjects   []string    `json:"subjects,omitempty" doc:"identifiers of all problems that have been grouped in this alert; empty after the alert is resolved"`
	Clusters   []string    `json:"clusters,omitempty" doc:"all affected clusters"`
	Tiers      []string    `json:"tiers,omitempty"`
}

// Stage is one entry in the severity history of an alert. For an Alertmanager, each stage is a
// separate alert with its own labels, and all stages resolve together.
type Stage struct {
	Kind         string `json:"kind"`
	Severity     string `json:"severity"`
	Cluster      string `json:"cluster,omitempty"`
	Site         string `json:"site,omitempty"`
	Tier         string `json:"tier,omitempty"`
	Notification int    `json:"notification" doc:"sequence number of the notification that was sent when the alert reached this stage"`
	Wall         int64  `json:"wall" doc:"time at which the alert reached this stage, in Unix milliseconds"`
}

// These are the types of notification.
const (
	NotificationRaised    = "raised"
	NotificationWorsened  = "worsened"
	NotificationEscalated = "escalated"
	NotificationFlapping  = "flapping"
	NotificationReminder  = "reminder"
	NotificationResolved  = "resolved"
)

// Ack records that an operator is handling an alert. Unless the problem gets worse, an acknowledged
// alert is not escalated, and receivers with an escalation delay are not notified.
type Ack struct {
	Who          entry.Attribution `json:"who"`
	Wall         int64             `json:"wall" doc:"time at which the alert was acknowledged, in Unix milliseconds"`
	Notification int               `json:"notification" doc:"sequence number of the last notification before the alert was acknowledged"`
}

// Delivery is the progress of one receiver through the notifications of an alert. A notification is
// pending while LastDelivered < LastDue. Only the latest notification is sent.
type Delivery struct {
	Receiver         string `json:"receiver"`
	LastDue          int    `json:"last_due" doc:"sequence number of the latest notification for this receiver, whether delivered or not"`
	LastDelivered    int    `json:"last_delivered,omitempty" doc:"sequence number of the latest notification that the receiver has accepted"`
	FirstDelivered   int    `json:"first_delivered,omitempty" doc:"sequence number of the first notification that the receiver accepted"`
	FirstDeliveredAt int64  `json:"first_delivered_at,omitempty" doc:"time of the first delivery, in Unix milliseconds"`
	LastDeliveredAt  int64  `json:"last_delivered_at,omitempty" doc:"time of the latest delivery, in Unix milliseconds"`
	Via              string `json:"via,omitempty" doc:"witness that made the latest delivery"`
}

// WorstCondition returns the most severe condition of the alert.
func (a *Alert) WorstCondition() *Condition { return &a.Conditions[0] }

// IsOpen reports whether the alert has not been resolved.
func (a *Alert) IsOpen() bool { return a.NotificationType != NotificationResolved }

// IsTest reports whether the alert was raised by a drill that tests alert delivery.
func (a *Alert) IsTest() bool { return a.Stages[0].Kind == AlertDrill }

// Scope returns the clusters for which a user needs permission to access the alert. It returns nil
// if the alert concerns more than clusters, in which case the user needs permission for everything.
func (a *Alert) Scope() []string {
	hasGlobalStage := slices.ContainsFunc(a.Stages, func(s Stage) bool { return s.Cluster == "" })
	hasGlobalCondition := slices.ContainsFunc(a.Conditions, func(c Condition) bool { return c.Cluster == "" })
	if hasGlobalStage || hasGlobalCondition {
		return nil
	}
	return a.Clusters
}

// drillExecution returns the ID of the drill execution that raised a test alert. The root cause of
// such an alert is "alert-drill/ID". For any other alert, ok is false.
func (a *Alert) drillExecution() (execution uint64, ok bool) {
	execution, err := strconv.ParseUint(strings.TrimPrefix(a.RootCause, AlertDrill+"/"), 10, 64)
	return execution, err == nil && a.IsTest()
}

// IsAcknowledged reports whether an operator has acknowledged the alert since it last got worse.
func (a *Alert) IsAcknowledged() bool {
	return a.Ack != nil && a.Ack.Notification >= a.Stages[len(a.Stages)-1].Notification
}

// Delivery returns the delivery record for a receiver. Its LastDue is 0 if no notification was ever
// due for that receiver.
func (a *Alert) Delivery(receiver string) Delivery {
	if i := slices.IndexFunc(a.Deliveries, func(d Delivery) bool { return d.Receiver == receiver }); i >= 0 {
		return a.Deliveries[i]
	}
	return Delivery{Receiver: receiver}
}

// State holds the open alerts and the most recent resolved ones. The zero value is empty, and a
// copy is independent of the original.
type State struct {
	// alerts holds all stored alerts by ID.
	alerts kv.Map[uint64, *Alert]
	open   kv.Map[string, *Alert] // open holds the open alerts by root cause.
	// lastResolved holds the most recently resolved alert for each root cause.
	lastResolved kv.Map[string, *Alert]
}

// These constants limit the size of a [State].
const (
	// MaxOpen is the number of open alerts from which new problems are merged into one alert per
	// kind.
	MaxOpen = 200
	// maxStoredAlerts is the number of alerts above which old resolved alerts are evicted.
	maxStoredAlerts = 2000
	// maxListedConditions is the maximum length of [Assessment.Conditions].
	maxListedConditions = 10
	// MaxStages is the maximum length of [Alert.Stages]. A further stage replaces the last one.
	MaxStages = 10
)

// Alert returns the alert with the given ID, or nil.
func (b *State) Alert(id uint64) *Alert {
	a, _ := b.alerts.Get(id)
	return a
}

// All returns all stored alerts by ID, oldest first.
func (b *State) All() iter.Seq2[uint64, *Alert] { return b.alerts.All() }

// OpenAlerts returns the unresolved alerts by root cause.
func (b *State) OpenAlerts() iter.Seq2[string, *Alert] { return b.open.All() }

// OpenConditions returns copies of the conditions in open alerts for which keep returns true,
// without their severity, suppression and causes. A source that cannot evaluate a condition at
// present reports such a copy, so that missing data does not resolve the alert.
func (b *State) OpenConditions(keep func(*Condition) bool) (out []Condition) {
	for _, a := range b.OpenAlerts() {
		for i := range a.Conditions {
			if keep(&a.Conditions[i]) {
				c := a.Conditions[i]
				c.Severity = ""
				c.SuppressedBy = ""
				c.Causes = nil
				out = append(out, c)
			}
		}
	}
	return out
}

// Save returns all alerts, oldest first, for storage in a snapshot.
func (b *State) Save() []*Alert { return textutil.CollectValues(b.alerts.All()) }

// Load adds alerts that [State.Save] returned. It returns an error if an alert is nil, or has no
// conditions or no stages.
func (b *State) Load(stored []*Alert) error {
	for _, a := range stored {
		if a == nil || len(a.Conditions) == 0 || len(a.Stages) == 0 {
			return entry.Errorf(entry.CodeInvalid,
				"a stored alert is damaged. Replace this witness, or restore from a backup")
		}
		b.putAlert(a)
	}
	return nil
}

// putAlert stores an alert, and updates the indexes of open and resolved alerts.
func (b *State) putAlert(a *Alert) {
	b.alerts = b.alerts.Set(a.ID, a)
	if a.IsOpen() {
		b.open = b.open.Set(a.RootCause, a)
		return
	}
	if open, _ := b.open.Get(a.RootCause); open != nil && open.ID == a.ID {
		b.open = b.open.Delete(a.RootCause)
	}
	if last, _ := b.lastResolved.Get(a.RootCause); last == nil || last.ID <= a.ID {
		b.lastResolved = b.lastResolved.Set(a.RootCause, a)
	}
}

// evictResolvedAlerts drops resolved alerts while too many alerts are stored. It takes the oldest
// one of the clusters that have the most, so that an unstable cluster cannot push out the history
// of the others.
func (b *State) evictResolvedAlerts() {
	for b.alerts.Len() > maxStoredAlerts {
		resolved := slices.DeleteFunc(textutil.CollectValues(b.alerts.All()), (*Alert).IsOpen)
		if len(resolved) == 0 {
			return
		}
		a := textutil.OfLargestOwners(resolved, func(a *Alert) string { return strings.Join(a.Clusters, " ") })[0]
		b.alerts = b.alerts.Delete(a.ID)
		if last, _ := b.lastResolved.Get(a.RootCause); last == a {
			b.lastResolved = b.lastResolved.Delete(a.RootCause)
		}
	}
}

// Outbox is a source of alerts that this witness must send. One outbox holds the replicated alerts
// while this witness is the Raft leader. Another is local, and holds the alert that this witness
// has lost quorum.
type Outbox interface {
	// State returns the current alerts, or nil while this witness has nothing to send from the
	// outbox.
	State() *State
	// RecordDelivery records that a receiver has accepted a notification.
	RecordDelivery(ctx context.Context, d Delivered) error
}
