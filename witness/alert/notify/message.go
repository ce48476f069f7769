package notify

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/alert"
)

// sender is the witness that words a message, with what it knows beside the alert.
type sender struct {
	trio, witness string
	api           string // its URL
	policy        *alert.Policy
	lone          bool // the alert is not in the log
}

func (s sender) base() string { return strings.TrimSuffix(cmp.Or(s.policy.ExternalURL, s.api), "/") }

// message is the newest notice of an alert in words, for one receiver. Its texts have no control character but the line
// breaks of the body; what a format takes for markup is that format's to escape.
type message struct {
	sender
	alert  *alert.Alert
	stages []alert.Stage // that the receiver has or gets, the present one last

	key           string // of the alert, the same from every witness
	id            string // of the notice, the same whenever it is repeated
	title, body   string // the body says first what matters most: it may be clipped
	link, runbook string
	brief         bool // no end will follow: where something is opened for it, that is closed at once
}

// late says whether an alert has ended before a receiver has heard of it.
func late(a *alert.Alert, d alert.Delivery) bool { return !a.IsOpen() && d.LastDelivered == 0 }

// word returns the message about an alert for a receiver.
func (s sender) word(a *alert.Alert, d alert.Delivery) *message {
	lead, base := a.WorstCondition(), s.base()
	m := &message{sender: s, alert: a, stages: stagesFor(a, d), brief: late(a, d), key: fmt.Sprintf("quorate/%s/%d", s.trio, a.ID)}
	m.id, m.link = fmt.Sprintf("%s/%d", m.key, a.Notification), fmt.Sprintf("%s/#/alerts/%d", base, a.ID)
	if s.lone {
		m.key, m.id, m.link = "quorate/"+s.trio+"/"+alert.NoQuorum, m.id+"/"+s.witness, base+"/#/"
	}
	m.runbook = strings.ReplaceAll(cmp.Or(s.policy.RunbookURL, base+"/v1/runbooks/{kind}"), "{kind}", lead.Kind)

	what := alert.KindOf(lead.Kind).Title
	_, name, _ := strings.Cut(lead.Subject, "/")
	if told := m.stage(); !a.IsOpen() && told.Kind != lead.Kind { // an end has the title of what was told
		what, name = alert.KindOf(told.Kind).Title, cmp.Or(told.Cluster, told.Site)
	}
	if strings.HasPrefix(a.RootCause, "many/") {
		what += ": " + textutil.TruncateName(name) + " and others"
	} else if name != "" && lead.Kind != alert.AlertDrill { // whose name is the number of its execution
		what += ": " + textutil.TruncateName(name)
	}
	marks := []string{a.Severity}
	switch {
	case m.brief:
		marks = append(marks, "already resolved")
	case !a.IsOpen():
		marks[0] = alert.NotificationResolved
	case a.Flapping:
		marks = append(marks, alert.NotificationFlapping)
	case a.NotificationType != alert.NotificationRaised:
		marks = append(marks, a.NotificationType)
	}
	if a.IsTest() {
		marks = slices.Insert(marks, 0, "TEST")
	}
	m.say(marks, what, s.lines(a))
	return m
}

func (m *message) say(marks []string, what string, lines []string) {
	for i := range lines {
		lines[i] = escape.Line(lines[i])
	}
	m.title, m.body = escape.Line(fmt.Sprintf("[%s] %s (%s)", strings.Join(marks, ", "), what, m.trio)), strings.Join(lines, "\n")
}

