package alert_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/entry"
)

// testLeader simulates a Raft leader that observes conditions once per step, and whose
// notifications are all delivered.
type testLeader struct {
	t *testing.T
	alert.Config
	state         *witness.State
	tracker       alert.Tracker
	now           entry.Time
	step          time.Duration
	notifications []string
}

var monday = time.Date(2027, 3, 8, 0, 0, 0, 0, time.UTC)

func newTestLeader(t *testing.T, receivers ...alert.Receiver) *testLeader {
	w := &testLeader{t: t, state: witness.New(), step: time.Second}
	w.Receivers = append([]alert.Receiver{{Name: "ops"}}, receivers...)
	w.applyCommand(entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
	return w
}

// applyCommand encodes and decodes a command, applies it to the state, and requires that it
// succeeds.
func (w *testLeader) applyCommand(cmd entry.Command) {
	w.t.Helper()
	var res witness.Result
	stamp := entry.Stamp{Time: w.now, Wall: monday.Add(w.now.Sub(0)).UnixMilli()}
	w.state, res, _ = w.state.Apply(entry.Entry{
		Index: w.state.Index + 1,
		Term:  1,
		Stamp: stamp,
		Cmd:   memlog.RoundTripCommand(w.t, cmd),
	})
	must.Equal(w.t, res.Err, nil, cmd)
}

// runFor advances the time by d while the given conditions are present. It applies every due
// revision, and records the resulting notifications as delivered.
func (w *testLeader) runFor(d time.Duration, conditions ...alert.Condition) *testLeader {
	for end := w.now.Add(d); w.now < end; {
		w.now = w.now.Add(w.step)
		v := alert.View{State: &w.state.Alerts, Config: w.Config, Now: w.now, Wall: monday.Add(w.now.Sub(0))}
		w.tracker.Observe(v, alert.ConditionSet{Others: conditions})
		for _, r := range w.tracker.DueRevisions(v) {
			w.applyCommand(r)
			a := w.state.Alerts.Alert(cmp.Or(r.ID, w.state.Index))
			for _, to := range r.Receivers {
				w.applyCommand(alert.Delivered{Alert: a.ID, Notification: a.Notification, Receiver: to, Via: "w1"})
				w.notifications = append(w.notifications,
					fmt.Sprint(to, " ", a.NotificationType, " ", a.RootCause, " ", a.Severity))
			}
		}
	}
	return w
}

// expectNotifications checks the notifications that were sent since the last call.
func (w *testLeader) expectNotifications(want ...string) {
	w.t.Helper()
	must.Equal(w.t, strings.Join(w.notifications, "; "), strings.Join(want, "; "), "at", w.now)
	w.notifications = nil
}

// replaceLeader simulates a new leader that knows only a snapshot of the state.
func (w *testLeader) replaceLeader() *testLeader {
	w.state = memlog.RoundTripState(w.t, w.state)
	w.tracker = alert.Tracker{}
	return w
}

func (w *testLeader) newestAlert() *alert.Alert {
	all := w.state.Alerts.Save()
	return all[len(all)-1]
}

func (w *testLeader) acknowledgeNewest() {
	w.applyCommand(alert.Acknowledge{Alert: w.newestAlert().ID, Who: entry.Attribution{By: "anna"}})
}

// clusterCondition returns a condition of the given kind for a cluster in the tier "gold".
func clusterCondition(kind, cluster string, causes ...string) alert.Condition {
	c := alert.NewCondition(kind, cluster, "%s is %s", cluster, kind)
	c.Cluster = cluster
	c.Tier = "gold"
	c.Causes = causes
	return c
}

const (
	second = time.Second
	minute = time.Minute
	hour   = time.Hour
)

var (
	unprotected = clusterCondition(alert.Unprotected, "shop")
	failover    = clusterCondition(alert.Failover, "shop")
	down        = clusterCondition(alert.ClusterDown, "shop")
)

// A short-lived condition raises no alert. A lasting one is notified once when it is raised and
// once when it resolves, even across leader changes.
func TestRaisedAndResolvedOnce(t *testing.T) {
	w := newTestLeader(t)
	w.runFor(3*second, unprotected).runFor(minute).expectNotifications()
	must.Equal(t, w.state.Index, 1, "what does not last costs no entry")
	w.runFor(20*second, clusterCondition(alert.Suspect, "shop")).runFor(10*second, failover).
		expectNotifications("ops raised cluster/shop warning")
	index := w.runFor(2*minute, unprotected).state.Index
	w.replaceLeader().runFor(30*minute, unprotected).expectNotifications()
	must.Equal(t, w.state.Index, index, "nothing has changed")
	w.runFor(50 * second).replaceLeader().runFor(50 * second).expectNotifications()
	w.runFor(minute).expectNotifications("ops resolved cluster/shop warning")
	w.replaceLeader().runFor(hour).expectNotifications()
}

// An acknowledgment does not silence a problem that gets worse.
func TestWorseningIsNotifiedAfterAcknowledgment(t *testing.T) {
	w := newTestLeader(t)
	w.runFor(10*second, failover).runFor(5*minute, unprotected).acknowledgeNewest()
	w.runFor(10*second, failover).expectNotifications("ops raised cluster/shop warning",
		"ops worsened cluster/shop warning")
	must.Equal(t, w.newestAlert().IsAcknowledged(), false)
	// Every election is a brief outage, which is not notified.
	w.runFor(second, down).runFor(second, failover).expectNotifications()
	w.runFor(10*second, down).expectNotifications("ops worsened cluster/shop critical")
}

// An unacknowledged alert is escalated after an hour and then repeated. An acknowledged one is not.
func TestEscalation(t *testing.T) {
	w := newTestLeader(t, alert.Receiver{Name: "pager", MinSeverity: alert.Critical})
	w.runFor(40*minute, unprotected).replaceLeader().runFor(19*minute, unprotected).expectNotifications(
		"ops raised cluster/shop warning",
	)
	w.runFor(2*minute, unprotected).expectNotifications("ops escalated cluster/shop critical",
		"pager escalated cluster/shop critical")
	w.replaceLeader().runFor(3*hour, unprotected).expectNotifications()
	w.runFor(hour, unprotected).expectNotifications("ops reminder cluster/shop critical",
		"pager reminder cluster/shop critical")
	w.acknowledgeNewest()
	w.replaceLeader().runFor(9*hour, unprotected).expectNotifications()

	w = newTestLeader(t)
	w.runFor(minute, unprotected).acknowledgeNewest()
	w.replaceLeader().runFor(9*hour, unprotected).expectNotifications("ops raised cluster/shop warning")
}

// A receiver with an escalation delay is notified only if the alert is unacknowledged by then.
func TestEscalationDelay(t *testing.T) {
	delayed := []alert.Receiver{
		{Name: "bob", EscalationDelay: entry.Duration(5 * minute)},
		{Name: "carl", EscalationDelay: entry.Duration(10 * minute)},
	}
	w := newTestLeader(t, delayed...)
	w.runFor(4*minute, down).expectNotifications("ops raised cluster/shop critical")
	w.replaceLeader().runFor(2*minute, down).expectNotifications("bob raised cluster/shop critical")
	w.acknowledgeNewest()
	w.runFor(hour, down).runFor(2*minute).expectNotifications("ops resolved cluster/shop critical",
		"bob resolved cluster/shop critical")
}

func TestALostSiteIsOneMessage(t *testing.T) {
	site := alert.NewCondition(alert.SiteDown, "north", "north is lost")
	site.Site = "north"
	site.Affects = []string{"crm", "shop"}
	witness := alert.NewCondition(alert.WitnessDown, "", "w1 is lost")
	witness.Causes = []string{site.Subject}
	w := newTestLeader(t)
	w.runFor(20*second, witness, site).runFor(10*second, witness, site,
		clusterCondition(alert.Failover, "shop", site.Subject),
		clusterCondition(alert.Unprotected, "crm", site.Subject))
	must.Equal(t, fmt.Sprint(w.newestAlert().Clusters, w.newestAlert().Scope()), "[crm shop] []")
	// The problem that remains after the site failure stays in the site's alert.
	w.runFor(5*minute, unprotected).expectNotifications("ops raised site-down/north critical")
	w.runFor(10*second, unprotected, site).expectNotifications("ops worsened site-down/north critical")
	w.runFor(2 * minute).expectNotifications("ops resolved site-down/north critical")
}

func TestAlertStormIsMerged(t *testing.T) {
	var all []alert.Condition
	for i := range 3000 {
		all = append(all, clusterCondition(alert.Unprotected, fmt.Sprint("c", i)))
	}
	w := newTestLeader(t)
	w.runFor(10*second, all...).expectNotifications("ops raised many/unprotected warning")

	w = newTestLeader(t) // Now the conditions appear one after the other, as the witnesses would find them.
	for i := range 60 {
		w.runFor(second, all[:i]...)
	}
	must.Equal(t, len(w.runFor(10*second, all[:60]...).notifications), 6, w.notifications)
}

// Conditions are not notified while a plan or a maintenance window suppresses them.
func TestSuppressedConditions(t *testing.T) {
	suppressed := unprotected
	suppressed.SuppressedBy = "a plan runs"
	w := newTestLeader(t)
	w.runFor(10*minute, suppressed).runFor(3*second, unprotected).runFor(minute).expectNotifications()

	w.Policy.MaintenanceWindows = []alert.MaintenanceWindow{
		{Name: "works", During: []string{"Mon 00:00-02:00"}, Tiers: []string{"gold"}},
	}
	w.runFor(hour, down).expectNotifications()
	w.runFor(hour, down).expectNotifications("ops raised cluster/shop critical")
	// A suppressed condition does not resolve its alert.
	w.runFor(10*minute, suppressed).expectNotifications()
}

func TestSeverityByTierAndHour(t *testing.T) {
	w := newTestLeader(t, alert.Receiver{Name: "office", During: []string{"Mon-Fri 01:00-17:00"}}, alert.Receiver{
		Name:  "other",
		Tiers: []string{"silver"},
	})
	w.Policy.Severities = []alert.SeverityRule{
		{Tiers: []string{"gold"}, During: []string{"00:00-00:30"}, Severity: alert.Info},
	}
	w.runFor(29*minute, down).expectNotifications()
	w.runFor(2*minute, down).expectNotifications("ops raised cluster/shop critical")
	w.runFor(30*minute, down).expectNotifications("office raised cluster/shop critical")
}

// A link goes down and up for random times, up to several bounds, while the leader changes. That
// must cause only a few notifications and log entries.
func TestADayOfFlapping(t *testing.T) {
	lost := alert.NewCondition(alert.WitnessDown, "", "w3 is lost")
	for _, maxDurations := range [][2]time.Duration{
		{2 * second, 20 * second},
		{20 * second, 20 * second},
		{minute, 5 * minute},
		{10 * minute, 10 * minute},
		{30 * minute, 100 * minute},
	} {
		for seed := range uint64(2) {
			w, r := newTestLeader(t), rand.New(rand.NewPCG(seed, 0))
			w.step = 2 * second
			for w.now < entry.Time(24*hour) {
				downFor := 1 + time.Duration(r.Int64N(int64(maxDurations[0])))
				upFor := 1 + time.Duration(r.Int64N(int64(maxDurations[1])))
				w.runFor(downFor, lost).runFor(upFor)
				if r.Int64N(int64(4*hour/maxDurations[1])) == 0 {
					w.replaceLeader()
				}
			}
			stayedQuiet := len(w.notifications) <= 3 && w.state.Index < 20
			isFlapping := w.newestAlert().Flapping && w.newestAlert().IsOpen()
			must.Equal(t, stayedQuiet && isFlapping, true, maxDurations, seed, w.notifications, w.state.Index)
			t.Logf("down up to %s, up for up to %s: %d messages, %d entries",
				maxDurations[0], maxDurations[1], len(w.notifications), w.state.Index-1)
			w.notifications = nil
			w.runFor(3 * hour).expectNotifications("ops resolved witnesses warning")
		}
	}
}

// Short-lived conditions do not count as flapping if they are further apart than the flap window.
func TestConditionsOutsideTheFlapWindowAreNotFlapping(t *testing.T) {
	w := newTestLeader(t)
	w.Policy.FlapWindow = entry.Duration(minute)
	for range 10 {
		w.runFor(second, unprotected).runFor(minute).expectNotifications()
	}
}

func TestFlappingHidesNoLastingProblem(t *testing.T) {
	w := newTestLeader(t)
	w.runFor(minute, unprotected).runFor(5*minute).runFor(minute, unprotected).runFor(5 * minute).notifications = nil
	w.runFor(61*minute, unprotected).expectNotifications("ops escalated cluster/shop critical")
	w.runFor(10*second, down).expectNotifications("ops worsened cluster/shop critical")
	// A short outage is not notified, because the alert is already flapping.
	w.runFor(30*minute).runFor(10*second, down).expectNotifications()
	w.runFor(30*minute).runFor(10*minute, down).expectNotifications("ops worsened cluster/shop critical")
}

func TestReview(t *testing.T) {
	w := newTestLeader(t)
	w.step = minute
	w.runFor(10*minute, down).runFor(3 * hour)
	w.runFor(20*minute, down).runFor(3 * hour)
	w.runFor(10*minute, clusterCondition(alert.ClusterDown, "crm")).acknowledgeNewest()
	april := time.Date(2027, 4, 1, 9, 0, 0, 0, time.UTC)
	must.Equal(t, w.state.Alerts.MonthlyReviewConditions(april)[0].Text,
		"2 of 3 alerts in 2027-03 went unacknowledged. "+
			"Root causes of the unacknowledged alerts: cluster/shop (2 times)")
	laterInApril := w.state.Alerts.MonthlyReviewConditions(april.AddDate(0, 0, 9))
	inMay := w.state.Alerts.MonthlyReviewConditions(april.AddDate(0, 1, 0))
	must.Equal(t, len(laterInApril)+len(inMay), 0)
}

func TestAllValidationErrorsAreReported(t *testing.T) {
	cfg := witness.Config{
		Alerts: alert.Policy{
			ExternalURL:        "witness:8443",
			FlapWindow:         -1,
			MaintenanceWindows: []alert.MaintenanceWindow{{Name: "w", Kinds: []string{"fire"}}},
			Severities: []alert.SeverityRule{
				{Tiers: []string{"gold"}, During: []string{"Monday"}, Severity: "page"},
			},
		},
		Receivers: []alert.Receiver{{Name: "a", Driver: "opsgenie", Clusters: []string{"shop"}}},
	}
	memlog.ExpectValidationErrors(t, cfg, "alerts.external_url", "alerts.flap_window", "has no times",
		`tier "gold"`, "during[0]", `"page"`, `"opsgenie"`, `cluster "shop"`)
	must.Contain(t, fmt.Sprint(alert.UnknownKinds(cfg.AlertConfig())), `unknown alert kind "fire"`)
}

func TestFlappingHidesNoOutageOfDegradedCluster(t *testing.T) {
	w := newTestLeader(t)
	w.runFor(minute, down).runFor(5*minute).runFor(minute, down).notifications = nil
	w.runFor(30*minute, clusterCondition(alert.Degraded, "shop")).runFor(10*minute, down).expectNotifications(
		"ops worsened cluster/shop critical",
	)
}

func TestOneOutageHidesNoOther(t *testing.T) {
	site := alert.NewCondition(alert.SiteDown, "north", "north is lost")
	all := []alert.Condition{
		site,
		clusterCondition(alert.ClusterDown, "shop", site.Subject),
		clusterCondition(alert.Degraded, "crm", site.Subject),
	}
	w := newTestLeader(t)
	w.runFor(hour, all...).acknowledgeNewest()
	all[2] = clusterCondition(alert.ClusterDown, "crm")
	w.notifications = nil
	w.runFor(10*second, all...).expectNotifications("ops worsened site-down/north critical")
	w.replaceLeader().runFor(hour, all...).expectNotifications()
}

func TestOneStormHidesNoOther(t *testing.T) {
	var all []alert.Condition
	for i := range 24 {
		all = append(all, clusterCondition(alert.ClusterDown, fmt.Sprint("c", i)))
	}
	w := newTestLeader(t)
	w.runFor(10*minute, all[:12]...).expectNotifications("ops raised many/cluster-down critical")
	w.runFor(10*minute, all...).expectNotifications("ops worsened many/cluster-down critical")
	w.replaceLeader().runFor(10*minute, all[1:]...).expectNotifications()
}

// An alert still resolves after more receivers have come and gone than one revision may name.
func TestAnAlertOutlastsItsReceivers(t *testing.T) {
	w := newTestLeader(t)
	for i := range 60 {
		w.Receivers[0].Name = fmt.Sprint("r", i)
		w.runFor(10*second, down).notifications = nil
	}
	w.runFor(2 * minute).expectNotifications("r59 resolved cluster/shop critical")
}

func TestTenThousandInOneAlert(t *testing.T) {
	all := []alert.Condition{alert.NewCondition(alert.SiteDown, "north", "north is lost")}
	for i := range 10000 {
		c := clusterCondition(alert.Unprotected, fmt.Sprint("c", i), all[0].Subject)
		all = append(all, c)
		all[0].Affects = append(all[0].Affects, c.Cluster)
	}
	w := newTestLeader(t).runFor(6*second, all...)
	began := time.Now()
	w.runFor(2*second, all...)
	t.Logf("%s for each evaluation", time.Since(began)/2)
	merged := w.newestAlert()
	must.Equal(t, len(merged.Clusters)+len(merged.WorstCondition().Affects), 10000, "each is kept once")
}

func TestAFailoverIsReportedBeforeTheCheckFailuresItCauses(t *testing.T) {
	check := alert.NewCondition(alert.CheckFailing, "write", "it fails")
	check.Causes = []string{failover.Subject}
	w := newTestLeader(t)
	w.runFor(20*second, clusterCondition(alert.Suspect, "shop"), check).runFor(10*second, failover, check).
		runFor(minute, unprotected, check).expectNotifications("ops raised cluster/shop critical")
	must.Equal(t, w.newestAlert().Stages[0].Kind, alert.Failover)
}

// In the soak test, a site that failed for the second time caused no notification.
func TestFlappingHidesNoSiteFailure(t *testing.T) {
	siteDown := alert.NewCondition(alert.SiteDown, "north", "site north is down")
	siteDown.Causes = []string{unprotected.Subject}
	newFlappingAlert := func() *testLeader {
		w := newTestLeader(t)
		w.runFor(minute, unprotected).runFor(5*minute).runFor(minute, unprotected).runFor(minute, unprotected, siteDown)
		must.Equal(t, w.newestAlert().Flapping, true)
		w.notifications = nil
		return w
	}
	w := newFlappingAlert()
	w.runFor(10*minute).runFor(minute, siteDown).expectNotifications()
	w.runFor(10*minute, siteDown).expectNotifications("ops worsened cluster/shop critical")

	// After a whole flap window without a site failure, the next one is notified at once.
	w = newFlappingAlert()
	for range 6 {
		w.runFor(30*minute).runFor(minute, unprotected)
	}
	w.expectNotifications()
	w.runFor(minute, siteDown).expectNotifications("ops worsened cluster/shop critical")
}
