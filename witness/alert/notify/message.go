package notify

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/witness/alert"
)

// sender describes the witness that builds a message, and holds what the message needs in addition
// to the alert.
type sender struct {
	witnessCluster, witness string
	apiURL                  string // apiURL is the URL of the witness.
	policy                  *alert.Policy
	isLocal                 bool // isLocal is true for the no-quorum alert, which is not in the Raft log.
}

// baseURL returns the prefix for links, without a trailing slash.
func (s sender) baseURL() string {
	return strings.TrimSuffix(cmp.Or(s.policy.ExternalURL, s.apiURL), "/")
}

// message is the text of an alert's latest notification, for one receiver. Its texts contain no
// control characters, except for the line breaks in the body. Each driver must escape whatever its
// format treats as markup.
type message struct {
	sender
	alert *alert.Alert
	// stages is the part of the severity history that the receiver has or will get, with the
	// current stage last.
	stages []alert.Stage

	key           string // key identifies the alert, and is the same on every witness.
	id            string // id identifies the notification, and stays the same when it is repeated.
	title, body   string // The body starts with the most important facts, because it may be truncated.
	link, runbook string
	// isOneShot means that no resolution will follow. A driver that opens an incident for the
	// message must close it at once.
	isOneShot bool
}

// isResolvedUndelivered reports whether an alert was resolved before the receiver got any of its
// notifications.
func isResolvedUndelivered(a *alert.Alert, d alert.Delivery) bool {
	return !a.IsOpen() && d.LastDelivered == 0
}

// buildMessage returns the message for an alert's latest notification. d is the delivery record of
// the receiver.
func (s sender) buildMessage(a *alert.Alert, d alert.Delivery) *message {
	worst, base := a.WorstCondition(), s.baseURL()
	m := &message{
		sender:    s,
		alert:     a,
		stages:    stagesFor(a, d),
		isOneShot: isResolvedUndelivered(a, d),
		key:       fmt.Sprintf("quorate/%s/%d", s.witnessCluster, a.ID),
	}
	m.id = fmt.Sprintf("%s/%d", m.key, a.Notification)
	m.link = fmt.Sprintf("%s/#/alerts/%d", base, a.ID)
	if s.isLocal {
		m.key = "quorate/" + s.witnessCluster + "/" + alert.NoQuorum
		m.id += "/" + s.witness
		m.link = base + "/#/"
	}
	m.runbook = strings.ReplaceAll(cmp.Or(s.policy.RunbookURL, base+"/v1/runbooks/{kind}"), "{kind}", worst.Kind)

	summary := alert.KindOf(worst.Kind).Title
	_, name, _ := strings.Cut(worst.Subject, "/")
	// A resolution has the title that the receiver was last notified of.
	if notified := m.currentStage(); !a.IsOpen() && notified.Kind != worst.Kind {
		summary = alert.KindOf(notified.Kind).Title
		name = cmp.Or(notified.Cluster, notified.Site)
	}
	// The root cause "many/KIND" marks an alert that combines many problems of one kind.
	if strings.HasPrefix(a.RootCause, "many/") {
		summary += ": " + textutil.TruncateName(name) + " and others"
	} else if name != "" && worst.Kind != alert.AlertDrill {
		// The name of a test alert is left out, because it is only the ID of the drill's execution.
		summary += ": " + textutil.TruncateName(name)
	}
	tags := []string{a.Severity}
	switch {
	case m.isOneShot:
		tags = append(tags, "already resolved")
	case !a.IsOpen():
		tags[0] = alert.NotificationResolved
	case a.Flapping:
		tags = append(tags, alert.NotificationFlapping)
	case a.NotificationType != alert.NotificationRaised:
		tags = append(tags, a.NotificationType)
	}
	if a.IsTest() {
		tags = slices.Insert(tags, 0, "TEST")
	}
	m.setText(tags, summary, s.bodyLines(a))
	return m
}

