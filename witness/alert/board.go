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

// Alert is all that is wrong for one cause, from when it has proven itself until it has been well for a while. It is never
// changed, only replaced. Wall times are Unix milliseconds by the clock of a leader.
type Alert struct {
	ID      uint64 `json:"id" doc:"Raft log index of the entry that raised the alert"`
	Version uint64 `json:"version" doc:"Raft log index of the last update or acknowledgment"`
	Assessment

	RaisedAt         int64      `json:"raised" doc:"Unix milliseconds"`
	ResolvedAt       int64      `json:"resolved,omitempty" doc:"time of resolution in Unix milliseconds; absent while the alert is open"`
	LastNotifiedAt   entry.Time `json:"at" doc:"time of the last notification, on the monotonic clock of the Raft log"`
	PhaseStartedAt   entry.Time `json:"begun" doc:"time at which the alert was last raised, worsened, escalated or resolved, on the monotonic clock of the Raft log"`
	AwaitingAckSince entry.Time `json:"waits" doc:"time since which the alert has been waiting for acknowledgment, on the monotonic clock of the Raft log"`

	Notification     int        `json:"notification" doc:"sequence number of the latest notification"`
	NotificationType string     `json:"notification_type" enum:"raised,worsened,escalated,flapping,reminder,resolved" doc:"type of the latest notification"`
	Stages           []Stage    `json:"stages" doc:"severity history, with one entry for when the alert was raised and one for each time it worsened or escalated"`
	Ack              *Ack       `json:"acknowledged,omitempty"`
	Deliveries       []Delivery `json:"deliveries,omitempty"`
}

// Assessment is what the leader says is wrong.
type Assessment struct {
	RootCause  string      `json:"root" doc:"identifier of the problem that is the root cause of the alert, such as site-down/north"`
	Severity   string      `json:"severity" enum:"info,warning,critical" doc:"highest severity that the alert has reached"`
	Rank       int         `json:"rank" doc:"urgency of the alert's worst recent problem as a number; receivers are notified again when it increases"`
	Since      int64       `json:"since" doc:"time at which the problem was first detected, in Unix milliseconds"`
	Flapping   bool        `json:"flapping,omitempty" doc:"true if the problem keeps recurring; the alert stays open in between"`
	Conditions []Condition `json:"conditions" doc:"up to ten problems that are grouped in this alert, as of its last update, most severe first"`
	Subjects   []string    `json:"subjects,omitempty" doc:"identifiers of all problems that have been grouped in this alert; empty after the alert is resolved"`
	Clusters   []string    `json:"clusters,omitempty" doc:"all affected clusters"`
	Tiers      []string    `json:"tiers,omitempty"`
}

// Stage is an alert at one severity. For an Alertmanager each is an alert with labels of its own, and all end together.
type Stage struct {
	Kind         string `json:"kind"`
	Severity     string `json:"severity"`
	Cluster      string `json:"cluster,omitempty"`
	Site         string `json:"site,omitempty"`
	Tier         string `json:"tier,omitempty"`
	Notification int    `json:"notification" doc:"sequence number of the notification that announced this entry of the severity history"`
	Wall         int64  `json:"wall" doc:"Unix milliseconds"`
}

// What a notice says.
const (
	NotificationRaised    = "raised"
	NotificationWorsened  = "worsened"
	NotificationEscalated = "escalated"
	NotificationFlapping  = "flapping"
	NotificationReminder  = "reminder"
	NotificationResolved  = "resolved"
)

// Ack says that a person sees to an alert. It then gets no louder, and the next in line is left alone, unless it gets worse.
type Ack struct {
	Who          entry.Attribution `json:"who"`
	Wall         int64             `json:"wall" doc:"Unix milliseconds"`
	Notification int               `json:"notification" doc:"sequence number of the latest notification at the time of the acknowledgment"`
}

// Delivery is how far one receiver is with an alert. It has something to get while Told < Owed; only the newest notice is sent.
type Delivery struct {
	Receiver         string `json:"receiver"`
	LastDue          int    `json:"last_due" doc:"sequence number of the latest notification that this receiver should get"`
	LastDelivered    int    `json:"last_delivered,omitempty" doc:"sequence number of the latest notification that the receiver has accepted"`
	FirstDelivered   int    `json:"first_delivered,omitempty" doc:"sequence number of the first notification that the receiver accepted"`
	FirstDeliveredAt int64  `json:"first_delivered_at,omitempty" doc:"time of the first delivery, in Unix milliseconds"`
	LastDeliveredAt  int64  `json:"last_delivered_at,omitempty" doc:"time of the latest delivery, in Unix milliseconds"`
	Via              string `json:"via,omitempty" doc:"witness that made the latest delivery"`
}

