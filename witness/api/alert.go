package api

import (
	"cmp"
	"strings"
	"time"
)

// Alert groups the conditions (detected problems) that have the same root cause. The witnesses
// notify receivers of alerts, and not of single conditions.
type Alert struct {
	ID         uint64      `json:"id" doc:"the ID of the alert, which is the Raft log index at which the alert was raised"`
	Version    uint64      `json:"version" doc:"the version number of the alert, which increases whenever the alert is updated or acknowledged"`
	RootCause  string      `json:"root" doc:"identifies the problem that is the root cause of the alert, such as site-down/north"`
	Severity   string      `json:"severity" enum:"info,warning,critical" doc:"the highest severity that the alert has had"`
	Rank       int         `json:"rank" doc:"the urgency of the alert as a number, where higher is more urgent; a new notification is sent when the number increases"`
	Flapping   bool        `json:"flapping,omitempty" doc:"true if the problem keeps appearing and disappearing; the alert stays open until that stops"`
	Conditions []Condition `json:"conditions" doc:"the problems that are grouped in this alert, as of the alert's last update; at most ten are listed, most severe first"`
	Subjects   []string    `json:"subjects,omitempty" doc:"the identifiers of all problems that have been grouped in this alert; absent once the alert is resolved"`
	Clusters   []string    `json:"clusters,omitempty" doc:"all affected clusters"`
	// Tiers lists the tiers of the affected clusters.
	Tiers []string `json:"tiers,omitempty"`
	// Since is when the problem was first detected.
	Since time.Time `json:"since,omitzero"`
	// RaisedAt is when the alert was raised.
	RaisedAt time.Time `json:"raised,omitzero"`
	// ResolvedAt is when the alert was resolved. It is zero while the alert is open.
	ResolvedAt time.Time `json:"resolved,omitzero"`
	// Notification is the number of the latest notification; it increases with each change that
	// receivers are notified of.
	Notification int `json:"notification"`
	// NotificationType is the type of the latest notification.
	NotificationType string       `json:"notification_type" enum:"raised,worsened,escalated,flapping,reminder,resolved"`
	Stages           []AlertStage `json:"stages" doc:"the history of the alert, with one entry for each time that it was raised, became worse or was escalated"`
	// Ack is nil if the alert was never acknowledged. See [Alert.IsAcknowledged].
	Ack *AlertAck `json:"acknowledged,omitempty"`
	// Deliveries has the notification progress of each receiver.
	Deliveries []AlertDelivery `json:"deliveries,omitempty"`
}

// Condition is a problem that the witnesses have detected.
type Condition struct {
	Kind    string `json:"kind" doc:"the kind of problem; the command 'witnessctl explain KIND' shows its runbook"`
	Subject string `json:"subject" doc:"the identifier of the problem, such as site-down/north; it does not change while the problem lasts"`
	// Cluster, Host, Witness and Site name the affected objects. Those that do not apply are empty.
	Cluster      string   `json:"cluster,omitempty"`
	Host         string   `json:"host,omitempty"`
	Witness      string   `json:"witness,omitempty"`
	DNS          string   `json:"dns,omitempty" doc:"the DNS name that the problem affects, such as the name of a DNS pool or of a record at an external DNS provider"`
	Site         string   `json:"site,omitempty"`
	Tier         string   `json:"tier,omitempty" doc:"the tier of the cluster"`
	Affects      []string `json:"affects,omitempty" doc:"the clusters that the problem affects; set for problems that are not limited to one cluster, such as a site failure"`
	AffectsTiers []string `json:"affects_tiers,omitempty" doc:"the tiers of the affected clusters"`
	Severe       bool     `json:"severe,omitempty" doc:"true if a service is down, or would be down after the next failure"`
	// Text describes the problem for operators.
	Text      string   `json:"text"`
	IfIgnored string   `json:"if_ignored,omitempty" doc:"what will happen if no operator acts"`
	NextSteps []Remedy `json:"next_steps,omitempty" doc:"the steps that fix the problem; absent if no action is needed"`
	// Causes lists subjects that could be the cause, the most direct one last; the condition joins
	// the alert of the first one that also has a problem.
	Causes       []string `json:"causes,omitempty"`
	SuppressedBy string   `json:"suppressed_by,omitempty" doc:"why notifications are suppressed, such as a running plan or a maintenance window"`
	Severity     string   `json:"severity,omitempty" enum:"info,warning,critical"`
	Alert        uint64   `json:"alert,omitempty" doc:"the ID of the open alert in which this problem is reported"`
	// Since is when the problem was first detected.
	Since time.Time `json:"since,omitzero"`
}

