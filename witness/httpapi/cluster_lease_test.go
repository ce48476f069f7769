package httpapi_test

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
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
)

// configureLeases adds lease clusters that each have the single member a on the host app.
func configureLeases(t *testing.T, mem *memapi.Backend, names ...string) {
	mem.Configure(t, func(cfg *witness.Config) {
		cfg.Hosts = append(cfg.Hosts, host.Host{Name: "app", Addresses: []string{"10.9.9.9"}})
		for _, name := range names {
			cfg.Clusters = append(cfg.Clusters, cluster.ClusterSpec{
				Name:    name,
				Kind:    lease.Name,
				Fencing: cluster.FencingNone,
				Members: []cluster.MemberSpec{{Name: "a", Host: "app"}},
			})
		}
	})
}

const readyCall = `"member":"a","session":"0123456789","report":{"ready":true}`

// duplicatingBackend simulates that the same call arrives at another witness right after each
// renewal.
type duplicatingBackend struct {
	*memapi.Backend
	call lease.MemberUpdate
}

func (b duplicatingBackend) Renew(ctx context.Context, ids ...int64) ([]int64, error) {
	defer b.Apply(b.call)
	return b.Backend.Renew(ctx, ids...)
}

// An acquire call that is sent to two witnesses succeeds, even if the other witness starts the
// session first.
func TestAcquireAtTwoWitnesses(t *testing.T) {
	d, authenticator := newSecuredDemo(t)
	configureLeases(t, d.mem, "job")
	session := lease.SessionID("job", &api.LeaseRequest{Member: "a", Session: "0123456789"})
	call := lease.MemberUpdate{
		Lease:   "job",
		Member:  "a",
		Session: session,
		Acquire: true,
		Report:  lease.MemberReport{Ready: true},
	}
	call.Origin.Address = "192.0.2.1" // This is the address of every httptest request.
	d.rebuildAPI(httpapi.Options{Authenticator: authenticator, Backend: duplicatingBackend{d.mem, call}})
	if _, body := d.doRequest("POST", "/v1/leases/job/acquire", "{"+readyCall+"}", "Who", "admin"); !strings.Contains(
		string(body), `"holds":true`,
	) {
		t.Errorf("%s", body)
	}
}

// The permission is checked separately for each call in a batch.
func TestEachCallOfABatchIsAuthorized(t *testing.T) {
	d, authenticator := newSecuredDemo(t)
	configureLeases(t, d.mem, "mine", "theirs")
	d.mem.Do(t, access.SetPrincipal{
		Principal: access.Principal{
			Name:  "agent",
			Kind:  access.KindServiceAccount,
			Roles: []access.Grant{{Role: "cluster:mine"}},
		},
		By: "admin",
	})
	d.rebuildAPI(httpapi.Options{Authenticator: authenticator, Backend: d.mem})
	call := func(name string) string { return `{"lease":"` + name + `","acquire":true,` + readyCall + "}" }
	_, body := d.doRequest("POST", "/v1/leases/renew", `{"calls":[`+call("theirs")+","+call("mine")+"]}", "Who",
		"agent")
	s := d.mem.State()
	isFirstForbidden := strings.Contains(string(body), `"answers":[{"error":{"code":"forbidden"`)
	if !isFirstForbidden || s.Cluster("theirs").Primary != "" || s.Cluster("mine").Primary != "a" {
		t.Errorf("%s", body)
	}
}

// The calls of a batch share one renewal, and each call still gets its own result.
func TestBatchRenewsSessionsTogether(t *testing.T) {
	d, authenticator := newSecuredDemo(t)
	configureLeases(t, d.mem, "first", "idle", "last")
	renewals := 0
	d.rebuildAPI(httpapi.Options{Authenticator: authenticator, Backend: countedRenewals{d.mem, &renewals}})
	for _, name := range []string{"first", "last"} {
		d.doRequest("POST", "/v1/leases/"+name+"/acquire", "{"+readyCall+"}", "Who", "admin")
	}
	renewals = 0
	var calls []string
	for _, name := range []string{"unknown", "first", "idle", "last"} {
		calls = append(calls, `{"lease":"`+name+`",`+readyCall+"}")
	}
	_, body := d.doRequest("POST", "/v1/leases/renew", `{"calls":[`+strings.Join(calls, ",")+"]}", "Who", "admin")
	var response api.BatchResponse
	must.NoError(t, json.Unmarshal([]byte(body), &response))
	var outcomes []string
	for _, result := range response.Results {
		if result.Error != nil {
			outcomes = append(outcomes, string(result.Error.Code))
		} else if result.Response.HoldsLease {
			outcomes = append(outcomes, result.Response.Lease)
		}
	}
	must.Equal(t, strings.Join(outcomes, " "), "not-found first refused last")
	must.Equal(t, renewals, 1, "as the number of requests to the Raft leader")
}

// slowProposals is a backend that takes a second to commit an entry.
type slowProposals struct{ *memapi.Backend }

func (b slowProposals) Propose(ctx context.Context, cmd entry.Command) (witness.Result, error) {
	time.Sleep(time.Second)
	return b.Backend.Propose(ctx, cmd)
}

func TestCallsOfABatchAreCommittedConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, authenticator := newSecuredDemo(t)
		configureLeases(t, d.mem, "one", "two")
		d.rebuildAPI(httpapi.Options{Authenticator: authenticator, Backend: slowProposals{d.mem}})
		call := func(name string) string { return `{"lease":"` + name + `","acquire":true,` + readyCall + "}" }
		began := time.Now()
		_, body := d.doRequest("POST", "/v1/leases/renew", `{"calls":[`+call("one")+","+call("two")+"]}", "Who", "admin")
		must.Equal(t, strings.Count(body, `"holds":true`), 2, "as the number of acquired leases")
		must.Equal(t, time.Since(began), time.Second, "as the virtual time of the request")
	})
}

// exhaustedAuthenticator rejects every request for exceeding its rate limit.
type exhaustedAuthenticator struct{ *fakeAuthenticator }

func (exhaustedAuthenticator) CheckRateLimit(access.Caller, string, string) error {
	return entry.Errorf(entry.CodeExhausted, "slow down")
}

// A rate-limited renewal is reported, so that its host is not fenced for missing it. This is safety
// rule 10 in docs/dev/architecture.md.
func TestRateLimitedRenewalIsReported(t *testing.T) {
	d, authenticator := newSecuredDemo(t)
	var told []string
	d.rebuildAPI(httpapi.Options{
		Authenticator:     exhaustedAuthenticator{authenticator},
		OnRenewalRejected: func(_, principal, _ string) { told = append(told, principal) },
	})
	d.doRequest("GET", "/v1/status", "", "Who", "viewer")
	if d.doRequest("POST", "/v1/leases/job/renew", "{"+readyCall+"}", "Who", "admin"); !slices.Equal(told,
		[]string{"admin"}) {
		t.Error(told)
	}
}