// setText sets the title to "[tags] summary (witness cluster)", and the body to the lines. It
// escapes control characters in both. There must be at least one line. A long first line is split into
// a summary and its details. A long title is shortened, and the body then has the complete title.
func (m *message) setText(tags []string, summary string, lines []string) {
	for i := range lines {
		lines[i] = escape.Line(lines[i])
	}
	lines[0] = usererror.Fold(lines[0])
	prefix, suffix := "["+strings.Join(tags, ", ")+"] ", escape.Line(" ("+m.witnessCluster+")")
	summary = escape.Line(summary)
	m.title = prefix + summary + suffix
	if excess := utf8.RuneCountInString(m.title) - usererror.Width; excess > 0 {
		lines = slices.Insert(lines, 1, "Alert: "+m.title)
		m.title = shorten(prefix+shortenProblem(summary, excess)+suffix, usererror.Width)
	}
	m.body = strings.Join(lines, "\n")
}

// minProblemWidth is the number of characters that a title keeps of the description of a problem.
const minProblemWidth = 40

// shortenProblem removes up to excess characters from a summary of the form "problem: name". It
// keeps the name, because that distinguishes the alert from others of its kind.
func shortenProblem(summary string, excess int) string {
	problem, _, _ := strings.Cut(summary, ": ")
	limit := max(utf8.RuneCountInString(problem)-excess, minProblemWidth)
	return shorten(problem, limit) + summary[len(problem):]
}

// shorten returns text with at most limit characters. A shortened text ends with an ellipsis.
func shorten(text string, limit int) string {
	if runes := []rune(text); len(runes) > limit {
		return string(runes[:limit-1]) + "…"
	}
	return text
}

// splitDescription returns the sentences of a description that fit at the top of a message, and the
// rest. The top is limited, so that the facts below it survive if a receiver truncates the message.
func splitDescription(text string) (top, rest string) {
	top = textutil.TruncateDetail(text)
	end := strings.LastIndex(top, ". ")
	if top == text || end < 0 {
		return top, ""
	}
	return top[:end+len(".")], textutil.TruncateDetail(text[end+len(". "):])
}

// bodyLines returns the body of the message for an alert: its worst condition, its times and
// status, the next steps, and the related conditions.
func (s sender) bodyLines(a *alert.Alert) (out []string) {
	worst := a.WorstCondition()
	isOpen := a.IsOpen()
	if a.IsTest() {
		out = append(out, "This is a TEST. Nothing is wrong.")
	}
	description, rest := splitDescription(worst.Describe())
	if !isOpen {
		description = "Resolved: " + description
	}
	out = append(out, description)
	if s.isLocal && isOpen {
		out = append(out, fmt.Sprintf("Witness %s cannot reach a majority of the witnesses, so this alert reflects "+
			"only its own view. The other witnesses may still have a quorum.", s.witness))
	}
	if len(a.Clusters) > 0 {
		out = append(out, fmt.Sprintf("Affected clusters: %s", textutil.JoinFirst(a.Clusters, 20)))
	}
	out = append(out, fmt.Sprintf("Started: %s", formatWallTime(a.Since)))
	if isOpen {
		out = append(out, s.openStatusLines(a)...)
	} else {
		out = append(out, fmt.Sprintf("Ended: %s", formatWallTime(a.ResolvedAt)))
	}
	if rest != "" {
		out = append(out, "More about the problem: "+rest)
	}

	// An open alert shows the steps of the worst condition that has any.
	needsSteps := isOpen
	for i, c := range a.Conditions {
		if i > 0 {
			out = append(out, fmt.Sprintf("Related: %s", textutil.TruncateDetail(c.Describe())))
		}
		if needsSteps && len(c.NextSteps) > 0 {
			for _, step := range c.NextSteps {
				out = append(out, fmt.Sprintf("Action: %s", strings.TrimSpace(step.Text+" "+step.FormatCommand())))
			}
			needsSteps = false
		}
	}
	return out
}

// openStatusLines returns the lines that say whether an open alert is flapping, what happens if it
// is ignored, and who acknowledged it or how to do so. A local alert cannot be acknowledged.
func (s sender) openStatusLines(a *alert.Alert) (out []string) {
	if a.Flapping {
		out = append(out, "This alert is flapping: the problem keeps disappearing and returning. The alert stays "+
			"open until the problem has stopped recurring.")
	}
	if ifIgnored := a.WorstCondition().IfIgnored; ifIgnored != "" {
		out = append(out, fmt.Sprintf("If no action is taken: %s", ifIgnored))
	}
	if a.IsAcknowledged() {
		user := textutil.OrUnnamedUser(a.Ack.Who.String())
		out = append(out, fmt.Sprintf("Acknowledged by %s at %s", user, formatWallTime(a.Ack.Wall)))
	} else if !s.isLocal {
		out = append(out, fmt.Sprintf("Acknowledge: witnessctl alert ack %d", a.ID))
	}
	return out
}

