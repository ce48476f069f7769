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

// isFullRun reports whether the long tests run in full, as with `make integration RUN=api`, and not
// only as a sample.
func isFullRun() bool { return lab.IsFullRun() }

// testEnv consists of three witnesses with TLS, and of hosts with simulated BMCs. Client programs
// run on the host Client, and Admin has the admin's credentials.
type testEnv struct {
	*lab.WitnessCluster
	t       *testing.T
	bmcHost *lab.Host // bmcHost runs all BMCs, each on a separate port.
	bmcs    map[string]*simulated.BMC
}

// newTestEnv starts a test environment. configLines are added to each witnessd.yaml.
func newTestEnv(t *testing.T, configLines ...string) *testEnv {
	t.Helper()
	return newTestEnvWithOptions(t, lab.WitnessOptions{Config: strings.Join(configLines, "\n")})
}

func newTestEnvWithOptions(t *testing.T, options lab.WitnessOptions) *testEnv {
	t.Helper()
	l := lab.Open(t)
	return &testEnv{
		WitnessCluster: l.InitWitnesses(t, options),
		t:              t,
		bmcHost:        l.AddRoutedHost(t, "rack", "10.0.9.30"),
		bmcs:           map[string]*simulated.BMC{},
	}
}

// numberedNames returns the names prefix1 to prefixN.
func numberedNames(prefix string, n int) (out []string) {
	for i := range n {
		out = append(out, fmt.Sprint(prefix, i+1))
	}
	return out
}

// addHosts configures hosts that belong to no cluster, each with its own BMC. The hosts are powered
// on, and nothing responds at their addresses.
func (env *testEnv) addHosts(names ...string) {
	env.t.Helper()
	devices, hosts := "devices:\n", "hosts:\n"
	for _, name := range names {
		bmc, n := env.bmcHost.SimulateBMC(env.t, simulated.Config{}), len(env.bmcs)
		env.bmcs[name] = bmc
		devices += (&lab.BMC{URL: bmc.URL(), Fingerprint: bmc.Fingerprint()}).DeviceYAML("bmc-"+name) + "\n"
		hosts += fmt.Sprintf("- {name: %s, addresses: [10.0.%d.%d], fence: [{level: 1, device: bmc-%[1]s}]}\n",
			name, 100+n/250, 1+n%250)
	}
	env.applyManifest(devices + hosts)
}

// addTwoPersonHosts configures hosts whose power-off needs the approval of a second user. A request
// for such a host waits, so a test can reliably cancel it. Each host is in a separate cluster named
// HOST-cluster, together with the host HOST-twin.
func (env *testEnv) addTwoPersonHosts(names ...string) {
	env.t.Helper()
	clusters := "clusters:\n"
	for _, name := range names {
		env.addHosts(name, name+"-twin")
		clusters += fmt.Sprintf("- {name: %s-cluster, kind: patroni, approval: two-person, members: [{name: a, "+
			"host: %[1]s}, {name: b, host: %[1]s-twin}]}\n", name)
	}
	env.applyManifest(clusters)
}

// applyManifest applies a manifest and waits until every witness has the new configuration.
func (env *testEnv) applyManifest(manifest string) {
	env.t.Helper()
	env.Apply(env.t, manifest)
	env.WaitUpToDate(env.t)
}

// commandTimes returns the times at which the BMC of a host received a command, which is "ForceOff"
// or "On".
func (env *testEnv) commandTimes(host, command string) (at []time.Time) {
	for _, c := range env.bmcs[host].Commands() {
		if c.ResetType == command {
			at = append(at, c.At)
		}
	}
	return at
}

// anonymousTLSConfig returns a TLS configuration that trusts the witnesses and has no client
// certificate.
func (env *testEnv) anonymousTLSConfig() *tls.Config {
	return &tls.Config{RootCAs: env.Admin.TLS().RootCAs}
}

// adminClient returns an API client on the client host, with the admin certificate that
// `witnessctl init` created.
func (env *testEnv) adminClient() lab.APIClient {
	return env.Client.APIClient(lab.DefaultTimeout, env.Admin.TLS())
}

// tokenClient returns an API client on the client host that sends a token. With an empty token, the
// client is unauthenticated.
func (env *testEnv) tokenClient(token string) lab.APIClient {
	api := env.Client.APIClient(lab.DefaultTimeout, env.anonymousTLSConfig())
	api.Token = token
	return api
}

// firstWitnessURL returns the URL of a path at the first witness.
func (env *testEnv) firstWitnessURL(path string) string { return env.Nodes[0].URL() + path }

// createPrincipal creates a principal of the kind access.KindUser or access.KindServiceAccount, and
// returns a token for it. Use IssueCert to get a certificate instead.
func (env *testEnv) createPrincipal(name, kind string, roles ...api.Grant) string {
	env.t.Helper()
	request := must.Get(json.Marshal(api.PrincipalRequest{
		Kind:   kind,
		Roles:  append([]api.Grant{}, roles...),
		Reason: "the laboratory",
	}))(env.t)
	url := env.firstWitnessURL("/v1/access/principals/" + name)
	var created api.TokenBody
	must.NoError(env.t, env.adminClient().CallOK(env.t.Context(), "PUT", url, string(request), nil))
	must.NoError(env.t,
		env.adminClient().CallOK(env.t.Context(), "POST", url+"/tokens", `{"description":"the laboratory"}`, &created))
	env.WaitUpToDate(env.t)
	return created.Token
}

// TestEnvironment tests the test environment itself: a power-off is counted only at the host's own
// BMC, and a request that needs the approval of a second user waits.
func TestEnvironment(t *testing.T) {
	t.Parallel()
	env := newTestEnv(t, "access: {rate_limit: 1000}", "timing: {heartbeat: 500ms}")
	env.addHosts(numberedNames("db", 2)...)
	env.addTwoPersonHosts("pay")
	token := env.createPrincipal("anna", access.KindUser, api.Grant{Role: "fencer"})
	certClient := env.Client.APIClient(lab.DefaultTimeout, env.IssueCert(t, "anna").TLS())
	for host, c := range map[string]struct {
		api          lab.APIClient
		status, offs int
	}{"db1": {env.tokenClient(token), 200, 1}, "db2": {env.tokenClient(""), 401, 0}, "pay": {certClient, 202, 0}} {
		status, text, err := c.api.Call(t.Context(), "POST", env.firstWitnessURL("/v1/fences"),
			`{"op":"off","host":"`+host+`","reason":"a test","wait":"90s"}`, nil)
		if offs := env.commandTimes(host, "ForceOff"); status != c.status || len(offs) != c.offs {
			t.Errorf("%s: unexpected response %d %s (%v) or power-offs at %v", host, status, text, err, offs)
		}
	}
}
