package httpapi_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memapi"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
)

// countedRenewals counts how often the API renews a session.
type countedRenewals struct {
	*memapi.Backend
	count *int
}

func (b countedRenewals) Renew(ctx context.Context, ids ...int64) ([]int64, error) {
	*b.count++
	return b.Backend.Renew(ctx, ids...)
}

// leasePair is a witness with the lease cluster "job", which has member a on host ha and member b
// on host hb. The principal of-a is limited to member a.
type leasePair struct {
	*demo
	renewals int
	alive    []string // alive lists the hosts that have given a sign of life.
}

const fromA, fromB = "10.9.0.1", "10.9.0.2"

func newLeasePair(t *testing.T) *leasePair {
	d, authenticator := newSecuredDemo(t)
	p := &leasePair{demo: d}
	d.mem.Configure(t, func(cfg *witness.Config) {
		cfg.Hosts = append(cfg.Hosts,
			host.Host{Name: "ha", Addresses: []string{fromA}}, host.Host{Name: "hb", Addresses: []string{fromB}})
		cfg.Clusters = append(cfg.Clusters, cluster.ClusterSpec{
			Name: "job", Kind: lease.Name, Fencing: cluster.FencingNone,
			Members: []cluster.MemberSpec{{Name: "a", Host: "ha"}, {Name: "b", Host: "hb"}},
		})
	})
	roles := []access.Grant{{Role: "cluster:job", Member: "a"}}
	d.mustApply(access.SetPrincipal{
		Principal: access.Principal{Name: "of-a", Kind: access.KindServiceAccount, Roles: roles},
		By:        "admin",
	})
	d.rebuildAPI(httpapi.Options{
		Authenticator: authenticator, Backend: countedRenewals{d.mem, &p.renewals},
		OnRenewal: func(name string, _ time.Duration) { p.alive = append(p.alive, name) },
	})
	return p
}

// expectInResponse sends a request as the principal who from the address from, and checks that the
// response contains part. The request is a POST if it has a body.
func (p *leasePair) expectInResponse(part, who, from, path, body string) {
	p.t.Helper()
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	req, rec := httptest.NewRequest(method, path, strings.NewReader(body)), httptest.NewRecorder()
	req.RemoteAddr = from + ":4000"
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Who", who)
	p.api.ServeHTTP(rec, req)
	assertContains(p.t, rec.Body.String(), part)
}

const batchOfA = `{"calls":[{"lease":"job","acquire":true,` + readyCall + `}]}`

func TestTheCallOfACopyRenewsNothing(t *testing.T) {
	p := newLeasePair(t)
	p.expectInResponse(`"holds":true`, "of-a", fromA, "/v1/leases/job/acquire", "{"+readyCall+"}")
	if !slices.Contains(p.alive, "ha") {
		t.Error("the call is no sign of life of ha")
	}
	p.renewals, p.alive = 0, nil
	for _, from := range []string{fromB, "192.0.2.99"} {
		p.expectInResponse(api.RuleLeaseEnded, "of-a", from, "/v1/leases/job/renew", "{"+readyCall+"}")
		p.expectInResponse(api.RuleLeaseEnded, "of-a", from, "/v1/leases/job/release", `{"leave":true,`+readyCall+"}")
		p.expectInResponse(api.RuleLeaseEnded, "of-a", from, "/v1/leases/renew", batchOfA)
	}
	if holder := p.mem.State().Cluster("job").Primary; holder != "a" || p.renewals+len(p.alive) > 0 {
		t.Errorf("got lease holder %q, %d renewals and signs of life from %v, want a and neither of the others",
			holder, p.renewals, p.alive)
	}
}

func TestNoCallIsAcceptedInTheNameOfAnotherHost(t *testing.T) {
	p := newLeasePair(t)
	for path, body := range map[string]string{
		"/v1/leases/job/acquire":         "{" + readyCall + "}",
		"/v1/leases/renew":               batchOfA,
		"/v1/clusters/job/tasks?host=ha": "",
		"/v1/clusters/job/tasks/1/step":  `{"host":"ha","text":"done"}`,
		"/v1/fences":                     `{"op":"off","host":"hb","requester":"ha","reason":"a test"}`,
	} {
		p.expectInResponse(api.RuleMemberAddress, "admin", fromB, path, body)
	}
}

func TestAMemberCredentialIsValidForOneMember(t *testing.T) {
	p := newLeasePair(t)
	asB := strings.NewReplacer(`"member":"a"`, `"member":"b"`).Replace
	for path, body := range map[string]string{
		"/v1/leases/job/acquire":                                 asB("{" + readyCall + "}"),
		"/v1/leases/job/release":                                 asB(`{"leave":true,` + readyCall + "}"),
		"/v1/leases/renew":                                       asB(batchOfA),
		"/v1/clusters/job/tasks?host=hb":                         "",
		"/v1/clusters/job/tasks?host=db1":                        "",
		"/v1/clusters/job/tasks/1/step":                          `{"host":"hb","text":"done"}`,
		"/v1/clusters/job/token?member=b&nonce=0123456789abcdef": "",
	} {
		p.expectInResponse("access.scope", "of-a", "192.0.2.1", path, body)
	}
	p.expectInResponse(`"tasks":[]`, "of-a", fromA, "/v1/clusters/job/tasks?host=ha", "")
	p.expectInResponse(`"holds":true`, "of-a", fromA, "/v1/leases/renew", batchOfA)
	p.expectInResponse(`"holds":false`, "admin", fromB, "/v1/leases/renew", asB(batchOfA))
	s := p.mem.State()
	if r := lease.StateOf(s.Cluster("job")); r.Replica("a").SharedCredential || !r.Replica("b").SharedCredential {
		t.Errorf("only b has a shared credential: %+v", r.Replicas)
	}
	if got := s.AllowedMembers(access.Caller{Name: "of-a", Kind: access.KindServiceAccount}); !slices.Equal(got["job"],
		[]string{"a"}) {
		t.Errorf("the limits for the etcd API are %v", got)
	}
}

func TestAResumedSnapshotAtTheSameAddressIsRefused(t *testing.T) {
	p := newLeasePair(t)
	p.expectInResponse(`"holds":true`, "of-a", fromA, "/v1/leases/job/acquire", `{"uptime":1000,`+readyCall+"}")
	for range 2 { // A call may arrive twice.
		p.expectInResponse(`"holds":true`, "of-a", fromA, "/v1/leases/job/renew", `{"uptime":60000,`+readyCall+"}")
	}
	p.expectInResponse(api.RuleLeaseEnded, "of-a", fromA, "/v1/leases/job/renew", `{"uptime":4000,`+readyCall+"}")
	p.expectInResponse(api.RuleLeaseEnded, "of-a", fromA, "/v1/leases/job/release",
		`{"uptime":5000,"leave":true,`+readyCall+"}")
	p.expectInResponse(`"holds":true`, "of-a", fromA, "/v1/leases/job/renew", `{"uptime":63000,`+readyCall+"}")
}
