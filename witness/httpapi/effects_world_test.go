package httpapi_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memapi"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
	"github.com/quorate/quorate/witness/manifest"
	"github.com/quorate/quorate/witness/recovery"
)

var (
	sharedLeases = []string{"cache", "orders"}
	sharedHosts  = []string{"db1", "db2", "db3"}
)

// tokenAuthenticator identifies the caller like fakeAuthenticator, and adds the token that each
// test principal has.
type tokenAuthenticator struct{ *fakeAuthenticator }

func (d tokenAuthenticator) Authenticate(r *http.Request) (access.Caller, error) {
	who, err := d.fakeAuthenticator.Authenticate(r)
	who.TokenID = who.Name
	return who, err
}

// sharedWorld is a witness with the two lease clusters of testdata/shared.yaml. Both primaries are
// on db1. The leader works only when a test calls decideOnce or runUntilEffect, so that any request
// can be made to wait.
type sharedWorld struct {
	*demo
	// switched reports that a fence device received a command.
	switched bool
}

// sharedAPI builds the API once, because that is slow. Each world replaces its backend.
type sharedAPI struct {
	api   *httpapi.API
	stage *swappableBackend
}

func newSharedAPI() sharedAPI {
	s := &swappableBackend{memapi.NewThreeWitnesses(7001)}
	return sharedAPI{
		httpapi.New(httpapi.Options{Backend: s, Authenticator: tokenAuthenticator{&fakeAuthenticator{}}}),
		s,
	}
}

