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

// world is a leader that looks every few seconds, and whose messages all arrive.
type world struct {
	t *testing.T
	alert.Config
	s       *witness.State
	tracker alert.Tracker
	now     entry.Time
	step    time.Duration
	told    []string
}

var monday = time.Date(2027, 3, 8, 0, 0, 0, 0, time.UTC)

func newWorld(t *testing.T, receivers ...alert.Receiver) *world {
	w := &world{t: t, s: witness.New(), step: time.Second}
	w.Receivers = append([]alert.Receiver{{Name: "ops"}}, receivers...)
	w.do(entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
	return w
}

func (w *world) do(cmd entry.Command) {
	w.t.Helper()
	var res witness.Result
	stamp := entry.Stamp{Time: w.now, Wall: monday.Add(w.now.Sub(0)).UnixMilli()}
	w.s, res, _ = w.s.Apply(entry.Entry{Index: w.s.Index + 1, Term: 1, Stamp: stamp, Cmd: memlog.RoundTripCommand(w.t, cmd)})
	must.Equal(w.t, res.Err, nil, cmd)
}

// hold lets time pass in which some conditions hold.
func (w *world) hold(d time.Duration, conditions ...alert.Condition) *world {
	for end := w.now.Add(d); w.now < end; {
		w.now = w.now.Add(w.step)
		v := alert.View{State: &w.s.Alerts, Config: w.Config, Now: w.now, Wall: monday.Add(w.now.Sub(0))}
		w.tracker.Observe(v, conditions)
		for _, r := range w.tracker.DueRevisions(v) {
			w.do(r)
			a := w.s.Alerts.Alert(cmp.Or(r.ID, w.s.Index))
			for _, to := range r.Receivers {
				w.do(alert.Delivered{Alert: a.ID, Notification: a.Notification, Receiver: to, Via: "w1"})
				w.told = append(w.told, fmt.Sprint(to, " ", a.NotificationType, " ", a.RootCause, " ", a.Severity))
			}
		}
	}
	return w
}

// says checks the messages since the last call.
func (w *world) says(want ...string) {
	w.t.Helper()
	must.Equal(w.t, strings.Join(w.told, "; "), strings.Join(want, "; "), "at", w.now)
	w.told = nil
}

// elect replaces the leader by one that knows only a snapshot.
func (w *world) elect() *world {
	w.s, w.tracker = memlog.RoundTripState(w.t, w.s), alert.Tracker{}
	return w
}

func (w *world) last() *alert.Alert {
	all := w.s.Alerts.Save()
	return all[len(all)-1]
}

func (w *world) ack() {
	w.do(alert.Acknowledge{Alert: w.last().ID, Who: entry.Attribution{By: "anna"}})
}

func of(kind, cluster string, causes ...string) alert.Condition {
	c := alert.NewCondition(kind, cluster, "%s is %s", cluster, kind)
	c.Cluster, c.Tier, c.Causes = cluster, "gold", causes
	return c
}

const (
	second = time.Second
	minute = time.Minute
	hour   = time.Hour
)

var (
	unprotected = of(alert.Unprotected, "shop")
	failover    = of(alert.Failover, "shop")
	down        = of(alert.ClusterDown, "shop")
)

func TestOneMessageAndOneEnd(t *testing.T) {
	w := newWorld(t)
	w.hold(3*second, unprotected).hold(minute).says()
	must.Equal(t, w.s.Index, 1, "what does not last costs no entry")
	w.hold(20*second, of(alert.Suspect, "shop")).hold(10*second, failover).says("ops raised cluster/shop warning")
	index := w.hold(2*minute, unprotected).s.Index
	w.elect().hold(30*minute, unprotected).says()
	must.Equal(t, w.s.Index, index, "nothing has changed")
	w.hold(50 * second).elect().hold(50 * second).says()
	w.hold(minute).says("ops resolved cluster/shop warning")
	w.elect().hold(hour).says()
}

func TestWorseIsToldThoughAcknowledged(t *testing.T) {
	w := newWorld(t)
	w.hold(10*second, failover).hold(5*minute, unprotected).ack()
	w.hold(10*second, failover).says("ops raised cluster/shop warning", "ops worsened cluster/shop warning")
	must.Equal(t, w.last().IsAcknowledged(), false)
	w.hold(second, down).hold(second, failover).says() // each election is one for a moment
	w.hold(10*second, down).says("ops worsened cluster/shop critical")
}

func TestLouder(t *testing.T) {
	w := newWorld(t, alert.Receiver{Name: "pager", MinSeverity: alert.Critical})
	w.hold(40*minute, unprotected).elect().hold(19*minute, unprotected).says("ops raised cluster/shop warning")
	w.hold(2*minute, unprotected).says("ops escalated cluster/shop critical", "pager escalated cluster/shop critical")
	w.elect().hold(3*hour, unprotected).says()
	w.hold(hour, unprotected).says("ops reminder cluster/shop critical", "pager reminder cluster/shop critical")
	w.ack()
	w.elect().hold(9*hour, unprotected).says()

	w = newWorld(t)
	w.hold(minute, unprotected).ack()
	w.elect().hold(9*hour, unprotected).says("ops raised cluster/shop warning")
}

func TestNextInLine(t *testing.T) {
	line := []alert.Receiver{{Name: "bob", EscalationDelay: entry.Duration(5 * minute)}, {Name: "carl", EscalationDelay: entry.Duration(10 * minute)}}
	w := newWorld(t, line...)
	w.hold(4*minute, down).says("ops raised cluster/shop critical")
	w.elect().hold(2*minute, down).says("bob raised cluster/shop critical")
	w.ack()
	w.hold(hour, down).hold(2*minute).says("ops resolved cluster/shop critical", "bob resolved cluster/shop critical")
}

func TestALostSiteIsOneMessage(t *testing.T) {
	site := alert.NewCondition(alert.SiteDown, "north", "north is lost")
	site.Site, site.Affects = "north", []string{"crm", "shop"}
	witness := alert.NewCondition(alert.WitnessDown, "", "w1 is lost")
	witness.Causes = []string{site.Subject}
	w := newWorld(t)
	w.hold(20*second, witness, site).hold(10*second, witness, site, of(alert.Failover, "shop", site.Subject), of(alert.Unprotected, "crm", site.Subject))
	must.Equal(t, fmt.Sprint(w.last().Clusters, w.last().Scope()), "[crm shop] []")
	w.hold(5*minute, unprotected).says("ops raised site-down/north critical") // what it has left behind
	w.hold(10*second, unprotected, site).says("ops worsened site-down/north critical")
	w.hold(2 * minute).says("ops resolved site-down/north critical")
}

func TestManyAreOne(t *testing.T) {
	var all []alert.Condition
	for i := range 3000 {
		all = append(all, of(alert.Unprotected, fmt.Sprint("c", i)))
	}
	w := newWorld(t)
	w.hold(10*second, all...).says("ops raised many/unprotected warning")

	w = newWorld(t) // as the witnesses find them, one after the other
	for i := range 60 {
		w.hold(second, all[:i]...)
	}
	must.Equal(t, len(w.hold(10*second, all[:60]...).told), 6, w.told)
}

func TestHeldBack(t *testing.T) {
	held := unprotected
	held.SuppressedBy = "a plan runs"
	w := newWorld(t)
	w.hold(10*minute, held).hold(3*second, unprotected).hold(minute).says()

	w.Policy.MaintenanceWindows = []alert.MaintenanceWindow{{Name: "works", During: []string{"Mon 00:00-02:00"}, Tiers: []string{"gold"}}}
	w.hold(hour, down).says()
	w.hold(hour, down).says("ops raised cluster/shop critical")
	w.hold(10*minute, held).says() // it is not well for that
}

func TestSeverityByTierAndHour(t *testing.T) {
	w := newWorld(t, alert.Receiver{Name: "office", During: []string{"Mon-Fri 01:00-17:00"}}, alert.Receiver{Name: "other", Tiers: []string{"silver"}})
	w.Policy.Severities = []alert.SeverityRule{{Tiers: []string{"gold"}, During: []string{"00:00-00:30"}, Severity: alert.Info}}
	w.hold(29*minute, down).says()
	w.hold(2*minute, down).says("ops raised cluster/shop critical")
	w.hold(30*minute, down).says("office raised cluster/shop critical")
}

// Links that are down and up for random times up to some bounds, under a leader that changes.
func TestADayOfFlapping(t *testing.T) {
	lost := alert.NewCondition(alert.WitnessDown, "", "w3 is lost")
	for _, most := range [][2]time.Duration{{2 * second, 20 * second}, {20 * second, 20 * second}, {minute, 5 * minute}, {10 * minute, 10 * minute}, {30 * minute, 100 * minute}} {
		for seed := range uint64(2) {
			w, r := newWorld(t), rand.New(rand.NewPCG(seed, 0))
			w.step = 2 * second
			for w.now < entry.Time(24*hour) {
				w.hold(1+time.Duration(r.Int64N(int64(most[0]))), lost).hold(1 + time.Duration(r.Int64N(int64(most[1]))))
				if r.Int64N(int64(4*hour/most[1])) == 0 {
					w.elect()
				}
			}
			must.Equal(t, len(w.told) <= 3 && w.last().Flapping && w.last().IsOpen() && w.s.Index < 20, true, most, seed, w.told, w.s.Index)
			t.Logf("down up to %s, up for up to %s: %d messages, %d entries", most[0], most[1], len(w.told), w.s.Index-1)
			w.told = nil
			w.hold(3 * hour).says("ops resolved witnesses warning")
		}
	}
}

func TestWhatComesAfterTheFlapWindowIsNew(t *testing.T) {
	w := newWorld(t)
	w.Policy.FlapWindow = entry.Duration(minute)
	for range 10 {
		w.hold(second, unprotected).hold(minute).says()
	}
}

func TestFlappingHidesNothingThatStays(t *testing.T) {
	w := newWorld(t)
	w.hold(minute, unprotected).hold(5*minute).hold(minute, unprotected).hold(5 * minute).told = nil
	w.hold(61*minute, unprotected).says("ops escalated cluster/shop critical")
	w.hold(10*second, down).says("ops worsened cluster/shop critical")
	w.hold(30*minute).hold(10*second, down).says() // it has said that it flaps
	w.hold(30*minute).hold(10*minute, down).says("ops worsened cluster/shop critical")
}

func TestReview(t *testing.T) {
	w := newWorld(t)
	w.step = minute
	w.hold(10*minute, down).hold(3*hour).hold(20*minute, down).hold(3*hour).hold(10*minute, of(alert.ClusterDown, "crm")).ack()
	april := time.Date(2027, 4, 1, 9, 0, 0, 0, time.UTC)
	must.Equal(t, w.s.Alerts.MonthlyReviewConditions(april)[0].Text, "no operator acknowledged 2 of the 3 alerts in 2027-03. Unacknowledged alerts: cluster/shop (2 times)")
	must.Equal(t, len(w.s.Alerts.MonthlyReviewConditions(april.AddDate(0, 0, 9)))+len(w.s.Alerts.MonthlyReviewConditions(april.AddDate(0, 1, 0))), 0)
}

func TestAllFaultsAtOnce(t *testing.T) {
	cfg := witness.Config{
		Alerts: alert.Policy{
			ExternalURL: "witness:8443", FlapWindow: -1, MaintenanceWindows: []alert.MaintenanceWindow{{Name: "w", Kinds: []string{"fire"}}},
			Severities: []alert.SeverityRule{{Tiers: []string{"gold"}, During: []string{"Monday"}, Severity: "page"}},
		},
		Receivers: []alert.Receiver{{Name: "a", Driver: "opsgenie", Clusters: []string{"shop"}}},
	}
	memlog.ExpectValidationErrors(t, cfg, "alerts.external_url", "alerts.flap_window", "has no times", `tier "gold"`, "during[0]", `"page"`, `"opsgenie"`, `cluster "shop"`)
	must.Contain(t, fmt.Sprint(alert.UnknownKinds(cfg.AlertConfig())), `unknown alert kind "fire"`)
}

func TestFlappingHidesNoOutageOfWhatWasNeverWell(t *testing.T) {
	w := newWorld(t)
	w.hold(minute, down).hold(5*minute).hold(minute, down).told = nil
	w.hold(30*minute, of(alert.Degraded, "shop")).hold(10*minute, down).says("ops worsened cluster/shop critical")
}

func TestOneOutageHidesNoOther(t *testing.T) {
	site := alert.NewCondition(alert.SiteDown, "north", "north is lost")
	all := []alert.Condition{site, of(alert.ClusterDown, "shop", site.Subject), of(alert.Degraded, "crm", site.Subject)}
	w := newWorld(t)
	w.hold(hour, all...).ack()
	all[2], w.told = of(alert.ClusterDown, "crm"), nil
	w.hold(10*second, all...).says("ops worsened site-down/north critical")
	w.elect().hold(hour, all...).says()
}

func TestOneStormHidesNoOther(t *testing.T) {
	var all []alert.Condition
	for i := range 24 {
		all = append(all, of(alert.ClusterDown, fmt.Sprint("c", i)))
	}
	w := newWorld(t)
	w.hold(10*minute, all[:12]...).says("ops raised many/cluster-down critical")
	w.hold(10*minute, all...).says("ops worsened many/cluster-down critical")
	w.elect().hold(10*minute, all[1:]...).says()
}

func TestAnAlertOutlastsItsReceivers(t *testing.T) {
	w := newWorld(t)
	for i := range 60 {
		w.Receivers[0].Name = fmt.Sprint("r", i)
		w.hold(10*second, down).told = nil
	}
	w.hold(2 * minute).says("r59 resolved cluster/shop critical")
}

func TestTenThousandInOneAlert(t *testing.T) {
	all := []alert.Condition{alert.NewCondition(alert.SiteDown, "north", "north is lost")}
	for i := range 10000 {
		c := of(alert.Unprotected, fmt.Sprint("c", i), all[0].Subject)
		all = append(all, c)
		all[0].Affects = append(all[0].Affects, c.Cluster)
	}
	w := newWorld(t).hold(6*second, all...)
	began := time.Now()
	w.hold(2*second, all...)
	t.Logf("%s for a look", time.Since(began)/2)
	must.Equal(t, len(w.last().Clusters)+len(w.last().WorstCondition().Affects), 10000, "each is kept once")
}

func TestAFailoverIsNamedBeforeWhatFailsWithIt(t *testing.T) {
	check := alert.NewCondition(alert.CheckFailing, "write", "it fails")
	check.Causes = []string{failover.Subject}
	w := newWorld(t)
	w.hold(20*second, of(alert.Suspect, "shop"), check).hold(10*second, failover, check).hold(minute, unprotected, check).says("ops raised cluster/shop critical")
	must.Equal(t, w.last().Stages[0].Kind, alert.Failover)
}