// buildDigest returns one message for several alerts that were resolved before the receiver got
// them. all must be ordered oldest first. The message lists the 20 most recent alerts.
func (s sender) buildDigest(all []*alert.Alert) *message {
	worst := slices.MaxFunc(all, func(a, b *alert.Alert) int { return cmp.Or(a.Rank-b.Rank, cmp.Compare(a.ID, b.ID)) })
	m := s.buildMessage(worst, alert.Delivery{LastDue: worst.Notification})
	m.key += "/missed"
	m.id += "/missed"
	lines := []string{
		"These alerts were raised and resolved while this receiver was unreachable.",
		"Run `witnessctl alert show ID` for details. Most recent alerts:",
	}
	for _, a := range slices.Backward(all[max(0, len(all)-20):]) {
		rootCause := textutil.TruncateName(a.RootCause)
		lines = append(lines,
			fmt.Sprintf("Alert %d (%s): %s, started %s", a.ID, a.Severity, rootCause, formatWallTime(a.Since)))
	}
	m.setText([]string{worst.Severity, "already resolved"},
		textutil.FormatCount(len(all), "alert")+" could not be delivered", lines)
	return m
}

// testKind is the kind of a test message. It is not a condition, and is not in [alert.Kinds].
const testKind = "receiver-test"

// buildTestMessage returns a one-shot message that tests the delivery from this witness to a
// receiver. It has the lowest severity that the receiver accepts.
func (s sender) buildTestMessage(spec *alert.Receiver, now time.Time) *message {
	wall, severity := now.UnixMilli(), cmp.Or(spec.MinSeverity, alert.Warning)
	a := &alert.Alert{
		ID:               uint64(wall),
		RaisedAt:         wall,
		ResolvedAt:       wall,
		Notification:     1,
		NotificationType: alert.NotificationResolved,
		Stages:           []alert.Stage{{Kind: testKind, Severity: severity, Notification: 1, Wall: wall}},
	}
	a.RootCause = testKind + "/" + s.witness
	a.Severity = severity
	a.Since = wall
	a.Conditions = []alert.Condition{{Kind: testKind}}
	m := s.buildMessage(a, alert.Delivery{LastDue: 1})
	m.key = "quorate/" + s.witnessCluster + "/" + a.RootCause + "/" + fmt.Sprint(wall)
	m.id = m.key
	m.link = s.baseURL() + "/#/"
	m.runbook = ""
	m.setText([]string{"TEST"}, s.witness+" can send alerts to "+spec.Name, []string{
		"This is a TEST sent by `witnessctl alert test`. Nothing is wrong, and no action is required.",
	})
	return m
}

// stagesFor returns the stages (entries of the severity history) of an alert that a receiver has
// got or is due to get. It leaves out stages that were already over when the receiver got its first
// notification, and always returns at least one.
func stagesFor(a *alert.Alert, d alert.Delivery) []alert.Stage {
	out := a.Stages
	for len(out) > 1 && out[len(out)-1].Notification > d.LastDue {
		out = out[:len(out)-1]
	}
	for len(out) > 1 && (d.LastDelivered == 0 || out[1].Notification <= d.FirstDelivered) {
		out = out[1:]
	}
	return out
}

// currentStage returns the latest stage that the receiver gets.
func (m *message) currentStage() alert.Stage { return m.stages[len(m.stages)-1] }

// isResolution reports whether the message resolves an alert that the receiver already knows.
func (m *message) isResolution() bool { return !m.alert.IsOpen() && !m.isOneShot }

// linkLines returns the links as lines of text, for formats that have no field for them.
func (m *message) linkLines() string {
	text := "Details: " + m.link
	if m.runbook != "" {
		text += "\nRunbook: " + m.runbook
	}
	return text
}

// formatWallTime formats a time in Unix milliseconds as UTC.
func formatWallTime(wall int64) string {
	return time.UnixMilli(wall).UTC().Format("2006-01-02 15:04:05 UTC")
}
