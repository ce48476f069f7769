package httpapi_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
	"github.com/quorate/quorate/witness/recovery"
)

// effect is one way in which an operation can disrupt a cluster. Each request names only the lease
// cluster "cache" or a host, but also affects the lease cluster "orders".
type effect struct {
	name       string
	path, body string
	// roles are all required.
	roles     []string
	configure func(*witness.Config)
	prepare   func(*sharedWorld)
	// repairs marks a request that ends an outage or restores redundancy. No change freeze stops
	// it.
	repairs bool
	// anyPrimary marks a request that stays valid after the primary has changed.
	anyPrimary bool
	// delegates marks a call that only lets another user's work continue.
	delegates bool
}

// inOneGroup puts all clusters into one colocation group, so that they move together.
func inOneGroup(cfg *witness.Config) {
	for i := range cfg.Clusters {
		cfg.Clusters[i].ColocationGroup = "shop"
	}
}

// withTwoPersons makes all clusters require approval from a second user.
func withTwoPersons(cfg *witness.Config) {
	for i := range cfg.Clusters {
		cfg.Clusters[i].Approval = cluster.ApprovalTwoPerson
	}
}

// startedAndWaiting returns a preparation that submits a request, and runs the leader until the
// request has to wait.
func startedAndWaiting(path, body string) func(*sharedWorld) {
	return func(w *sharedWorld) {
		w.mustPost(path, body)
		w.decideAll()
	}
}

// movedFromDB2 records an execution that has moved cache from db2, so that it can be reversed.
func movedFromDB2(w *sharedWorld) {
	s := w.mem.State()
	w.mustApply(recovery.StartCommand{Execution: recovery.Execution{
		Plan:          "cache",
		Mode:          recovery.ModePlanned,
		Who:           entry.Attribution{By: "test", Reason: "r"},
		ConfigVersion: s.ConfigVersion,
		Targets:       []recovery.ClusterTarget{{Cluster: "cache", From: "db2", Epoch: s.Cluster("cache").Epoch}},
	}})
}

const (
	reason         = `{"reason":"r"}`
	powerOffDB3    = `{"op":"off","host":"db3","reason":"r"}`
	failoverToDB2  = `{"mode":"failover","to":"db2","reason":"r"}`
	rescueStarts   = "/v1/plans/rescue/executions"
	repairStarts   = "/v1/plans/repair/executions"
	cacheSwitching = "/v1/clusters/cache/switchover"
)

var (
	fencer   = []string{"fencer"}
	operator = []string{"operator"}
	approver = []string{"approver"}
	both     = []string{"operator", "fencer"}
)

