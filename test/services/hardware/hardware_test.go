//go:build integration

package hardware

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/redfishtree"
	"github.com/quorate/quorate/witness/api"
)

const timeout = 90 * time.Second

// startWitnesses starts three witnesses with a receiver, without which they would raise no alerts.
func startWitnesses(t *testing.T, l *lab.Lab) *lab.WitnessCluster {
	wc := l.StartWitnesses(t, lab.WitnessOptions{})
	receiver := &httptest.Server{
		Listener: must.Get(wc.Client.Listen(t.Context(), wc.Client.IP()+":0"))(t),
		Config:   &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})},
	}
	receiver.Start()
	t.Cleanup(receiver.Close)
	wc.Apply(t, fmt.Sprintf("receivers: [{name: pager, driver: webhook, settings: {url: %q}}]", receiver.URL))
	return wc
}

// fleet consists of three witnesses, and one host with a BMC for each vendor.
type fleet struct {
	*lab.WitnessCluster
	t                             *testing.T
	dell, hpe, lenovo, supermicro *redfishtree.Server
}

// startFleet configures the hosts db1 to db4 with BMCs, and the host vm without a BMC. Only db1
// belongs to the cluster shop.
func startFleet(t *testing.T) *fleet {
	l := lab.Open(t)
	f := &fleet{t: t, WitnessCluster: startWitnesses(t, l)}
	network := l.AddHost(t, "bmcs", 31)
	devices, hosts := "devices:\n", "hosts:\n- {name: vm, addresses: [10.77.9.9]}\n"
	count := 0
	addHost := func(tree redfishtree.Tree) *redfishtree.Server {
		count++
		bmc := redfishtree.Start(t, tree, must.Get(network.Listen(t.Context(), network.IP()+":0"))(t))
		settings := must.Get(json.Marshal(bmc.Settings()))(t)
		devices += fmt.Sprintf("- {name: bmc%d, driver: redfish, settings: %s}\n", count, settings)
		hosts += fmt.Sprintf("- {name: db%d, addresses: [10.77.9.%[1]d], fence: [{level: 1, device: bmc%[1]d}]}\n",
			count)
		return bmc
	}
	f.dell = addHost(redfishtree.Dell())
	f.hpe = addHost(redfishtree.HPE())
	f.lenovo = addHost(redfishtree.Lenovo())
	f.supermicro = addHost(redfishtree.Supermicro())
	f.Apply(t, devices+hosts+"clusters: [{name: shop, kind: patroni, members: [{name: a, host: db1}]}]\n")
	return f
}

// waitCtl waits until the output of a witnessctl command contains all of want. It treats the
// borders of table cells and each run of white space as one space.
func waitCtl(t *testing.T, wc *lab.WitnessCluster, command string, want ...string) string {
	t.Helper()
	var out string
	lab.WaitText(t, timeout, func(ctx context.Context) (_ string, err error) {
		out, err = wc.TryCtl(ctx, strings.Fields(command)...)
		return strings.Join(strings.Fields(strings.ReplaceAll(out, "|", " ")), " "), err
	}, want...)
	if !strings.HasSuffix(command, "json") {
		t.Logf("witnessctl %s\n%s", command, out)
	}
	return out
}

// waitMetrics waits until the metrics of each witness contain all of want.
func waitMetrics(t *testing.T, wc *lab.WitnessCluster, want ...string) {
	t.Helper()
	client := &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return wc.Client.DialTCP(ctx, address)
		},
	}}
	for _, n := range wc.Nodes {
		lab.WaitText(t, timeout, func(ctx context.Context) (string, error) {
			resp, err := client.Do(must.Get(http.NewRequestWithContext(ctx, "GET", n.URL()+"/metrics", http.NoBody))(t))
			if err != nil {
				return "", err
			}
			defer resp.Body.Close()
			body, err := io.ReadAll(resp.Body)
			return string(body), err
		}, want...)
	}
}

// waitNoAlert waits until no open alert contains a condition of the given kind.
func waitNoAlert(t *testing.T, wc *lab.WitnessCluster, kind string) {
	t.Helper()
	lab.WaitFor(t, timeout, "the end of the alert "+kind, func() bool {
		out, err := wc.TryCtl(t.Context(), "alert", "list", "-o", "json")
		return err == nil && !strings.Contains(out, kind)
	})
}

