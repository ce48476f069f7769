//go:build integration

package security

import (
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
)

// callsConfig defines the target of all calls, the cluster crm. Everything with "pay" in its name
// belongs to another tenant, and must be invisible to the principals of crm.
const callsConfig = `
devices: [{name: hand, driver: manual, settings: {instructions: pull it}}]
hosts:
- {name: crm1, addresses: [127.88.99.1], fence: [{level: 1, device: hand}]}
- {name: pay1, addresses: [127.88.99.2], fence: [{level: 1, device: hand}]}
- {name: files1, addresses: [127.88.99.3]}
- {name: files2, addresses: [127.88.99.4]}
clusters:
- {name: crm, kind: patroni, approval: two-person, members: [{name: c1, host: crm1}]}
- {name: pay, kind: patroni, approval: two-person, members: [{name: p1, host: pay1}]}
- {name: payfiles, kind: corosync, fencing: "off", members: [{name: f1, host: files1, node_id: 1}, {name: f2, host: files2, node_id: 2}]}
zones: [{name: a.test, ns: [{name: ns.b.test., address: 127.88.99.9}], records: "pay A 127.88.99.2"}]
pools: [{name: payweb, zone: a.test, check: {kind: tcp, port: 9}, targets: [{name: a, host: pay1}]}]
collectors: [{name: paylogs, address: "127.88.99.9:6514"}]
providers: [{name: paydns, driver: powerdns, settings: {url: "https://127.88.99.9", token: none}}]
external_records: [{name: payname, zone: b.test, record: db, provider: paydns, cluster: pay}]
services: [{name: shop, depends_on: [cluster:crm]}, {name: payroll, depends_on: [cluster:pay, service:shop]}]
`

// callProbes maps each row of a permission table to a function that makes that call as the caller
// in one column, and reports whether the call was allowed.
type callProbes map[string]func(who string) (allowed bool)

// callsFixture is three witnesses with all APIs enabled, and a caller for each column of the
// permission tables.
type callsFixture struct {
	*accessFixture
	callers map[string]*caller
}

// TestTenantPermissions checks every cell of the tables in docs/reference/permissions.md. The
// calls come from the servers' own lists, so an undocumented call fails the test.
func TestTenantPermissions(t *testing.T) {
	r := newCallsFixture(t)
	probesByAPI := map[string]func() callProbes{
		"etcd":          r.etcdProbes,
		"HTTP":          r.httpProbes,
		"Quorum device": r.qnetdProbes,
		"DNS":           r.dnsProbes,
		"Peers":         r.peerProbes,
	}
	r.provokeRefusals()
	page := string(must.Get(os.ReadFile("../../docs/reference/permissions.md"))(t))
	for _, name := range slices.Sorted(maps.Keys(probesByAPI)) {
		columns, rows := parseTable(page, name)
		calls := probesByAPI[name]()
		for _, call := range slices.Sorted(maps.Keys(calls)) {
			var got []string
			for _, callerName := range columns {
				cell := "–"
				if calls[call](callerName) {
					cell = "yes"
				}
				got = append(got, cell)
			}
			if len(got) == 0 || !slices.Equal(got, rows[call]) {
				t.Errorf("%s: docs/reference/permissions.md has decided %v, the witnesses do: | %s | %s |",
					name, rows[call], call, strings.Join(got, " | "))
			}
			delete(rows, call)
		}
		if len(rows) > 0 {
			t.Errorf("%s has no such calls: %v", name, rows)
		}
		t.Logf("%s: %d calls × %d callers", name, len(calls), len(columns))
	}
	r.eventually("refusals are counted at every port", func() (err error) {
		_, events := r.admin.call("GET", "/v1/events?since=0", "", nil)
		for _, rule := range []string{
			"http.cross-site-request", "etcd.cross-site-request", "qnetd.cross-site-request", "access.rate",
			"etcd.permission-denied", "qnetd.unknown-cluster-or-certificate", "dns.transfer-refused",
			"peer.not-a-witness",
		} {
			if !strings.Contains(events, `"`+rule+`"`) {
				err = errors.Join(err, fmt.Errorf("no event of %s", rule))
			}
		}
		return err
	})
}

// parseTable returns the column names and the rows of the Markdown table below a heading. The rows
// are indexed by call, and one line of the table may list several calls.
func parseTable(page, heading string) (columns []string, rows map[string][]string) {
	_, page, _ = strings.Cut(page, "\n## "+heading+"\n")
	page, _, _ = strings.Cut(page, "\n## ")
	rows = map[string][]string{}
	for line := range strings.Lines(strings.ReplaceAll(page, "`", "")) {
		switch cells := strings.Split(strings.Trim(line, "| \n"), " | "); {
		case !strings.HasPrefix(line, "| "):
		case columns == nil:
			columns = cells[1:]
		default:
			for call := range strings.SplitSeq(cells[0], ", ") {
				rows[call] = append(rows[call], cells[1:]...)
			}
		}
	}
	return columns, rows
}