func (s sender) lines(a *alert.Alert) (out []string) {
	add := func(when bool, format string, args ...any) {
		if when {
			out = append(out, fmt.Sprintf(format, args...))
		}
	}
	lead, open := a.WorstCondition(), a.IsOpen()
	add(a.IsTest(), "This is a TEST. Nothing is wrong.")
	add(true, "%s%s", textutil.Either(open, "", "Resolved: "), textutil.TruncateDetail(lead.Describe()))
	add(s.lone && open, "Witness %s sent this alert on its own. The other witnesses may still have a quorum.", s.witness)
	add(len(a.Clusters) > 0, "Affected clusters: %s", textutil.JoinFirst(a.Clusters, 20))
	add(true, "Started: %s", stamp(a.Since))
	add(!open, "Ended: %s", stamp(a.ResolvedAt))
	if open {
		add(a.Flapping, "This alert is flapping. It stays open until the problem has stopped recurring.")
		add(lead.IfIgnored != "", "If no action is taken: %s", lead.IfIgnored)
		if a.IsAcknowledged() {
			add(true, "Acknowledged by %s at %s", textutil.OrUnnamedUser(a.Ack.Who.String()), stamp(a.Ack.Wall))
		} else {
			add(!s.lone, "Acknowledge: witnessctl alert ack %d", a.ID)
		}
	}
	advise := open // with the steps of the worst condition that has any
	for i, c := range a.Conditions {
		add(i > 0, "Related: %s", textutil.TruncateDetail(c.Describe()))
		for _, r := range c.NextSteps {
			add(advise, "Action: %s", strings.TrimSpace(r.Text+" "+r.FormatCommand()))
		}
		advise = advise && len(c.NextSteps) == 0
	}
	return out
}

// digest returns one message for several alerts, the oldest first, that have ended before a receiver has heard of them.
func (s sender) digest(all []*alert.Alert) *message {
	worst := slices.MaxFunc(all, func(a, b *alert.Alert) int { return cmp.Or(a.Rank-b.Rank, cmp.Compare(a.ID, b.ID)) })
	m := s.word(worst, alert.Delivery{LastDue: worst.Notification})
	m.key, m.id = m.key+"/missed", m.id+"/missed"
	lines := []string{"These alerts were raised and resolved while this receiver was unreachable. " +
		"Run `witnessctl alert show ID` for details. Most recent alerts:"}
	for _, a := range slices.Backward(all[max(0, len(all)-20):]) {
		lines = append(lines, fmt.Sprintf("Alert %d (%s): %s, started %s", a.ID, a.Severity, textutil.TruncateName(a.RootCause), stamp(a.Since)))
	}
	m.say([]string{worst.Severity, "already resolved"}, textutil.FormatCount(len(all), "alert")+" could not be delivered", lines)
	return m
}

// testKind is that of a test message. It is no condition, and no row of [alert.Kinds].
const testKind = "receiver-test"

// test returns a message that proves the way from this witness to a receiver, at the least severity that it takes.
func (s sender) test(to *alert.Receiver, now time.Time) *message {
	wall, severity := now.UnixMilli(), cmp.Or(to.MinSeverity, alert.Warning)
	a := &alert.Alert{ID: uint64(wall), RaisedAt: wall, ResolvedAt: wall, Notification: 1, NotificationType: alert.NotificationResolved, Stages: []alert.Stage{{Kind: testKind, Severity: severity, Notification: 1, Wall: wall}}}
	a.RootCause, a.Severity, a.Since, a.Conditions = testKind+"/"+s.witness, severity, wall, []alert.Condition{{Kind: testKind}}
	m := s.word(a, alert.Delivery{LastDue: 1})
	m.key = "quorate/" + s.trio + "/" + a.RootCause + "/" + fmt.Sprint(wall)
	m.id, m.link, m.runbook = m.key, s.base()+"/#/", ""
	m.say([]string{"TEST"}, s.witness+" can send alerts to "+to.Name, []string{"This is a TEST sent by `witnessctl alert test`. Nothing is wrong, and no action is required."})
	return m
}

// stagesFor returns the stages of an alert that a receiver has or is to get: not one that was over when it first heard of the alert.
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

// stage is the present one.
func (m *message) stage() alert.Stage { return m.stages[len(m.stages)-1] }

// ends says whether it tells of the end of something that the receiver knows.
func (m *message) ends() bool { return !m.alert.IsOpen() && !m.brief }

// links returns the lines for a format that has no place of its own for them.
func (m *message) links() string {
	return "Details: " + m.link + textutil.Either(m.runbook == "", "", "\nRunbook: "+m.runbook)
}

func stamp(wall int64) string { return time.UnixMilli(wall).UTC().Format("2006-01-02 15:04:05 UTC") }
