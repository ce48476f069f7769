package api

import (
	"cmp"
	"strings"
	"time"
)

// Alert groups the conditions that have one cause.
type Alert struct {
	ID         uint64          `json:"id" doc:"index of the entry that raised it"`
	Version    uint64          `json:"version" doc:"index of its last revision or acknowledgement"`
	Root       string          `json:"root" doc:"subject of the condition that explains the others"`
	Severity   string          `json:"severity" enum:"info,warning,critical" doc:"the highest that it has had"`
	Rank       int             `json:"rank" doc:"of the worst that was wrong lately; a higher one is told"`
	Flapping   bool            `json:"flapping,omitempty" doc:"it comes and goes, and stays open meanwhile"`
	Worst      []Condition     `json:"conditions" doc:"the worst first; ten at most, as they were at the last revision"`
	Subjects   []string        `json:"subjects,omitempty" doc:"of all conditions that have belonged to it; dropped at its end"`
	Clusters   []string        `json:"clusters,omitempty" doc:"all that it is about"`
	Tiers      []string        `json:"tiers,omitempty"`
	Since      time.Time       `json:"since,omitzero"`
	Raised     time.Time       `json:"raised,omitzero"`
	Ended      time.Time       `json:"ended,omitzero"`
	Notice     int             `json:"notice" doc:"how often there was something to tell of it"`
	Why        string          `json:"why" enum:"raised,worse,louder,flapping,reminder,resolved" doc:"what the last notice says"`
	Stages     []AlertStage    `json:"stages" doc:"as what it was raised, and each time that it got worse or louder"`
	Ack        *AlertAck       `json:"acknowledged,omitempty"`
	Deliveries []AlertDelivery `json:"deliveries,omitempty"`
}

// Condition is a problem that the witnesses have detected.
type Condition struct {
	Kind         string    `json:"kind" doc:"its row in the table of conditions; witnessctl explain KIND says more"`
	Subject      string    `json:"subject" doc:"topic/name; the same for as long as it lasts"`
	Cluster      string    `json:"cluster,omitempty"`
	Host         string    `json:"host,omitempty"`
	Witness      string    `json:"witness,omitempty"`
	DNS          string    `json:"dns,omitempty" doc:"a name that follows a pool, or stands in a zone of others"`
	Site         string    `json:"site,omitempty"`
	Tier         string    `json:"tier,omitempty" doc:"of its cluster"`
	Affects      []string  `json:"affects,omitempty" doc:"the clusters that something bigger than one, such as a site, is about"`
	AffectsTiers []string  `json:"affects_tiers,omitempty" doc:"and their tiers"`
	Grave        bool      `json:"grave,omitempty" doc:"a service is down, or would be down after the next failure"`
	Text         string    `json:"text"`
	Next         string    `json:"next,omitempty" doc:"what will happen if nobody does anything"`
	Do           []Remedy  `json:"do,omitempty" doc:"what ends it, step by step; nothing if it goes on by itself"`
	Causes       []string  `json:"causes,omitempty" doc:"subjects that would explain it, the nearest last; it is told with the first that is wrong too"`
	Held         string    `json:"held,omitempty" doc:"why nobody is told now: a plan runs, or a window is open"`
	Severity     string    `json:"severity,omitempty" enum:"info,warning,critical"`
	Alert        uint64    `json:"alert,omitempty" doc:"the open alert that it belongs to"`
	Since        time.Time `json:"since,omitzero"`
}

// AlertStage records when an alert was raised or became more severe.
type AlertStage struct {
	Kind     string    `json:"kind"`
	Severity string    `json:"severity"`
	Cluster  string    `json:"cluster,omitempty"`
	Site     string    `json:"site,omitempty"`
	Tier     string    `json:"tier,omitempty"`
	Notice   int       `json:"notice" doc:"with which it began"`
	Time     time.Time `json:"time"`
}

// AlertAck is the acknowledgment of an alert.
type AlertAck struct {
	Who    Attribution `json:"who"`
	Notice int         `json:"notice" doc:"the last that they could know of"`
	Time   time.Time   `json:"time"`
}

// AlertDelivery is the progress of notifying one receiver of an alert.
type AlertDelivery struct {
	Receiver string    `json:"receiver"`
	Owed     int       `json:"owed" doc:"the last notice that is for it"`
	Told     int       `json:"told,omitempty" doc:"the last that it has taken"`
	From     int       `json:"from,omitempty" doc:"the first that it has taken"`
	Via      string    `json:"via,omitempty" doc:"the witness that reached it last"`
	First    time.Time `json:"first,omitzero"`
	Last     time.Time `json:"last,omitzero"`
}

// CheckStatus combines the results of one health check from all witnesses.
type CheckStatus struct {
	Name    string        `json:"name"`
	Driver  string        `json:"driver"`
	Cluster string        `json:"cluster,omitempty"`
	Verdict string        `json:"verdict" enum:"passing,expiring,path,failing,unknown" doc:"failing: from most witnesses; path: from some, while another passes"`
	Results []CheckResult `json:"results" doc:"of the witnesses that are heard from, and have tried lately"`
}

// CheckResult is one witness's latest result of a health check.
type CheckResult struct {
	Witness  string    `json:"witness"`
	OK       bool      `json:"ok"`
	Text     string    `json:"text" doc:"what it found"`
	Age      float64   `json:"age" doc:"seconds since the attempt began"`
	Took     float64   `json:"took" doc:"seconds"`
	Failing  float64   `json:"failing,omitempty" doc:"seconds since the first of the failures in a row"`
	Expiring bool      `json:"expiring,omitempty" doc:"that is nearer than warn_days"`
	Refused  bool      `json:"refused,omitempty" doc:"the service itself refuses the credentials, or was not prepared"`
	Expires  time.Time `json:"expires,omitzero" doc:"when the server's certificate expires"`
	BackedUp time.Time `json:"backed_up,omitzero" doc:"when the last backup was made"`
}

// LagHistory is the recent replication lag of the replicas of a cluster.
type LagHistory struct {
	Step   int64       `json:"step" doc:"seconds between two points; it grows from 2 to 32 in the first hour"`
	Series []LagSeries `json:"series"`
}

// LagSeries is the recent replication lag of one replica.
type LagSeries struct {
	Member string     `json:"member"`
	Points []LagPoint `json:"points" doc:"the oldest comes first"`
}

// LagPoint is one sample of replication lag. The response gives the unit.
type LagPoint struct {
	Time time.Time `json:"time"`
	Lag  int64     `json:"lag"`
}

// Lead returns the most severe condition of the alert.
func (a *Alert) Lead() *Condition { return &a.Worst[0] }

// Open reports whether the alert is not resolved yet.
func (a *Alert) Open() bool { return a.Why != "resolved" }

// IsAcknowledged reports whether the alert was acknowledged since it last became more severe.
func (a *Alert) IsAcknowledged() bool {
	return a.Ack != nil && a.Ack.Notice >= a.Stages[len(a.Stages)-1].Notice
}

// Sentence returns the text of the condition, starting with the name of what it is about.
func (c *Condition) Sentence() string {
	if subject := cmp.Or(c.Cluster, c.Host, c.Witness, c.DNS); !strings.HasPrefix(c.Text, subject) {
		return subject + ": " + c.Text
	}
	return c.Text
}
