package monitor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
)

// settleTime is how long a problem must last to become a condition. Sessions are down and checks
// fail for a few seconds during a start, a reconfiguration or a failover. [alert.Kind.NotifyAfter]
// is not enough to hide that, because the alert tracker also reports short conditions that appear
// repeatedly.
const settleTime = checkInterval

var showStatus = api.Remedy{Command: "witnessctl routing status"}

// Conditions returns the current alert conditions for the routing. If the subject of an open alert
// cannot be evaluated, its condition is kept, so that a witness that has just started resolves no
// alert.
func (m *Monitor) Conditions(v witness.View) []alert.Condition {
	if v.NoQuorumFor > 0 || !isConfigured(v.State.Config) {
		return nil
	}
	e := &evaluation{view: v, undecided: map[string]bool{}}
	e.Routing = m.Status(v, func(string) bool { return true })
	e.evaluateSpeakers()
	e.evaluateSessions()
	e.evaluateAnycast()
	e.evaluateAddresses()

	found := map[string]bool{}
	for i := range e.conditions {
		found[e.conditions[i].Subject] = true
	}
	isOpen := map[string]bool{}
	kept := v.State.Alerts.OpenConditions(func(c *alert.Condition) bool {
		isOpen[c.Subject] = true
		return e.undecided[c.Subject] && !found[c.Subject]
	})
	return append(m.dropRecent(e.conditions, isOpen), kept...)
}

// dropRecent removes the conditions that appeared less than settleTime ago, except those of open
// alerts.
func (m *Monitor) dropRecent(conditions []alert.Condition, isOpen map[string]bool) []alert.Condition {
	now := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	firstSeen := map[string]time.Time{}
	for i := range conditions {
		subject := conditions[i].Subject
		firstSeen[subject] = cmp.Or(m.firstSeen[subject], now)
	}
	m.firstSeen = firstSeen
	hasSettled := func(subject string) bool {
		since, exists := firstSeen[subject]
		return !exists || isOpen[subject] || now.Sub(since) >= settleTime
	}
	// An effect waits for its cause, or the two would raise separate alerts.
	isUnsettled := func(subject string) bool { return !hasSettled(subject) }
	return slices.DeleteFunc(conditions, func(c alert.Condition) bool {
		return isUnsettled(c.Subject) || !isOpen[c.Subject] && slices.ContainsFunc(c.Causes, isUnsettled)
	})
}

// evaluation derives conditions from the status of the routing.
type evaluation struct {
	api.Routing
	view       witness.View
	conditions []alert.Condition
	// undecided has the subjects for which an observation is missing.
	undecided map[string]bool
	// failedSpeakers names the witnesses whose speaker is down.
	failedSpeakers []string
	// routerOutages has the subjects of the routers that have no session.
	routerOutages []string
}

func (e *evaluation) add(c alert.Condition, steps ...api.Remedy) {
	c.NextSteps = append(slices.Clone(steps), showStatus)
	e.conditions = append(e.conditions, c)
}

// evaluateSpeakers adds one condition for all failed speakers, because they usually have the same
// cause.
func (e *evaluation) evaluateSpeakers() {
	var cause string
	for _, speaker := range e.Speakers {
		switch speaker.State {
		case api.BGPDown:
			e.failedSpeakers = append(e.failedSpeakers, speaker.Witness)
			cause = cmp.Or(cause, speaker.Error)
		case api.BGPUnknown:
			e.markUndecidedIfAwaited(alert.BGPSpeakerDown, "")
		}
	}
	if len(e.failedSpeakers) == 0 {
		return
	}
	c := alert.NewCondition(alert.BGPSpeakerDown, "", "the BGP speaker has a problem on %s. Details: %s",
		strings.Join(e.failedSpeakers, ", "), cause)
	c.Witness = e.failedSpeakers[0]
	e.add(c)
}

// markUndecidedIfAwaited keeps an open alert while the report of a witness is missing, unless that
// witness is down. A witness that is down has an alert of its own.
func (e *evaluation) markUndecidedIfAwaited(kind, name string) {
	isAwaited := func(s api.WitnessSpeaker) bool {
		return s.State == api.BGPUnknown && slices.Contains(e.view.Alive, s.Witness)
	}
	if slices.ContainsFunc(e.Speakers, isAwaited) {
		e.undecided[alert.Subject(kind, name)] = true
	}
}

// evaluateSessions adds one condition for each router that lacks sessions. If a witness has lost
// the sessions with several routers, it adds one condition for that witness instead.
func (e *evaluation) evaluateSessions() {
	explained := slices.Clone(e.failedSpeakers)
	for _, speaker := range e.Speakers {
		name := "witness/" + speaker.Witness
		e.markUndecidedIfAwaited(alert.BGPSessionDown, name)
		if routers := e.listRoutersLostBy(speaker.Witness); speaker.State == api.BGPUp && len(routers) > 1 {
			c := alert.NewCondition(alert.BGPSessionDown, name,
				"%s has no BGP session with any router. Other witnesses still have sessions with %s",
				speaker.Witness, strings.Join(routers, ", "))
			c.Witness = speaker.Witness
			c.Causes = []string{alert.Subject(alert.WitnessDown, "")}
			e.add(c, api.Remedy{Text: "Check the witness's network, and that each router lists it as a BGP neighbor."})
			explained = append(explained, speaker.Witness)
		}
	}
	for i := range e.Routers {
		e.markUndecidedIfAwaited(alert.BGPSessionDown, e.Routers[i].Name)
		e.evaluateRouter(&e.Routers[i], explained)
	}
}

