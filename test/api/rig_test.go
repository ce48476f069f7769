//go:build integration

package api

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing/simulated"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
)

// full says whether the campaigns run in full, as `make integration RUN=api` has it, or by a sample.
func full() bool { return lab.IsFullRun() }

// rig is three witnesses with TLS, and hosts on simulated BMCs. Programs run in r.Client; r.Admin has the admin's files.
type rig struct {
	*lab.WitnessCluster
	t    *testing.T
	rack *lab.Host // has all BMCs, each at a port of its own
	bmcs map[string]*simulated.BMC
}

// newRig starts one; more are lines for each witnessd.yaml.
func newRig(t *testing.T, more ...string) *rig {
	t.Helper()
	return newRigOf(t, lab.WitnessOptions{Config: strings.Join(more, "\n")})
}

func newRigOf(t *testing.T, s lab.WitnessOptions) *rig {
	t.Helper()
	l := lab.Open(t)
	return &rig{WitnessCluster: l.InitWitnesses(t, s), t: t, rack: l.AddRoutedHost(t, "rack", "10.0.9.30"), bmcs: map[string]*simulated.BMC{}}
}

// names are prefix1 to prefixN.
func names(prefix string, n int) (out []string) {
	for i := range n {
		out = append(out, fmt.Sprint(prefix, i+1))
	}
	return out
}

// hosts declares hosts of no cluster, each on a BMC of its own. They are on, and nothing answers at their addresses.
func (r *rig) hosts(names ...string) {
	r.t.Helper()
	devices, hosts := "devices:\n", "hosts:\n"
	for _, name := range names {
		b, n := r.rack.SimulateBMC(r.t, simulated.Config{}), len(r.bmcs)
		r.bmcs[name] = b
		devices += (&lab.BMC{URL: b.URL(), Fingerprint: b.Fingerprint()}).DeviceYAML("bmc-"+name) + "\n"
		hosts += fmt.Sprintf("- {name: %s, addresses: [10.0.%d.%d], fence: [{level: 1, device: bmc-%[1]s}]}\n", name, 100+n/250, 1+n%250)
	}
	r.declare(devices + hosts)
}

// guarded declares hosts whose power-off needs a second person: an order for one waits, and can be taken back for certain.
// Each is in a cluster of its own, HOST-cluster, beside HOST-twin.
func (r *rig) guarded(names ...string) {
	r.t.Helper()
	clusters := "clusters:\n"
	for _, name := range names {
		r.hosts(name, name+"-twin")
		clusters += fmt.Sprintf("- {name: %s-cluster, kind: patroni, approval: two-person, members: [{name: a, host: %[1]s}, {name: b, host: %[1]s-twin}]}\n", name)
	}
	r.declare(clusters)
}

// declare returns when every witness knows what a manifest says.
func (r *rig) declare(manifest string) {
	r.t.Helper()
	r.Apply(r.t, manifest)
	r.WaitUpToDate(r.t)
}

// told are the times at which the BMC of a host got a command: "ForceOff" or "On".
func (r *rig) told(host, command string) (at []time.Time) {
	for _, c := range r.bmcs[host].Commands() {
		if c.ResetType == command {
			at = append(at, c.At)
		}
	}
	return at
}

// trust is for a client without a certificate.
func (r *rig) trust() *tls.Config { return &tls.Config{RootCAs: r.Admin.TLS().RootCAs} }

// admin asks from the client's host with the certificate that init has made.
func (r *rig) admin() lab.APIClient { return r.Client.APIClient(lab.DefaultTimeout, r.Admin.TLS()) }

// with asks from there with a token, or as nobody.
func (r *rig) with(token string) lab.APIClient {
	api := r.Client.APIClient(lab.DefaultTimeout, r.trust())
	api.Token = token
	return api
}

// url is that of a path at the first witness.
func (r *rig) url(path string) string { return r.Nodes[0].URL() + path }

// principal declares an access.KindUser or an access.KindServiceAccount, and returns a token of theirs. r.Issue makes a certificate.
func (r *rig) principal(name, kind string, roles ...api.Grant) string {
	r.t.Helper()
	order := must.Get(json.Marshal(api.PrincipalRequest{Kind: kind, Roles: append([]api.Grant{}, roles...), Reason: "the laboratory"}))(r.t)
	url := r.url("/v1/access/principals/" + name)
	var made api.TokenBody
	must.NoError(r.t, r.admin().CallOK(r.t.Context(), "PUT", url, string(order), nil))
	must.NoError(r.t, r.admin().CallOK(r.t.Context(), "POST", url+"/tokens", `{"description":"the laboratory"}`, &made))
	r.WaitUpToDate(r.t)
	return made.Token
}

// The rig itself: a power-off is counted at its BMC alone, and one that needs a second person waits.
func TestRig(t *testing.T) {
	t.Parallel()
	r := newRig(t, "access: {rate_limit: 1000}", "timing: {heartbeat: 500ms}")
	r.hosts(names("db", 2)...)
	r.guarded("pay")
	token := r.principal("anna", access.KindUser, api.Grant{Role: "fencer"})
	certified := r.Client.APIClient(lab.DefaultTimeout, r.IssueCert(t, "anna").TLS())
	for host, c := range map[string]struct {
		api          lab.APIClient
		status, offs int
	}{"db1": {r.with(token), 200, 1}, "db2": {r.with(""), 401, 0}, "pay": {certified, 202, 0}} {
		status, text, err := c.api.Call(t.Context(), "POST", r.url("/v1/fences"), `{"op":"off","host":"`+host+`","reason":"a test","wait":"90s"}`, nil)
		if offs := r.told(host, "ForceOff"); status != c.status || len(offs) != c.offs {
			t.Errorf("%s: %d %s %v, told at %v", host, status, text, err, offs)
		}
	}
}
