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

// These are the severities, named as in the alerting rules of a Prometheus mixin.
const (
	Info     = "info"     // Info is only displayed, and sent only to receivers that ask for it.
	Warning  = "warning"  // Warning calls for a ticket.
	Critical = "critical" // Critical calls for paging an operator.
)

// Severities lists all severities, least severe first.
var Severities = []string{Info, Warning, Critical}

// severityIndex returns the position of a severity in [Severities], or -1 if it is unknown. A
// higher index is more severe.
func severityIndex(severity string) int { return slices.Index(Severities, severity) }

// Kind describes one type of condition, including its runbook. [Kinds] lists all kinds.
type Kind struct {
	// ID must stay stable, because it appears in labels, configuration rules and the Raft log.
	ID string `json:"id"`
	// Topic groups kinds that are states of the same thing, and that therefore follow each other
	// within one alert. The default is the ID.
	Topic    string `json:"topic,omitempty"`
	Severity string `json:"severity"` // Severity applies unless a [SeverityRule] overrides it.
	// Weight is 0, [WeightNotable] or [WeightOutage]. Receivers are notified again when the weight
	// increases.
	Weight int `json:"weight,omitempty"`
	// NotifyAfter is how long a condition must last before any receiver is notified.
	NotifyAfter time.Duration `json:"notify_after,omitempty"`
	// Escalates means that the condition leaves something unprotected, so its severity is raised if
	// no operator acknowledges it.
	Escalates bool `json:"escalates,omitempty"`
	// SkipResolved means that operators are not notified when the condition resolves.
	SkipResolved bool `json:"once,omitempty"`
	// Title describes the problem in a few words, without naming the affected object.
	Title     string `json:"title"`
	IfIgnored string `json:"if_ignored"` // IfIgnored describes what happens if no action is taken.

	// The remaining fields appear in the runbook.
	Impact       string `json:"impact"`        // Impact describes the impact in full sentences.
	LikelyCauses string `json:"likely_causes"` // LikelyCauses is shown after "Likely causes:".
	Clears       string `json:"clears"`        // Clears completes the sentence "The condition clears".
	Steps        string `json:"steps"`         // Steps lists what an operator should do, one step per line.
}

// Runbook returns the operator's instructions for the kind, as plain text that is also valid
// Markdown.
func (k *Kind) Runbook() string {
	notified := "A notification is sent immediately."
	switch {
	case slices.Contains(DoctorKinds, *k):
		notified = "Only the `doctor` command detects this problem, so no notification is sent."
	case k.Severity == Info:
		notified = "Notifications go only to alert receivers that are configured with `min_severity: info`."
	case k.NotifyAfter > 0:
		notified = "A notification is sent when the problem has lasted " +
			textutil.FormatAge(k.NotifyAfter) + "."
	}
	if k.Escalates {
		notified += " The alert is escalated if it is not acknowledged within 1 hour (configurable with " +
			"`alerts.escalate_after`)."
	}
	var text strings.Builder
	fmt.Fprintf(&text, "## %s\n%s%s.\n\n", k.ID, strings.ToUpper(k.Title[:1]), k.Title[1:])
	fmt.Fprintf(&text, "- Impact: %s\n- Likely causes: %s\n- If no action is taken: %s.\n",
		k.Impact, k.LikelyCauses, k.IfIgnored)
	fmt.Fprintf(&text, "- Default severity: %s. %s\n- The condition clears %s.\n\nSteps:\n\n",
		k.Severity, notified, k.Clears)
	for i, step := range strings.Split(k.Steps, "\n") {
		fmt.Fprintf(&text, "%d. %s\n", i+1, step)
	}
	return text.String()
}

// These are the values of [Kind.Weight], which orders conditions of the same severity.
const (
	WeightNotable = 1 // WeightNotable means that the witnesses have taken action.
	WeightOutage  = 2 // WeightOutage means that a service is down and needs an operator.
)

var kindsByID = func() map[string]*Kind {
	out := map[string]*Kind{}
	for i := range Kinds {
		out[Kinds[i].ID] = &Kinds[i]
	}
	return out
}()