// effects lists the effects of each operation that can disrupt a cluster, by the operation's ID.
var effects = map[string][]effect{
	"fence": {
		{name: "standby off", path: "/v1/fences", body: powerOffDB3, roles: fencer},
		{
			name:  "primary off",
			path:  "/v1/fences",
			body:  `{"op":"off","host":"db1","override":["fence.primary"],"reason":"r"}`,
			roles: fencer,
		},
		{name: "reboot", path: "/v1/fences", body: `{"op":"reboot","host":"db3","reason":"r"}`, roles: fencer},
		{
			name:       "on",
			path:       "/v1/fences",
			body:       `{"op":"on","host":"db3","reason":"r"}`,
			roles:      fencer,
			repairs:    true,
			anyPrimary: true,
		},
	},
	"confirm-off": {
		{
			path:    "/v1/hosts/db1/confirm-off",
			body:    reason,
			roles:   fencer,
			prepare: (*sharedWorld).losePrimaries,
			repairs: true,
		},
	},
	"switchover": {
		{
			name:      "graceful",
			path:      cacheSwitching,
			body:      `{"to":"db2","reason":"r"}`,
			roles:     operator,
			configure: inOneGroup,
		},
		{
			name:      "with data loss",
			path:      cacheSwitching,
			body:      `{"to":"db2","override":["lease.behind"],"reason":"r"}`,
			roles:     both,
			configure: inOneGroup,
		},
	},
	"approve": {{
		path: "/v1/requests/{last}/approve", body: reason, roles: approver,
		configure: withTwoPersons, prepare: startedAndWaiting("/v1/fences", powerOffDB3),
	}},
	"start-plan": {
		{
			name:      "switchover",
			path:      "/v1/plans/cache/executions",
			body:      `{"to":"db2","reason":"r"}`,
			roles:     operator,
			configure: inOneGroup,
		},
		{name: "failover", path: "/v1/plans/cache/executions", body: failoverToDB2, roles: both},
		{name: "fence step", path: repairStarts, body: reason, roles: both},
	},
	"start-failback": {
		{
			path:      "/v1/executions/{last}/failback",
			body:      reason,
			roles:     operator,
			configure: inOneGroup,
			prepare:   movedFromDB2,
		},
	},
	"approve-execution": {
		{
			path:    "/v1/executions/{last}/approve",
			body:    reason,
			roles:   approver,
			prepare: startedAndWaiting(rescueStarts, failoverToDB2),
		},
	},
	"resume-execution": {{
		path: "/v1/executions/{last}/resume", body: reason, roles: both, delegates: true,
		prepare: func(w *sharedWorld) {
			w.mustPost(repairStarts, reason)
			w.mustPost("/v1/executions/{last}/pause", reason)
		},
	}},
	"run-drill": {{path: "/v1/drills/spare/run", body: reason, roles: both}},
}

// harmless gives the reason why each other operation that changes something cannot promote a member
// or switch power on behalf of a user with a scoped role.
var harmless = map[string][]string{
	"it needs a role for all clusters; package change tests its permissions and freezes": {
		"approve-change", "reject-change", "review-change",
	},
	"it only stops or delays work; a rollback is covered by TestRollbackUsesTheRightsOfItsOperator": {
		"cancel", "deny", "deny-execution", "pause-execution", "abort-execution", "skip-drill",
	},
	"a member reports about itself": {
		"acquire", "renew", "renew-all", "release", "end-task", "report-backup", "report-member", "report-sbd",
	},
	"it changes no primary and no power": {
		"fence-test", "validate-config", "prepare-cluster", "override-pool", "add-note", "acknowledge-alert",
		"test-receiver", "sign-off-runbook", "check-routing", "report-storage",
		"join", "break-glass", "sign-in", "sign-out", "pause-cluster", "resume-cluster",
	},
}

// Every operation that changes something is in one of the two tables, or is for administrators
// only.
func TestEveryOperationHasItsEffects(t *testing.T) {
	d, _ := newSecuredDemo(t)
	var excused []string
	for _, ids := range harmless {
		excused = append(excused, ids...)
	}
	for route, id := range d.documentedOperations() {
		isRead := route[0] == http.MethodGet
		isForAdmins := slices.Equal(calls[id].pass, admins)
		isListed := effects[id] != nil || slices.Contains(excused, id)
		if !isRead && !isForAdmins && !isListed {
			t.Errorf("add %s to the table effects, or give a reason in the table harmless", id)
		}
	}
}

// scopeRoles returns each combination of a role and a scope.
func scopeRoles(roles []string, scopes ...string) (out []string) {
	for _, role := range roles {
		for _, scope := range scopes {
			out = append(out, role+" "+scope)
		}
	}
	return out
}

// effectTest checks one effect, each time in a new world.
type effectTest struct {
	effect
	api sharedAPI
}

// submitInNewWorld prepares a world, and sends the request as the user anna with the given roles.
func (e effectTest) submitInNewWorld(
	t *testing.T, roles []string, before func(*sharedWorld),
) (w *sharedWorld, status int, answer string) {
	t.Helper()
	w = e.api.newWorld(t, e.configure)
	w.addUser("anna", roles...)
	if e.prepare != nil {
		e.prepare(w)
	}
	if before != nil {
		before(w)
	}
	status, answer = w.postAs("anna", e.path, e.body)
	return w, status, answer
}