// newCallsFixture starts the witnesses, applies callsConfig, and creates the callers.
func newCallsFixture(t *testing.T) *callsFixture {
	// The quorum device uses a separate CA, as it does when users supply their own certificates.
	ca := must.Get(pki.NewCA("lab", time.Hour, time.Now()))(t)
	key := must.Get(pki.NewKey())(t)
	files := pki.NodeFiles(filepath.Join(t.TempDir(), "qnetd"))
	cert := must.Get(ca.SignQnetd(wire.ServerName, key.Public(), time.Now()))(t)
	must.NoError(t, pki.WriteIdentity(files, ca.Cert, cert, key))
	r := &callsFixture{accessFixture: newAccessFixture(t, false, dnsKeys, "access: {rate_limit: 20}",
		fmt.Sprintf(`qnetd: {listen: "$IP:5403", cert: %q, key: %q, client_ca: %q}`, files.Cert, files.Key, files.CA))}
	// The calls go to w1. On a follower, each of several hundred writes would have to wait for the
	// notification of its commit.
	r.eventually("w1 leads", func() error {
		if _, status := r.admin.call("GET", "/v1/status?consistent=1", "", nil); strings.Contains(status,
			`"role":"leader"`) {
			return nil
		}
		_, text := r.admin.call("POST", "/v1/leader", `{"to":"w1"}`, nil)
		return errors.New(text)
	})
	r.admin.expectResponse(200, "", "PUT", "/v1/config", callsConfig)
	r.callers = map[string]*caller{
		"stranger": r.newCaller(),
		"admin":    r.admin,
		"witness":  r.callerWithWitnessCert("w9"),
		"impostor": r.callerWithWitnessCert("w8"),
	}
	for name, roles := range map[string]string{
		"viewer":      "viewer",
		"operator":    "operator",
		"approver":    "approver",
		"fencer":      "fencer",
		"owner":       "cluster:crm",
		"mate":        "cluster:crm",
		"other":       "cluster:pay",
		"staff":       "operator cluster=crm,approver cluster=crm,fencer cluster=crm",
		"other-staff": "operator cluster=pay,approver cluster=pay,fencer cluster=pay",
		"agent":       "fencer cluster=crm",
		"wild":        "fencer",
	} {
		kind, grants := access.KindUser, []api.Grant{}
		if name == "agent" || strings.HasPrefix(roles, "cluster:") {
			kind = access.KindServiceAccount
		}
		for role := range strings.SplitSeq(roles, ",") {
			grants = append(grants, api.Grant(must.Get(access.ParseGrant(role))(t)))
		}
		r.createPrincipal(name, kind, "", grants...)
		r.callers[name] = r.callerWithCert(name)
	}
	for name, cluster := range map[string]string{"node": "payfiles", "other-node": "mail"} {
		r.callers[name] = r.callerSignedBy(func(key crypto.PublicKey) (*x509.Certificate, error) {
			return ca.SignQdevice(cluster, key, time.Hour, time.Now())
		})
	}
	if t.Failed() {
		t.FailNow()
	}
	return r
}

// provokeRefusals causes one refusal of each kind whose event the test waits for. It runs first, so
// that these refusals are part of the witness's first report.
func (r *callsFixture) provokeRefusals() {
	r.Client.WaitPort(r.t, lab.DefaultTimeout, r.addrOfPort("5403"))
	for _, url := range []string{
		r.baseURL(r.httpAddrs[0]) + "/v1/backup",
		r.baseURL(r.etcdAddrs[0]) + "/v3/kv/put",
		"http://" + r.addrOfPort("5403"),
	} {
		req := must.Get(http.NewRequest("POST", url, strings.NewReader(`{"key":"YQ=="}`)))(r.t)
		req.Header.Set("Sec-Fetch-Site", "cross-site")
		if res, err := r.admin.client.Do(req); err == nil {
			if _ = res.Body.Close(); res.StatusCode != http.StatusForbidden {
				r.t.Errorf("a page of another site has an admin's browser POST to %s: %s", url, res.Status)
			}
		}
	}
	_, _ = must.Get(r.callers["viewer"].newEtcdClient(""))(r.t).Grant(shortContext(r.t), 60)
	r.qnetdProbes()["INIT"]("other-node")
	r.dnsProbes()["AXFR"]("stranger")
	r.peerProbes()["Raft"]("admin")

	// Exhaust the rate limit of one caller. Fencing, health and role checks must still work for it.
	wild, code := r.callers["wild"], 0
	for i := 0; i < 5000 && code != http.StatusTooManyRequests; i++ {
		code, _ = wild.call("GET", "/v1/access/me", "", nil)
	}
	for range 20 {
		wild.expectResponse(200, "", "POST", "/v1/fences", `{"op":"off","host":"crm1","reason":"test","dry_run":true}`)
		wild.expectResponse(200, "", "GET", "/healthz", "")
		wild.expectResponse(503, "", "GET", "/v1/clusters/crm/role/primary", "")
	}
}

// addrOfPort returns the address of a port of the first witness.
func (r *callsFixture) addrOfPort(number string) string {
	return strings.TrimSuffix(r.httpAddrs[0], "8080") + number
}