// WorstCondition returns the worst of its conditions.
func (a *Alert) WorstCondition() *Condition { return &a.Conditions[0] }

// IsOpen says whether it has not ended.
func (a *Alert) IsOpen() bool { return a.NotificationType != NotificationResolved }

// IsTest says whether it is a drill of the pager.
func (a *Alert) IsTest() bool { return a.Stages[0].Kind == AlertDrill }

// Scope returns the clusters for which somebody needs a right; none if it is about more than clusters, and takes one for everything.
func (a *Alert) Scope() []string {
	if slices.ContainsFunc(a.Stages, func(s Stage) bool { return s.Cluster == "" }) || slices.ContainsFunc(a.Conditions, func(c Condition) bool { return c.Cluster == "" }) {
		return nil
	}
	return a.Clusters
}

// drill returns the execution of the drill that a test alert belongs to, whose number is the name of its subject.
func (a *Alert) drill() (execution uint64, ok bool) {
	execution, err := strconv.ParseUint(strings.TrimPrefix(a.RootCause, AlertDrill+"/"), 10, 64)
	return execution, err == nil && a.IsTest()
}

// IsAcknowledged says whether somebody has acknowledged it since it last got worse.
func (a *Alert) IsAcknowledged() bool {
	return a.Ack != nil && a.Ack.Notification >= a.Stages[len(a.Stages)-1].Notification
}

// Delivery returns that to a receiver; its Owed is 0 if there is none.
func (a *Alert) Delivery(receiver string) Delivery {
	if i := slices.IndexFunc(a.Deliveries, func(d Delivery) bool { return d.Receiver == receiver }); i >= 0 {
		return a.Deliveries[i]
	}
	return Delivery{Receiver: receiver}
}

// State is the state of this room. Its zero value is empty, and a copy is independent.
type State struct {
	alerts kv.Map[uint64, *Alert]
	open   kv.Map[string, *Alert] // by root
	last   kv.Map[string, *Alert] // by root, the one that ended last
}

// Bounds of the board.
const (
	MaxOpen   = 200  // what comes beyond is one alert for each kind
	maxKept   = 2000 // the oldest that have ended go
	maxWorst  = 10
	MaxStages = 10 // one more takes the place of the last
)

// Alert returns the one of an ID, or nil.
func (b *State) Alert(id uint64) *Alert {
	a, _ := b.alerts.Get(id)
	return a
}

// All returns those that are kept, the oldest first.
func (b *State) All() iter.Seq2[uint64, *Alert] { return b.alerts.All() }

// OpenAlerts returns those that have not ended, by root.
func (b *State) OpenAlerts() iter.Seq2[string, *Alert] { return b.open.All() }

// Save returns the stored form.
func (b *State) Save() []*Alert { return textutil.CollectValues(b.alerts.All()) }

// Load takes what Save has returned.
func (b *State) Load(stored []*Alert) error {
	for _, a := range stored {
		if a == nil || len(a.Conditions) == 0 || len(a.Stages) == 0 {
			return entry.Errorf(entry.CodeInvalid, "cannot load the stored alerts, because one alert has no conditions or no severity history")
		}
		b.put(a)
	}
	return nil
}

func (b *State) put(a *Alert) {
	b.alerts = b.alerts.Set(a.ID, a)
	if a.IsOpen() {
		b.open = b.open.Set(a.RootCause, a)
		return
	}
	if open, _ := b.open.Get(a.RootCause); open != nil && open.ID == a.ID {
		b.open = b.open.Delete(a.RootCause)
	}
	if last, _ := b.last.Get(a.RootCause); last == nil || last.ID <= a.ID {
		b.last = b.last.Set(a.RootCause, a)
	}
}

// forget drops a resolved alert if there are too many. It takes the oldest one of the clusters that
// have the most, so that an unstable cluster cannot push out the history of the others.
func (b *State) forget() {
	for b.alerts.Len() > maxKept {
		resolved := slices.DeleteFunc(textutil.CollectValues(b.alerts.All()), (*Alert).IsOpen)
		if len(resolved) == 0 {
			return
		}
		a := textutil.OfLargestOwners(resolved, func(a *Alert) string { return strings.Join(a.Clusters, " ") })[0]
		b.alerts = b.alerts.Delete(a.ID)
		if last, _ := b.last.Get(a.RootCause); last == a {
			b.last = b.last.Delete(a.RootCause)
		}
	}
}

// Outbox is a board whose alerts are to be sent from here: that of the log while this witness leads, or the one on which a
// witness keeps that it has no quorum.
type Outbox interface {
	// State returns the present one, or nil while nothing is to be sent from here.
	State() *State
	// RecordDelivery keeps that a receiver has taken a notice.
	RecordDelivery(ctx context.Context, d Delivered) error
}