// requireForbidden checks that the request is forbidden and has no effect with the given roles.
func (e effectTest) requireForbidden(t *testing.T, roles []string) (answer string) {
	t.Helper()
	w, status, answer := e.submitInNewWorld(t, roles, nil)
	if status != http.StatusForbidden || w.runUntilEffect() {
		t.Errorf("with the roles %q: status %d, took effect: %t; %s", roles, status, w.tookEffect(), answer)
	}
	return answer
}

func (e effectTest) sufficientRoles() []string {
	return scopeRoles(e.roles, "cluster=cache", "cluster=orders")
}

func (e effectTest) testAllowed(t *testing.T) {
	w, status, answer := e.submitInNewWorld(t, e.sufficientRoles(), nil)
	if !w.runUntilEffect() {
		t.Errorf("nothing happened: %d %s%s", status, answer, w.recentEvents())
	}
}

// testRole checks that each required role is needed, even if the user has all other roles.
func (e effectTest) testRole(t *testing.T) {
	all := []string{"viewer", "operator", "approver", "fencer", "cluster:cache"}
	for _, missing := range e.roles {
		e.requireForbidden(t, slices.DeleteFunc(slices.Clone(all), func(role string) bool { return role == missing }))
	}
}

// testScope checks that roles for another cluster, site or tier are not enough.
func (e effectTest) testScope(t *testing.T) {
	e.requireForbidden(t, scopeRoles(e.roles, "cluster=elsewhere", "site=elsewhere", "tier=elsewhere"))
}

// testSharedHost checks that roles for only one of the two affected clusters are not enough.
func (e effectTest) testSharedHost(t *testing.T) {
	must.Contain(t, e.requireForbidden(t, scopeRoles(e.roles, "cluster=cache")), "orders")
	must.Contain(t, e.requireForbidden(t, scopeRoles(e.roles, "cluster=orders")), "cache")
}

// testFreeze checks that a change freeze of "orders" stops the request, unless the request is a
// repair.
func (e effectTest) testFreeze(t *testing.T) {
	w, _, answer := e.submitInNewWorld(t, e.sufficientRoles(), (*sharedWorld).freezeOrders)
	must.Equal(t, w.runUntilEffect(), e.repairs, "as the effect during a freeze"+w.recentEvents())
	if !e.repairs {
		must.Contain(t, answer+w.recentEvents(), "year-end", "orders")
	}
}

// change is something that happens while a request waits.
type change struct {
	name  string
	apply func(*sharedWorld)
	stops func(effect) bool
}

func isStoppedByRevocation(e effect) bool { return !e.delegates }

var changes = []change{
	{"roles revoked", func(w *sharedWorld) { w.addUser("anna", "viewer") }, isStoppedByRevocation},
	{"scope narrowed", func(w *sharedWorld) { w.addUser("anna", "admin cluster=cache") }, isStoppedByRevocation},
	{
		"token revoked",
		func(w *sharedWorld) { w.mustApply(access.RevokeToken{ID: "anna", By: "admin"}) },
		isStoppedByRevocation,
	},
	{
		"user removed",
		func(w *sharedWorld) { w.mustApply(access.RemovePrincipal{Name: "anna", By: "admin"}) },
		isStoppedByRevocation,
	},
	{"new primary", (*sharedWorld).changePrimary, func(e effect) bool { return !e.anyPrimary }},
	{"freeze", (*sharedWorld).freezeOrders, func(e effect) bool { return !e.repairs }},
}

// testDelay applies a change after each number of decisions by the leader, up to the last moment
// before the request takes effect.
func (e effectTest) testDelay(t *testing.T, c change) {
	for decisions := range 20 {
		w, status, answer := e.submitInNewWorld(t, e.sufficientRoles(), nil)
		if status/100 != 2 {
			t.Fatalf("status %d: %s", status, answer)
		}
		for range decisions {
			if !w.decideOnce() || w.tookEffect() {
				return
			}
		}
		c.apply(w)
		if w.runUntilEffect() == c.stops(e.effect) {
			t.Errorf("after %d decisions, took effect: %t%s", decisions, w.tookEffect(), w.recentEvents())
		}
	}
}

