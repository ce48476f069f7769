package httpapi_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab/memapi"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
)

func declareLeases(t *testing.T, mem *memapi.Backend, names ...string) {
	mem.Configure(t, func(cfg *witness.Config) {
		cfg.Hosts = append(cfg.Hosts, host.Host{Name: "app", Addresses: []string{"10.9.9.9"}})
		for _, name := range names {
			cfg.Clusters = append(cfg.Clusters, cluster.ClusterSpec{Name: name, Kind: lease.Name, Fencing: cluster.FencingNone, Members: []cluster.MemberSpec{{Name: "a", Host: "app"}}})
		}
	})
}

const readyCall = `"member":"a","session":"0123456789","report":{"ready":true}`

// twin lets the same call arrive at another witness, right after the first renewal.
type twin struct {
	*memapi.Backend
	call lease.MemberUpdate
}

func (b twin) Renew(ctx context.Context, id int64) (int64, error) {
	defer b.Apply(b.call)
	return b.Backend.Renew(ctx, id)
}

func TestAcquireAtTwoWitnesses(t *testing.T) {
	d, door := guarded(t)
	declareLeases(t, d.mem, "job")
	session := lease.SessionID("job", &api.LeaseRequest{Member: "a", Session: "0123456789"})
	call := lease.MemberUpdate{Lease: "job", Member: "a", Session: session, Acquire: true, Report: lease.MemberReport{Ready: true}}
	call.Origin.Address = "192.0.2.1" // that of every httptest request
	d.serve(httpapi.Options{Authenticator: door, Backend: twin{d.mem, call}})
	if _, body := d.call("POST", "/v1/leases/job/acquire", "{"+readyCall+"}", "Who", "admin"); !strings.Contains(string(body), `"holds":true`) {
		t.Errorf("%s", body)
	}
}

func TestEachCallOfABatchIsJudged(t *testing.T) {
	d, door := guarded(t)
	declareLeases(t, d.mem, "mine", "theirs")
	d.mem.Do(t, access.SetPrincipal{Principal: access.Principal{Name: "agent", Kind: access.KindServiceAccount, Roles: []access.Grant{{Role: "cluster:mine"}}}, By: "admin"})
	d.serve(httpapi.Options{Authenticator: door, Backend: d.mem})
	call := func(name string) string { return `{"lease":"` + name + `","acquire":true,` + readyCall + "}" }
	_, body := d.call("POST", "/v1/leases/renew", `{"calls":[`+call("theirs")+","+call("mine")+"]}", "Who", "agent")
	if s := d.mem.State(); !strings.Contains(string(body), `"answers":[{"error":{"code":"forbidden"`) || s.Cluster("theirs").Primary != "" || s.Cluster("mine").Primary != "a" {
		t.Errorf("%s", body)
	}
}

type noBudget struct{ *doorman }

func (noBudget) CheckRateLimit(access.Caller, string, string) error {
	return entry.Errorf(entry.CodeExhausted, "slow down")
}

// Safety rule 10.
func TestARenewalWithoutBudgetIsAnExcuse(t *testing.T) {
	d, door := guarded(t)
	var told []string
	d.serve(httpapi.Options{Authenticator: noBudget{door}, OnRenewalRejected: func(_, principal, _ string) { told = append(told, principal) }})
	d.call("GET", "/v1/status", "", "Who", "viewer")
	if d.call("POST", "/v1/leases/job/renew", "{"+readyCall+"}", "Who", "admin"); !slices.Equal(told, []string{"admin"}) {
		t.Error(told)
	}
}