// AlertStage records when an alert was raised or became more severe.
type AlertStage struct {
	// Kind, Severity, Cluster, Site and Tier describe the problem at the start of this stage. They
	// have the same meaning as in [Condition].
	Kind         string    `json:"kind"`
	Severity     string    `json:"severity"`
	Cluster      string    `json:"cluster,omitempty"`
	Site         string    `json:"site,omitempty"`
	Tier         string    `json:"tier,omitempty"`
	Notification int       `json:"notification" doc:"the sequence number of the notification that was sent when the alert reached this stage"`
	Time         time.Time `json:"time"`
}

// AlertAck records that an operator has acknowledged an alert, which stops its escalation.
type AlertAck struct {
	Who          Attribution `json:"who"`
	Notification int         `json:"notification" doc:"the sequence number of the last notification before the alert was acknowledged"`
	Time         time.Time   `json:"time"`
}

// AlertDelivery is the progress of notifying one receiver of an alert.
type AlertDelivery struct {
	Receiver         string    `json:"receiver"`
	LastDue          int       `json:"last_due" doc:"the sequence number of the latest notification for this receiver, whether delivered or not"`
	LastDelivered    int       `json:"last_delivered,omitempty" doc:"the sequence number of the latest notification that this receiver has accepted"`
	FirstDelivered   int       `json:"first_delivered,omitempty" doc:"the sequence number of the first notification that this receiver has accepted"`
	Via              string    `json:"via,omitempty" doc:"the witness that most recently delivered a notification to this receiver"`
	FirstDeliveredAt time.Time `json:"first_delivered_at,omitzero"`
	LastDeliveredAt  time.Time `json:"last_delivered_at,omitzero"`
}

// CheckStatus combines the results of one health check from all witnesses.
type CheckStatus struct {
	// Name is the name of the check in the configuration.
	Name string `json:"name"`
	// Driver is the type of the check.
	Driver  string `json:"driver"`
	Cluster string `json:"cluster,omitempty"`
	// Verdict is the overall result. failing: the check fails from most witnesses. path: it fails
	// from some witnesses and passes from another.
	Verdict string        `json:"verdict" enum:"passing,expiring,degraded,path,failing,unknown"`
	Results []CheckResult `json:"results" doc:"the latest result of the check from each reachable witness"`

	Storage *StorageStatus `json:"storage,omitempty" doc:"the state of the storage; present only for gluster and ceph checks. These checks use reports from the storage hosts instead of results from the witnesses"`
}

// CheckResult is one witness's latest result of a health check.
type CheckResult struct {
	Witness string `json:"witness"`
	// OK is true if the check passed.
	OK           bool      `json:"ok"`
	Text         string    `json:"text" doc:"a description of the result"`
	Age          float64   `json:"age" doc:"seconds since this run of the check started"`
	Duration     float64   `json:"duration" doc:"the duration of this run of the check, in seconds"`
	FailingFor   float64   `json:"failing_for,omitempty" doc:"how long the check has been failing continuously, in seconds"`
	Expiring     bool      `json:"expiring,omitempty" doc:"true if the server's certificate expires within the number of days in the check's warn_days setting"`
	Refused      bool      `json:"refused,omitempty" doc:"true if the check failed because the service rejected the credentials, or because a required table or privilege is missing"`
	Expires      time.Time `json:"expires,omitzero" doc:"when the server's certificate expires"`
	LastBackupAt time.Time `json:"backed_up,omitzero" doc:"when the last backup was made"`
}

// LagHistory is the recent replication lag of the replicas of a cluster.
type LagHistory struct {
	Step   int64       `json:"step" doc:"the interval between the data points of the lag history, in seconds. A longer history uses a longer interval"`
	Series []LagSeries `json:"series"`
}

// LagSeries is the recent replication lag of one replica.
type LagSeries struct {
	Member string     `json:"member"`
	Points []LagPoint `json:"points" doc:"the lag measurements, oldest first"`
}

// LagPoint is one sample of replication lag. [LagBody.Unit] gives the unit of Lag.
type LagPoint struct {
	Time time.Time `json:"time"`
	Lag  int64     `json:"lag"`
}

// WorstCondition returns the most severe condition of the alert. It panics if the alert has no
// conditions.
func (a *Alert) WorstCondition() *Condition { return &a.Conditions[0] }

// IsOpen reports whether the alert is not resolved yet.
func (a *Alert) IsOpen() bool { return a.NotificationType != "resolved" }

// IsAcknowledged reports whether the alert was acknowledged since it last became more severe.
func (a *Alert) IsAcknowledged() bool {
	return a.Ack != nil && a.Ack.Notification >= a.Stages[len(a.Stages)-1].Notification
}

// Describe returns the text of the condition. It adds the name of the affected cluster, host,
// witness or DNS name as a prefix, unless the text already starts with that name.
func (c *Condition) Describe() string {
	subject := cmp.Or(c.Cluster, c.Host, c.Witness, c.DNS)
	if !strings.HasPrefix(c.Text, subject) {
		return subject + ": " + c.Text
	}
	return c.Text
}