func TestHealthOfFourVendors(t *testing.T) {
	t.Parallel()
	f := startFleet(t)
	wc := f.WitnessCluster
	waitCtl(t, wc, "hardware health", "monitoring is off")
	f.Apply(t, "hardware_health: {interval: 10s}")
	waitCtl(t, wc, "hardware health",
		"db1 power ok redundant", "db1 storage ok redundant 1 redundant volume on 4 drives",
		"db2 power ok redundant", "db2 storage ok redundant 1 redundant volume on 2 drives",
		"db3 power ok redundant 4 working power supplies", "db3 storage ok redundant",
		"db4 power ok redundant", "db4 storage ok unknown the host has 2 drives without hardware RAID",
		"vm power unknown unknown the BMC cannot be read, because the host has no fence device")

	const failed = `{"Health": "Critical", "State": "UnavailableOffline"}`
	f.dell.Set(redfishtree.DellPower, "PowerSupplies/0/Status", failed)
	f.dell.Set(redfishtree.DellPower, "Redundancy", "[]")
	f.hpe.Set(redfishtree.HPESmartDrive, "Status/Health", `"Critical"`)
	f.hpe.Set(redfishtree.HPESmartVolume, "Status/Health", `"Warning"`)
	f.lenovo.Set(redfishtree.LenovoSupply, "LineInputStatus", `"LossOfInput"`)
	f.supermicro.Refuse("/Storage", http.StatusForbidden)
	waitCtl(t, wc, "hardware health",
		"db1 power degraded not-redundant", "db1 storage ok", "db2 power ok", "db2 storage degraded not-redundant",
		"db3 power degraded redundant", "db4 power ok", "db4 storage unknown unknown some data could not be read")
	waitCtl(t, wc, "hardware health db2", "HPE ProLiant DL380 Gen10", "supply Power supply 3 absent",
		"volume Logical Drive 1 warning", "drive Slot=0:Port=1I:Box=1:Bay=2 critical")
	waitCtl(t, wc, "alert list -o json", "power-degraded/db1", "storage-degraded/db2", "power-degraded/db3")
	waitCtl(t, wc, "alert list", "host db1 has no power redundancy")
	waitMetrics(t, wc, `quorate_host_hardware_health{area="power",health="degraded",host="db1"} 1`,
		`quorate_host_hardware_redundant{area="storage",host="db2"} 0`,
		`quorate_host_hardware_health{area="storage",health="unknown",host="db4"} 1`)

	// The alert of the repaired host resolves. The alert of the unreadable host must stay open.
	f.dell.Refuse("/Chassis", http.StatusInternalServerError)
	waitCtl(t, wc, "hardware health", "db1 power unknown")
	f.hpe.Set(redfishtree.HPESmartDrive, "Status/Health", `"OK"`)
	f.hpe.Set(redfishtree.HPESmartVolume, "Status/Health", `"OK"`)
	waitNoAlert(t, wc, "storage-degraded")
	must.Contain(t, f.Ctl(t, "alert", "list", "-o", "json"), "power-degraded/db1")

	f.checkRestrictedUser()
}

// checkRestrictedUser checks that a viewer of the cluster shop learns nothing about other hosts or
// about contracts.
func (f *fleet) checkRestrictedUser() {
	t := f.t
	f.AddPrincipal(t, "root", "admin")
	f.Ctl(t, "access", "grant", "tenant", "viewer", "--cluster", "shop", "--reason", "test")
	tenant := *f.WitnessCluster
	tenant.Token = regexp.MustCompile(`qt_\S+`).FindString(f.Ctl(t, "access", "token", "create", "tenant"))
	var body api.HardwareHealthBody
	must.NoError(t, json.Unmarshal([]byte(waitCtl(t, &tenant, "hardware health -o json", "db1")), &body))
	must.Equal(t, len(body.Hosts), 1)
	tenant.Ctl(t, "hardware", "health", "db1")
	for _, command := range []string{"hardware health db2", "hardware lifecycle"} {
		if out, err := tenant.TryCtl(t.Context(), strings.Fields(command)...); err == nil {
			t.Errorf("%s is not refused: %s", command, out)
		}
	}
	if alerts := tenant.Ctl(t, "alert", "list", "-o", "json"); strings.Contains(alerts, "db3") {
		t.Errorf("the tenant sees the alert of another host: %s", alerts)
	}
}