// listRoutersLostBy returns the routers that have a session with another witness but not with the
// named one. It returns nil if the witness has any session.
func (e *evaluation) listRoutersLostBy(name string) (routers []string) {
	for _, router := range e.Routers {
		var isDown, hasOthers bool
		for _, s := range router.Sessions {
			if s.Witness == name && s.State == api.BGPUp {
				return nil
			}
			isDown = isDown || s.Witness == name && s.State == api.BGPDown
			hasOthers = hasOthers || s.State == api.BGPUp
		}
		if isDown && hasOthers {
			routers = append(routers, router.Name)
		}
	}
	return routers
}

// evaluateRouter adds the condition of a router, if it has one. The failed sessions of the
// witnesses in explained count only if the router has no other session.
func (e *evaluation) evaluateRouter(router *api.RouterStatus, explained []string) {
	// Each address of the router has the routes of one address family, and needs a session of its
	// own.
	isServed := map[string]bool{}
	for _, s := range router.Sessions {
		isServed[s.Address] = isServed[s.Address] || s.State == api.BGPUp
	}
	var unserved, failed []string
	var lastError string
	for _, s := range router.Sessions {
		if s.State != api.BGPDown || isServed[s.Address] && slices.Contains(explained, s.Witness) {
			continue
		}
		if !isServed[s.Address] && !slices.Contains(unserved, s.Address) {
			unserved = append(unserved, s.Address)
		}
		if !slices.Contains(failed, s.Witness) {
			failed = append(failed, s.Witness)
		}
		lastError = cmp.Or(lastError, s.LastError)
	}
	if len(failed) == 0 {
		if slices.Contains(slices.Collect(maps.Values(isServed)), false) {
			e.undecided[alert.Subject(alert.BGPRouterDown, router.Name)] = true
		}
		return
	}
	c := alert.NewCondition(alert.BGPSessionDown, router.Name,
		"router %s has no BGP session with %s. The router still receives the routes from another witness",
		router.Name, strings.Join(failed, ", "))
	if len(unserved) > 0 {
		c = alert.NewCondition(alert.BGPRouterDown, router.Name,
			"router %s has no BGP session with any reachable witness on its address %s. Its clients may be unable "+
				"to reach the service addresses", router.Name,
			strings.Join(unserved, " or "))
		c.Severe = true
		e.routerOutages = append(e.routerOutages, c.Subject)
	}
	if lastError != "" {
		c.Text += ". Last session error: " + lastError
	}
	c.Site = router.Site
	if router.Site != "" {
		c.Causes = []string{alert.Subject(alert.SiteDown, router.Site)}
	}
	c.Causes = append(c.Causes, e.listSpeakerCauses(failed)...)
	e.add(c, api.Remedy{Text: fmt.Sprintf("Check that BGP runs on %s, and that TCP port 179 is open. "+
		"The AS numbers and the password must be the same on both sides.", router.Name)})
}

// listSpeakerCauses returns the subject of the failed speakers if all named witnesses have one, or
// else nil.
func (e *evaluation) listSpeakerCauses(witnesses []string) []string {
	if slices.ContainsFunc(witnesses, func(name string) bool { return !slices.Contains(e.failedSpeakers, name) }) {
		return nil
	}
	return []string{alert.Subject(alert.BGPSpeakerDown, "")}
}

// evaluateAnycast adds one condition for all witnesses that have left an anycast group. A witness
// without a session is in no group either, but has a condition for that session.
func (e *evaluation) evaluateAnycast() {
	var witnesses []string
	for _, group := range e.Anycast {
		e.markUndecidedIfAwaited(alert.AnycastStandby, "")
		for _, a := range group.Announcements {
			if a.State == api.RouteStandby && !slices.Contains(witnesses, a.Witness) {
				witnesses = append(witnesses, a.Witness)
			}
		}
	}
	if len(witnesses) == 0 {
		return
	}
	c := alert.NewCondition(alert.AnycastStandby, "",
		"%s stopped serving the DNS anycast address. A witness does this while it cannot answer DNS queries",
		strings.Join(witnesses, ", "))
	c.Witness = witnesses[0]
	c.Causes = append(e.listSpeakerCauses(witnesses), alert.Subject(alert.WitnessDown, ""))
	e.add(c)
}

// evaluateAddresses adds one condition for each cluster whose service addresses fail.
func (e *evaluation) evaluateAddresses() {
	worst := map[string]*api.ServiceAddressStatus{}
	for i := range e.Addresses {
		a := &e.Addresses[i]
		isFirstPartialFailure := a.Result == api.AddressPartlyFailed && worst[a.Cluster] == nil
		if a.Result == api.AddressFailed || isFirstPartialFailure {
			worst[a.Cluster] = a
		}
		if a.Result == api.AddressUnknown {
			e.undecided[alert.Subject(alert.ServiceAddressFailing, a.Cluster)] = true
		}
	}
	for i := range e.Addresses {
		a := &e.Addresses[i]
		if worst[a.Cluster] != a {
			continue
		}
		kind, clients := alert.ServiceAddressFailing, "clients"
		if a.Result == api.AddressPartlyFailed {
			kind, clients = alert.ServiceAddressPartlyFailing, "some clients"
		}
		c := alert.NewCondition(kind, a.Cluster, "%s cannot reach the primary of %s at %s. Cause: %s",
			clients, a.Cluster, a.Address, a.Text)
		c.Cluster = a.Cluster
		c.Severe = a.Result == api.AddressFailed
		if len(a.Announcements) > 0 {
			c.Causes = slices.Clone(e.routerOutages)
		}
		e.add(c, a.NextSteps...)
	}
}