// KindOf returns the kind with the given ID. For an unknown ID, which a newer witness may have
// reported, it returns a generic kind with the severity [Warning].
func KindOf(id string) *Kind {
	if k := kindsByID[id]; k != nil {
		return k
	}
	return &Kind{ID: id, Severity: Warning, Title: id}
}

// Condition is one current problem. The code that detects the problem calls [NewCondition], and
// then sets the fields that name the affected objects.
type Condition struct {
	Kind    string `json:"kind" doc:"kind of problem, such as site-down; 'witnessctl explain KIND' shows its runbook"`
	Subject string `json:"subject" doc:"identifier of the problem, such as site-down/north, which does not change while the problem lasts"`

	Cluster string `json:"cluster,omitempty"`
	Host    string `json:"host,omitempty"`
	Witness string `json:"witness,omitempty"`
	DNS     string `json:"dns,omitempty" doc:"DNS name that the problem affects, such as the name of a DNS pool or of a record at an external DNS provider"`
	Site    string `json:"site,omitempty"`
	Tier    string `json:"tier,omitempty" doc:"tier of the affected cluster"`

	Affects      []string `json:"affects,omitempty" doc:"clusters that the problem affects; set for problems that are not limited to one cluster, such as a site failure"`
	AffectsTiers []string `json:"affects_tiers,omitempty" doc:"tiers of the affected clusters"`

	Severe    bool         `json:"severe,omitempty" doc:"true if a service is down, or would be down after the next failure"`
	Text      string       `json:"text"`
	IfIgnored string       `json:"if_ignored,omitempty" doc:"what happens if no action is taken"`
	NextSteps []api.Remedy `json:"next_steps,omitempty" doc:"steps that resolve the condition; empty if no action is needed"`

	// Causes lists identifiers of other problems that could cause this problem, the most direct
	// last; this problem is grouped into the alert of the first active cause.
	Causes       []string `json:"causes,omitempty"`
	SuppressedBy string   `json:"suppressed_by,omitempty" doc:"why notifications are suppressed, such as a running plan or a maintenance window"`

	// [Tracker.Annotate] sets the following fields. It also sets IfIgnored and SuppressedBy where
	// they follow from the kind and the policy.
	Severity string `json:"severity,omitempty" enum:"info,warning,critical"`
	Since    int64  `json:"since,omitempty" doc:"time at which the condition was first detected, in Unix milliseconds"`
	Alert    uint64 `json:"alert,omitempty" doc:"ID of the open alert that reports this problem"`
}

// NewCondition returns a condition of the given kind with a formatted text. The name distinguishes
// the condition from others of the same topic, and must not change while the problem lasts.
func NewCondition(kind, name, format string, args ...any) Condition {
	return Condition{Kind: kind, Subject: Subject(kind, name), Text: fmt.Sprintf(format, args...)}
}

// Subject returns the identifier of the conditions with the given kind and name, for use in
// [Condition.Causes]. It has the form "topic/name", or "topic" if the name is empty.
func Subject(kind, name string) string {
	if topic := KindOf(kind).Topic; topic != "" {
		kind = topic
	}
	if name == "" {
		return kind
	}
	return kind + "/" + name
}

// Describe returns the text of the condition, prefixed with the name of the affected object unless
// the text already starts with that name.
func (c *Condition) Describe() string {
	if name := c.unnamedSubject(); name != "" {
		return name + ": " + c.Text
	}
	return c.Text
}

// Rank returns the urgency of the condition as a number. A higher rank is more urgent. The severity
// counts first, and then the weight of the kind.
func (c *Condition) Rank() int {
	return severityIndex(c.Severity)*(WeightOutage+1) + KindOf(c.Kind).Weight
}

// unnamedSubject returns the name of the affected cluster, host, witness or DNS name, or "" if the
// text of the condition already starts with that name.
func (c *Condition) unnamedSubject() string {
	if subject := cmp.Or(c.Cluster, c.Host, c.Witness, c.DNS); !strings.HasPrefix(c.Text, subject) {
		return subject
	}
	return ""
}
