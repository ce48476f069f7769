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
	ID       string        `json:"id"`               // stable: it is in labels, in rules of the configuration and in the log
	Topic    string        `json:"topic,omitempty"`  // kinds of one topic are states of one thing, and follow each other within one alert; default ID
	Severity string        `json:"severity"`         // unless a [SeverityRule] says otherwise
	Weight   int           `json:"weight,omitempty"` // 0, [Notable] or [Outage]: a heavier condition is told even where one as severe was told before
	For      time.Duration `json:"for,omitempty"`    // that it has to last before anybody is told
	Louder   bool          `json:"louder,omitempty"` // something is unprotected: it gets more severe while nobody acknowledges it
	Once     bool          `json:"once,omitempty"`   // it is news rather than a fault: its end is told to no person
	Title    string        `json:"title"`            // what is wrong, in a few words without names
	Next     string        `json:"next"`             // what will happen if nobody does anything

	// The rest of its runbook.
	Means string `json:"means"` // whole sentences
	Ends  string `json:"ends"`  // completes "It ends"
	Do    string `json:"do"`    // whole sentences
}

// Runbook returns all that a person has to know of the kind, as text that is Markdown too.
func (k *Kind) Runbook() string {
	told := "told at once"
	switch {
	case slices.Contains(DoctorsKinds, *k):
		told = "found by the doctor only"
	case k.Severity == Info:
		told = "told only to those who ask for it"
	case k.For > 0:
		told = "told after " + textutil.Span(k.For)
	}
	return fmt.Sprintf("## %s\n%s (%s, %s%s)\n\n- What it means: %s\n- If nobody acts: %s.\n- It ends %s.\n- What to do: %s\n",
		k.ID, k.Title, k.Severity, told, textutil.Either(k.Louder, ", louder while it lasts", ""), k.Means, k.Next, k.Ends, k.Do)
}

// The weights of a kind.
const (
	Notable = 1 // the witnesses have acted
	Outage  = 2 // a service is down, and needs a person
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
	Kind    string `json:"kind" doc:"its row in the table of conditions; witnessctl explain KIND says more"`
	Subject string `json:"subject" doc:"topic/name; the same for as long as it lasts"`

	Cluster string `json:"cluster,omitempty"`
	Host    string `json:"host,omitempty"`
	Witness string `json:"witness,omitempty"`
	DNS     string `json:"dns,omitempty" doc:"a name that follows a pool, or stands in a zone of others"`
	Site    string `json:"site,omitempty"`
	Tier    string `json:"tier,omitempty" doc:"of its cluster"`

	Affects      []string `json:"affects,omitempty" doc:"the clusters that something bigger than one, such as a site, is about"`
	AffectsTiers []string `json:"affects_tiers,omitempty" doc:"and their tiers"`

	Grave bool         `json:"grave,omitempty" doc:"a service is down, or would be down after the next failure"`
	Text  string       `json:"text"`
	Next  string       `json:"next,omitempty" doc:"what will happen if nobody does anything"`
	Do    []api.Remedy `json:"do,omitempty" doc:"what ends it, step by step; nothing if it goes on by itself"`

	Causes []string `json:"causes,omitempty" doc:"subjects that would explain it, the nearest last; it is told with the first that is wrong too"`
	Held   string   `json:"held,omitempty" doc:"why nobody is told now: a plan runs, or a window is open"`

	// [Tracker.Describe] adds these, and Next and Held where they follow from the kind and the policy.
	Severity string `json:"severity,omitempty" enum:"info,warning,critical"`
	Since    int64  `json:"since,omitempty" doc:"Unix milliseconds at which it was first seen"`
	Alert    uint64 `json:"alert,omitempty" doc:"the open alert that it belongs to"`
}

// New returns a condition of a kind. name tells it from others of its topic, and holds nothing that changes while it lasts.
func New(kind, name, format string, args ...any) Condition {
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

// Sentence returns the text after the name of what it is about.
func (c *Condition) Sentence() string {
	if of := c.unnamedSubject(); of != "" {
		return of + ": " + c.Text
	}
	return c.Text
}

// Rank orders conditions by how much they need a person: the highest most.
func (c *Condition) Rank() int { return level(c.Severity)*(Outage+1) + KindOf(c.Kind).Weight }

// unnamedSubject returns what the condition is about, or "" if its text already starts with that name.
func (c *Condition) unnamedSubject() string {
	if subject := cmp.Or(c.Cluster, c.Host, c.Witness, c.DNS); !strings.HasPrefix(c.Text, subject) {
		return subject
	}
	return ""
}