// Every effect is checked against role, scope, shared host, freeze and delayed execution.
func TestEveryEffect(t *testing.T) {
	for id, list := range effects {
		for _, effect := range list {
			e := effectTest{effect, newSharedAPI()} // Each API has its own rate limit.
			t.Run(strings.TrimSpace(id+" "+e.name), func(t *testing.T) {
				t.Run("allowed", e.testAllowed)
				t.Run("role", e.testRole)
				t.Run("scope", e.testScope)
				t.Run("shared host", e.testSharedHost)
				t.Run("freeze", e.testFreeze)
				for _, c := range changes {
					t.Run("delay/"+c.name, func(t *testing.T) { e.testDelay(t, c) })
				}
			})
		}
	}
}

func TestExpiredTokenStopsAPlan(t *testing.T) {
	w := newSharedAPI().newWorld(t, func(cfg *witness.Config) {
		wait := recovery.StepSpec{ID: "later", Kind: recovery.StepWait, Duration: entry.Duration(2 * time.Hour)}
		cfg.Plans[0].Steps = slices.Insert(cfg.Plans[0].Steps, 0, wait)
	})
	w.mustPost(repairStarts, reason)
	w.decideAll()
	w.mem.Advance(2 * time.Hour)
	must.Equal(t, w.runUntilEffect(), false)
	must.Contain(t, w.recentEvents(), "has expired")
}

func TestUnknownOverridesAreRejected(t *testing.T) {
	w := newSharedAPI().newWorld(t, nil)
	for path, body := range map[string]string{
		cacheSwitching: `{"override":["fence.primary"],"reason":"r"}`,
		"/v1/fences":   `{"op":"on","host":"db3","override":["unfence.failover-in-progress"],"reason":"r"}`,
		repairStarts:   `{"override":["freeze.not-configured"],"reason":"r"}`,
	} {
		status, answer := w.postAs("admin", path, body)
		must.Equal(t, status, http.StatusBadRequest, answer)
		must.Contain(t, answer, "cannot override")
	}
	must.Equal(t, w.runUntilEffect(), false)

	d, _ := newSecuredDemo(t) // Patroni chooses its successor itself, so there is no loss to accept.
	d.expectStatus(http.StatusBadRequest, "POST", "/v1/clusters/demo/switchover",
		`{"override":["lease.behind"],"reason":"r"}`, "Who", "admin")
}

func TestFreezeIsOverriddenByName(t *testing.T) {
	for path, body := range map[string]string{
		"/v1/fences": `{"op":"off","host":"db3","override":["freeze.year-end"],"reason":"r"}`,
		repairStarts: `{"override":["freeze.year-end"],"reason":"r"}`,
	} {
		w := newSharedAPI().newWorld(t, nil)
		w.freezeOrders()
		w.mustPost(path, body)
		must.Equal(t, w.runUntilEffect(), true, w.recentEvents())
	}
}

// Powering off a host needs an override if another cluster has its primary there and no successor.
func TestPowerOffOfAnotherClustersPrimaryNeedsAnOverride(t *testing.T) {
	api := newSharedAPI()
	for path, body := range map[string]string{
		"/v1/fences":                 `{"op":"off","host":"db1","override":["fence.primary"%],"reason":"r"}`,
		"/v1/plans/cache/executions": `{"mode":"failover","override":["fence.rate"%],"reason":"r"}`,
	} {
		for override, allowed := range map[string]bool{"": false, `,"lease.shared-host"`: true} {
			w := api.newWorld(t, func(cfg *witness.Config) { cfg.Drills = nil })
			for _, member := range sharedHosts[1:] {
				call := w.memberCall("orders", member)
				call.Report.Ready = false
				w.mustApply(call)
			}
			_, answer := w.postAs("admin", path, strings.Replace(body, "%", override, 1))
			must.Equal(t, w.runUntilEffect(), allowed, answer+w.recentEvents())
			if !allowed {
				must.Contain(t, answer+w.recentEvents(), "would also take down cluster orders")
			}
		}
	}
}