// The BMC in this test is stuck in a request for a volume, and serves no other request until that
// request is canceled. A power-off must not have to wait for a timeout.
func TestFencingInterruptsReading(t *testing.T) {
	t.Parallel()
	f := startFleet(t)
	f.Apply(t, "hardware_health: {interval: 10s}")
	waitCtl(t, f.WitnessCluster, "hardware health", "db3 storage ok")

	var isStuck atomic.Bool
	var timedOut atomic.Int32
	released := make(chan struct{})
	release := sync.OnceFunc(func() { close(released) })
	f.lenovo.Intercept(func(_ http.ResponseWriter, r *http.Request) bool {
		if strings.HasSuffix(r.URL.Path, redfishtree.LenovoVolume) {
			isStuck.Store(true)
			<-r.Context().Done()
			release()
			return true
		}
		if isStuck.Load() {
			select {
			case <-released:
			case <-r.Context().Done():
				timedOut.Add(1)
			}
		}
		return false
	})
	lab.WaitFor(t, timeout, "the next reading", isStuck.Load)
	before := len(f.lenovo.Requests())
	t.Log(f.Ctl(t, "fence", "off", "db3", "--yes", "--reason", "test"))
	must.Equal(t, timedOut.Load(), 0, "requests that timed out")
	requests := f.lenovo.Requests()
	for _, request := range requests[before:] {
		must.Equal(t, strings.Contains(request, "/Storage") || strings.Contains(request, "/Power"), false, request)
	}
	must.Equal(t, strings.Count(strings.Join(requests, "\n"), "POST "), 1, "only the power-off may be a POST")
	waitCtl(t, f.WitnessCluster, "hardware health", "db2 power ok",
		"db3 power unknown unknown the hardware is not monitored while the host is fenced")
}

func TestContracts(t *testing.T) {
	t.Parallel()
	wc := startWitnesses(t, lab.Open(t))
	wc.Apply(t, lab.ReadExample(t, "hardware/quorate.yaml"))
	waitCtl(t, wc, "hardware lifecycle", "db-warranty warranty Dell 2029-03-31", "2400.00 EUR host:db1, host:db2")
	waitCtl(t, wc, "hardware health", "db1 power unknown")

	inDays := func(days int) string { return time.Now().UTC().AddDate(0, 0, days).Format(time.DateOnly) }
	const contracts = `contracts:
- {name: db-warranty, kind: warranty, covers: ["host:db1"], ends: %s, cost: 2400, currency: EUR}
- {name: postgres-support, kind: support, ends: %s}
- {name: ilo, kind: license, ends: %s, cost: 300.5, currency: EUR}
`
	wc.Apply(t, fmt.Sprintf(contracts, inDays(30), inDays(-3), inDays(200)))
	waitCtl(t, wc, "hardware lifecycle",
		"2 contracts are due for renewal. The known renewal costs total 2400.00 EUR. "+
			"No renewal cost is configured for 1 contract.",
		"expired", "expiring")
	waitCtl(t, wc, "hardware lifecycle --within 365d",
		"3 contracts are due for renewal. The known renewal costs total 2700.50 EUR.")
	waitCtl(t, wc, "alert list -o json", "contract-expiring", "contract-expired", "It covers host db1")
	waitMetrics(t, wc, `quorate_contract_cost{contract="ilo",currency="EUR"} 300.5`,
		`quorate_contract_end_timestamp_seconds{contract="ilo",kind="license"}`)
	wc.Apply(t, fmt.Sprintf(contracts, inDays(400), inDays(400), inDays(400)))
	waitCtl(t, wc, "hardware lifecycle", "No contract is due for renewal.")
	waitNoAlert(t, wc, "contract-")

	bad := lab.WriteFile(t, t.TempDir(), "bad.yaml",
		"contracts:\n- name: x\n  kind: warranty\n  ends: soon\n  covers: [\"host:db9\"]\n")
	out, code := wc.CtlWithInput(t, "", "apply", "-f", bad, "--reason", "test")
	must.Equal(t, code != 0, true, out)
	must.Contain(t, out, "bad.yaml:4", "bad.yaml:5")

	wc.Apply(t, "hardware_health: {interval: 0s}")
	waitCtl(t, wc, "hardware health", "monitoring is off")
}
