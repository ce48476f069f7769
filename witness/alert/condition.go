package alert

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
)

// The severities, as the rules of a Prometheus mixin name them.
const (
	Info     = "info"     // to be seen; nobody is told who has not asked for it
	Warning  = "warning"  // a ticket
	Critical = "critical" // a page
)

// Severities has them all, the mildest first.
var Severities = []string{Info, Warning, Critical}

func level(severity string) int { return slices.Index(Severities, severity) }

// Kind is a row of the table of conditions.
type Kind struct {
	ID           string        `json:"id"`                     // stable: it is in labels, in rules of the configuration and in the log
	Topic        string        `json:"topic,omitempty"`        // kinds of one topic are states of one thing, and follow each other within one alert; default ID
	Severity     string        `json:"severity"`               // unless a [SeverityRule] says otherwise
	Weight       int           `json:"weight,omitempty"`       // 0, [Notable] or [Outage]. A higher weight is notified again.
	NotifyAfter  time.Duration `json:"notify_after,omitempty"` // that it has to last before anybody is told
	Escalates    bool          `json:"escalates,omitempty"`    // something is unprotected: it gets more severe while nobody acknowledges it
	SkipResolved bool          `json:"once,omitempty"`         // Operators are not notified when this condition resolves.
	Title        string        `json:"title"`                  // what is wrong, in a few words without names
	IfIgnored    string        `json:"if_ignored"`             // what will happen if nobody does anything

	// The rest of its runbook.
	Impact       string `json:"impact"`        // This describes the impact in full sentences.
	LikelyCauses string `json:"likely_causes"` // This is shown after "Likely causes:".
	Clears       string `json:"clears"`        // This completes the sentence "The condition clears".
	Steps        string `json:"steps"`         // Each line is one step.
}

// Runbook returns all that a person has to know of the kind, as text that is Markdown too.
func (k *Kind) Runbook() string {
	notified := "Receivers are notified immediately."
	switch {
	case slices.Contains(DoctorKinds, *k):
		notified = "Only the `doctor` command detects this problem, so no notification is sent."
	case k.Severity == Info:
		notified = "Only receivers with `min_severity: info` are notified."
	case k.NotifyAfter > 0:
		notified = "Receivers are notified when the problem has lasted " + textutil.FormatAge(k.NotifyAfter) + "."
	}
	if k.Escalates {
		notified += " The severity is raised if the alert stays unacknowledged for `alerts.escalate_after` " +
			"(1 hour by default)."
	}
	var b strings.Builder
	fmt.Fprintf(&b, "## %s\n%s%s.\n\n", k.ID, strings.ToUpper(k.Title[:1]), k.Title[1:])
	fmt.Fprintf(&b, "- Impact: %s\n- Likely causes: %s\n- If no action is taken: %s.\n", k.Impact, k.LikelyCauses, k.IfIgnored)
	fmt.Fprintf(&b, "- Default severity: %s. %s\n- The condition clears %s.\n\nSteps:\n\n", k.Severity, notified, k.Clears)
	for i, step := range strings.Split(k.Steps, "\n") {
		fmt.Fprintf(&b, "%d. %s\n", i+1, step)
	}
	return b.String()
}

// The weights of a kind.
const (
	WeightNotable = 1 // the witnesses have acted
	WeightOutage  = 2 // a service is down, and needs a person
)

var kindsByID = func() map[string]*Kind {
	out := map[string]*Kind{}
	for i := range Kinds {
		out[Kinds[i].ID] = &Kinds[i]
	}
	return out
}()

// KindOf returns the row of a kind. One that only a newer witness knows is a warning like any other.
func KindOf(id string) *Kind {
	if k := kindsByID[id]; k != nil {
		return k
	}
	return &Kind{ID: id, Severity: Warning, Title: id}
}

// Condition is one thing that is wrong now. Whoever finds it makes it by [New], and adds what it is about.
type Condition struct {
	Kind    string `json:"kind" doc:"kind of problem, such as site-down; 'witnessctl explain KIND' shows its runbook"`
	Subject string `json:"subject" doc:"identifier of the problem, such as site-down/north, which does not change while the problem lasts"`

	Cluster string `json:"cluster,omitempty"`
	Host    string `json:"host,omitempty"`
	Witness string `json:"witness,omitempty"`
	DNS     string `json:"dns,omitempty" doc:"affected DNS name, such as that of a pool or an external record"`
	Site    string `json:"site,omitempty"`
	Tier    string `json:"tier,omitempty" doc:"tier of the affected cluster"`

	Affects      []string `json:"affects,omitempty" doc:"clusters affected by a wider problem, such as a site failure"`
	AffectsTiers []string `json:"affects_tiers,omitempty" doc:"tiers of the affected clusters"`

	Severe    bool         `json:"severe,omitempty" doc:"true if a service is down, or would be down after the next failure"`
	Text      string       `json:"text"`
	IfIgnored string       `json:"if_ignored,omitempty" doc:"what happens if no action is taken"`
	NextSteps []api.Remedy `json:"next_steps,omitempty" doc:"steps that resolve the condition; empty if no action is needed"`

	Causes       []string `json:"causes,omitempty" doc:"identifiers of other problems that could cause this problem, the most direct last; this problem is grouped into the alert of the first active cause"`
	SuppressedBy string   `json:"suppressed_by,omitempty" doc:"why notifications are suppressed, such as a running plan or a maintenance window"`

	// [Tracker.Annotate] adds these, and Next and Held where they follow from the kind and the policy.
	Severity string `json:"severity,omitempty" enum:"info,warning,critical"`
	Since    int64  `json:"since,omitempty" doc:"time at which the condition was first detected, in Unix milliseconds"`
	Alert    uint64 `json:"alert,omitempty" doc:"ID of the open alert that contains this condition"`
}

// NewCondition returns a condition of a kind. name tells it from others of its topic, and holds nothing that changes while it lasts.
func NewCondition(kind, name, format string, args ...any) Condition {
	return Condition{Kind: kind, Subject: Subject(kind, name), Text: fmt.Sprintf(format, args...)}
}

// Subject returns that of the conditions of a kind and a name, for [Condition.Causes].
func Subject(kind, name string) string {
	if topic := KindOf(kind).Topic; topic != "" {
		kind = topic
	}
	if name == "" {
		return kind
	}
	return kind + "/" + name
}

// Describe returns the text after the name of what it is about.
func (c *Condition) Describe() string {
	if of := c.unnamedSubject(); of != "" {
		return of + ": " + c.Text
	}
	return c.Text
}

// Rank orders conditions by how much they need a person: the highest most.
func (c *Condition) Rank() int { return level(c.Severity)*(WeightOutage+1) + KindOf(c.Kind).Weight }

// unnamedSubject returns what the condition is about, or "" if its text already starts with that name.
func (c *Condition) unnamedSubject() string {
	if subject := cmp.Or(c.Cluster, c.Host, c.Witness, c.DNS); !strings.HasPrefix(c.Text, subject) {
		return subject
	}
	return ""
}