// Each team can read about a shared host and test its devices, whichever lease is listed first.
func TestEitherLeaseMayReadItsHost(t *testing.T) {
	w := newSharedAPI().newWorld(t, nil)
	for _, name := range sharedLeases {
		w.addUser(name, "viewer cluster="+name)
		assertContains(t, w.expectStatus(http.StatusOK, "GET", "/v1/fences?cluster="+name, "", "Who", name), `"db1"`)
	}
	if events := w.expectStatus(http.StatusOK, "GET", "/v1/events", "", "Who", "cache"); strings.Contains(events,
		"orders") {
		t.Errorf("the viewer of cache reads events of orders: %s", events)
	}
}

// A confirmation is void once its host has shown that it is running, even if it then fails again.
func TestConfirmationIsVoidAfterASignOfLife(t *testing.T) {
	api := newSharedAPI()
	for name, sign := range map[string]func(*sharedWorld){
		"none": nil,
		"new session": func(w *sharedWorld) {
			w.promoteMember("db1")
			w.losePrimaries()
		},
		"probe": func(w *sharedWorld) {
			for _, down := range []bool{true, false, true} {
				w.mustApply(host.Observe{
					Witness: "w2",
					Items:   []host.Observation{{Kind: host.SignalReach, Host: "db1", Down: down}},
				})
			}
		},
	} {
		w := api.newWorld(t, withTwoPersons)
		w.losePrimaries()
		w.mustPost("/v1/hosts/db1/confirm-off", reason)
		if sign != nil {
			sign(w)
		}
		_, answer := w.postAs("second", "/v1/requests/{last}/approve", reason)
		must.Equal(t, w.runUntilEffect(), sign == nil, name+": "+answer+w.recentEvents())
	}

	w := api.newWorld(t, withTwoPersons)
	_, answer := w.postAs("admin", "/v1/hosts/db1/confirm-off", reason)
	must.Contain(t, answer, "confirm.live-lease")

	w.mustPost("/v1/hosts/db3/confirm-off", reason) // This standby goes on renewing its lease.
	w.mem.Advance(time.Minute)
	_, answer = w.postAs("second", "/v1/requests/{last}/approve", reason)
	must.Contain(t, answer, cluster.RuleStale, "db3 was found running")
}

// lateArrivalBackend keeps a request from expiring in the 10 s that promoteMember takes.
type lateArrivalBackend struct{ *racingBackend }

func (b lateArrivalBackend) ElapsedAt(at time.Time) entry.Time {
	return b.racingBackend.ElapsedAt(at).Add(9 * time.Second)
}

// The override allows a power-off of the primary that the author saw. It does not cover a promotion
// that reaches the Raft log just before the request.
func TestPromotionOvertakesAPowerOffRequest(t *testing.T) {
	for _, op := range []string{"off", "reboot"} {
		for promoted, mayStart := range map[string]bool{"db2": true, "db3": false} {
			w := newSharedAPI().newWorld(t, nil)
			racing := &racingBackend{Backend: w.mem, beforePropose: func() { w.promoteMember(promoted) }}
			w.rebuildAPI(httpapi.Options{
				Backend:       lateArrivalBackend{racing},
				Authenticator: tokenAuthenticator{&fakeAuthenticator{}},
			})
			body := `{"op":"` + op + `","host":"db3","override":["fence.primary"],"reason":"r"}`
			w.expectStatus(http.StatusAccepted, "POST", "/v1/fences", body, "Who", "admin")
			must.Equal(t, w.runUntilEffect(), mayStart, op+" after the promotion of "+promoted)
		}
	}
}