// newWorld starts a fresh witness with two admins, tested fence devices, and both primaries on db1.
// edit may change the configuration.
func (a sharedAPI) newWorld(t *testing.T, edit func(*witness.Config)) *sharedWorld {
	t.Helper()
	w := &sharedWorld{demo: &demo{t: t, mem: memapi.NewThreeWitnesses(7001), api: a.api, ctx: context.Background()}}
	a.stage.Backend = w.mem
	w.mustApply(entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
	w.addUser("admin", "admin")
	w.addUser("second", "admin")
	w.mustApply(witness.Configure{Config: *loadConfig(t, "testdata/shared.yaml"), By: "admin"})
	if edit != nil {
		w.mem.Configure(t, edit)
	}
	w.markDevicesTested()
	for _, name := range sharedLeases {
		for _, member := range sharedHosts {
			w.mustApply(w.memberCall(name, member))
		}
	}
	w.promoteMember("db1")
	w.mem.Advance(90 * time.Second)
	w.mustApply(entry.Noop{})
	return w
}

// markDevicesTested makes every witness report that each fence device is reachable and controls its
// host.
func (w *sharedWorld) markDevicesTested() {
	for _, name := range []string{"w1", "w2", "w3"} {
		seen := host.Observe{Witness: name}
		for _, h := range w.mem.State().Config.Hosts {
			device := h.Fence[0].Device
			seen.Items = append(seen.Items,
				host.Observation{Kind: host.SignalFence, Host: h.Name, Device: device},
				host.Observation{Kind: host.SignalPower, Host: h.Name, Device: device, FollowsHost: true})
		}
		w.mustApply(seen)
	}
}

// addUser creates a user, or replaces the roles of one. The token has the name of its owner.
func (w *sharedWorld) addUser(name string, roles ...string) {
	cmd := access.SetPrincipal{Principal: access.Principal{Name: name, Kind: access.KindUser}, By: "test"}
	for _, text := range roles {
		cmd.Principal.Roles = append(cmd.Principal.Roles, must.Get(access.ParseGrant(text))(w.t))
	}
	if old := w.mem.State().Principal(name); old != nil {
		cmd.BaseVersion = old.Version
	} else {
		expires := w.mem.State().Wall + time.Hour.Milliseconds()
		cmd.Token = &access.Token{ID: name, Hash: fmt.Sprintf("%064x", name), CreatedBy: "test", ExpiresAt: expires}
	}
	w.mustApply(cmd)
}

// memberCall returns an acquire call of a ready member, with its current session or a new one.
func (w *sharedWorld) memberCall(name, member string) lease.MemberUpdate {
	session := lease.StateOf(w.mem.State().Cluster(name)).Replica(member).Session
	if session == 0 {
		session = lease.SessionID(name, &api.LeaseRequest{
			Member:  member,
			Session: fmt.Sprint("session-", w.mem.State().Index),
		})
	}
	return lease.MemberUpdate{
		Lease:   name,
		Member:  member,
		Session: session,
		Report:  lease.MemberReport{Ready: true},
		Acquire: true,
	}
}

// promoteMember makes a member the primary of both leases. The current primaries step down first.
func (w *sharedWorld) promoteMember(member string) {
	w.t.Helper()
	for _, name := range sharedLeases {
		if c := w.mem.State().Cluster(name); c.Primary != "" {
			w.mustApply(lease.MemberUpdate{
				Lease:   name,
				Member:  c.Primary,
				Session: c.PrimaryLease,
				Release: true,
				Epoch:   c.Epoch,
			})
		}
	}
	for range 10 { // Other members have their turn first, and a group needs both sessions.
		for _, name := range sharedLeases {
			call := w.memberCall(name, member)
			call.Report.Primary = w.mem.State().Cluster(name).Primary == member
			w.mustApply(call)
		}
		w.mem.Advance(time.Second)
	}
	for _, name := range sharedLeases {
		must.Equal(w.t, w.mem.State().Cluster(name).Primary, member, "as the primary of "+name)
	}
}

// changePrimary promotes db3. If db3 is about to be powered off, it cannot be promoted, so db2 is.
func (w *sharedWorld) changePrimary() {
	if w.mem.State().PendingPowerOff("db3") == nil {
		w.promoteMember("db3")
	} else {
		w.promoteMember("db2")
	}
}

// losePrimaries lets the leases of both primaries expire.
func (w *sharedWorld) losePrimaries() {
	for _, name := range sharedLeases {
		w.mustApply(cluster.LeaseExpire{
			IDs:  []int64{w.mem.State().Cluster(name).PrimaryLease},
			Term: w.mem.State().Term,
		})
	}
}

// freezeOrders configures a change freeze for the cluster "orders".
func (w *sharedWorld) freezeOrders() {
	w.mem.Configure(w.t, func(cfg *witness.Config) {
		cfg.Freezes = []recovery.FreezeSpec{
			{Name: "year-end", During: []string{"2020-01-01..2099-12-31"}, Clusters: []string{"orders"}},
		}
	})
}

// decideOnce lets the leader start steps and decide on requests, and reports whether it did
// anything. It skips automatic failovers, so that every effect is that of a request.
func (w *sharedWorld) decideOnce() bool {
	before := w.mem.State().Index
	for _, cmd := range w.mem.View().Recovery(time.Now()).DueCommands() {
		_, _ = w.mem.Apply(cmd) // One command may end the execution of the next.
	}
	if plan := witness.Decide(w.mem.View()); plan != nil && plan.Request != 0 {
		w.mustApply(cluster.DecisionCmd{Decision: *plan})
	}
	return w.mem.State().Index != before
}

// decideAll lets the leader work until it has to wait for something.
func (w *sharedWorld) decideAll() {
	for i := 0; i < 50 && w.decideOnce(); i++ {
	}
}

// runUntilEffect lets the leader and the executors work until a request takes effect, or for two
// minutes. It reports whether a device received a command, a switchover began, or a host was
// confirmed off.
func (w *sharedWorld) runUntilEffect() bool {
	for range 12 {
		w.decideAll()
		for _, a := range w.mem.State().PendingActions() {
			_, err := w.mem.Apply(cluster.StartAction{Action: a.ID})
			w.switched = w.switched || err == nil
		}
		if w.tookEffect() {
			return true
		}
		w.mem.Advance(10 * time.Second)
	}
	return false
}

// tookEffect reports whether a device received a command, a requested switchover began, or db1 is
// fenced.
func (w *sharedWorld) tookEffect() bool {
	s := w.mem.State()
	switching := slices.ContainsFunc(sharedLeases, func(name string) bool {
		return slices.ContainsFunc(s.Cluster(name).Transitions, func(r *cluster.Transition) bool {
			return r.Request != 0
		})
	})
	return w.switched || switching || s.Host("db1").Fenced
}

// postAs sends a request as a user. {last} in the path stands for the latest request or execution.
func (w *sharedWorld) postAs(user, path, body string) (status int, answer string) {
	var last uint64
	for id := range w.mem.State().Requests() {
		last = max(last, id)
	}
	for id := range w.mem.State().Executions() {
		last = max(last, id)
	}
	// The API waits for the leader's answer to some requests, which would never come here.
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	before := w.mem.State().Index
	stop := w.mem.RunOnChange(func() {
		if w.mem.State().Index != before {
			cancel()
		}
	})
	defer stop()
	w.ctx = ctx
	res, answer := w.doRequest("POST", strings.ReplaceAll(path, "{last}", fmt.Sprint(last)), body, "Who", user)
	return res.StatusCode, answer
}

// mustPost sends a request as the administrator, and requires that it is accepted.
func (w *sharedWorld) mustPost(path, body string) {
	w.t.Helper()
	if status, answer := w.postAs("admin", path, body); status/100 != 2 {
		w.t.Fatalf("%s: %d %s", path, status, answer)
	}
}

// recentEvents returns the latest events, for the message of a failed test.
func (w *sharedWorld) recentEvents() (text string) {
	s := w.mem.State()
	for _, ev := range s.Events(max(s.LastEventSeq(), 7) - 6) {
		text += "\n  " + ev.Text()
	}
	return text
}

func loadConfig(t *testing.T, file string) *witness.Config {
	t.Helper()
	cfg, errs := manifest.Load(file, must.ReadFile(t, file), nil)
	if cfg == nil {
		t.Fatal(errs)
	}
	return cfg
}
