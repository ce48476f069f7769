//go:build integration

package status

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/test/routing/routerlab"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
)

// TestMain lets three tests run at once by default, because they mostly wait.
func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "3") // The flag exists, and the command line overrides it.
	os.Exit(m.Run())
}

const (
	address            = routerlab.ServiceIPv4
	serviceAddressYAML = "service_addresses: [{address: " + address + ", method: bgp}]"

	exitFailed      = 20
	exitNotVerified = 21
)

var routingKinds = []string{
	alert.BGPSpeakerDown, alert.BGPSessionDown, alert.BGPRouterDown, alert.AnycastStandby,
	alert.ServiceAddressFailing, alert.ServiceAddressPartlyFailing,
}

func isAboutRouting(c api.Condition) bool { return slices.Contains(routingKinds, c.Kind) }

// fixture has witnesses that reach the service address through one router.
type fixture struct {
	*lab.WitnessCluster
	network *routerlab.Network
	router  *routerlab.Router
}

func startLongTest(t *testing.T) {
	if !lab.IsFullRun() {
		t.Skip("a long test: set QUORATE_FULL=1")
	}
	t.Parallel()
}

// newFixture starts the router. It also configures a receiver, without which no alert is raised.
func newFixture(t *testing.T, w *lab.WitnessCluster, o routerlab.Options, databases ...*lab.Host) *fixture {
	routerlab.AddServiceAddresses(t, databases...)
	f := &fixture{WitnessCluster: w, network: routerlab.New(t, w.Lab, w.Hosts())}
	f.router = f.network.AddRouter(t, o)
	for _, h := range w.Hosts() {
		h.Run(t, "ip", "route", "add", address, "via", f.router.Host.IP())
	}
	receiver := w.Client.IP() + ":9000"
	listener := must.Get(w.Client.Listen(t.Context(), receiver))(t)
	server := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })
	w.Apply(t, "receivers: [{name: pager, driver: webhook, settings: {url: 'http://"+receiver+"'}}]")
	return f
}

// startRedis starts a Redis pair with a service address, and returns when it has a primary.
// extraAddress is empty, or a format for an additional first address of each host.
func startRedis(t *testing.T, o routerlab.Options, extraAddress string) (*fixture, *pairs.Pair) {
	p := pairs.Prepare(t, pairs.Options{
		Service: routerlab.Redis{}, Port: routerlab.RedisPort, TTL: 10 * time.Second, RealClock: true,
		WriteInterval: 200 * time.Millisecond,
	})
	f := newFixture(t, p.Witnesses, o, p.Members[0].Host, p.Members[1].Host)
	manifest := f.network.YAML(t, "") + "hosts:\n"
	for i, m := range p.Members {
		addresses := m.Host.IP()
		if extraAddress != "" {
			addresses = fmt.Sprintf(extraAddress, i+1) + ", " + addresses
		}
		manifest += fmt.Sprintf("- {name: %s, site: site%d, addresses: [%s], fence: [{level: 1, device: bmc%[2]d}]}\n",
			m.Host.Name(), i+1, addresses)
	}
	f.Apply(t, manifest+fmt.Sprintf(`clusters:
- {name: %s, kind: lease, ttl: %s, fence_window: 1s, power_on: manual, sentinel_name: cache, %s,
   members: [{name: a, host: h1, port: %d}, {name: b, host: h2, port: %[4]d}]}
`, pairs.LeaseName, p.TTL, serviceAddressYAML, routerlab.RedisPort))
	p.Heal(t)
	return f, p
}

func otherMember(p *pairs.Pair, m *pairs.Member) *pairs.Member {
	return p.Members[1-slices.Index(p.Members, m)]
}

// overrideRoute makes the router send the traffic of the service address to a host, whatever BGP
// says.
func (f *fixture) overrideRoute(t *testing.T, to *lab.Host) {
	f.router.Host.Run(t, "ip", "route", "replace", address, "via", to.IP(), "metric", "1")
}

// waitCheck waits until `routing check` has the exit code, and its output contains all parts.
func (f *fixture) waitCheck(t *testing.T, wantCode int, parts ...string) {
	t.Helper()
	lab.Wait(t, lab.DefaultTimeout, fmt.Sprint("the exit code ", wantCode), func(context.Context) error {
		out, code := f.CtlWithInput(t, "", "routing", "check")
		if code != wantCode {
			return fmt.Errorf("the exit code is %d:\n%s", code, out)
		}
		return lab.CheckContains(out, parts...)
	})
}

// waitSummary waits until `witnessctl status` contains the text.
func (f *fixture) waitSummary(t *testing.T, text string) {
	t.Helper()
	f.WaitCtlOutput(t, lab.DefaultTimeout, text, "status")
}

// listAlerts returns the open and the resolved alerts that have a condition about the routing.
func (f *fixture) listAlerts(ctx context.Context) ([]*api.Alert, error) {
	var body api.AlertsBody
	err := f.Get(ctx, "/v1/alerts?all=true", &body)
	return slices.DeleteFunc(body.Alerts, func(a *api.Alert) bool {
		return !slices.ContainsFunc(a.Conditions, isAboutRouting)
	}), err
}

// waitOnlyAlert waits for an alert of the given kind, and checks that the routing has raised no
// other one. Its conditions and their next steps must contain all parts.
func (f *fixture) waitOnlyAlert(t *testing.T, kind string, parts ...string) {
	t.Helper()
	lab.Wait(t, lab.DefaultTimeout, "the alert "+kind, func(ctx context.Context) error {
		alerts, err := f.listAlerts(ctx)
		if err != nil {
			return err
		}
		var text strings.Builder
		for _, a := range alerts {
			for _, c := range a.Conditions {
				fmt.Fprintf(&text, "alert %d, %s: %s %v\n", a.ID, c.Kind, c.Text, c.NextSteps)
			}
		}
		if len(alerts) > 1 {
			t.Fatalf("one cause has raised several alerts:\n%s", &text)
		}
		if err := lab.CheckContains(text.String(), append(parts, kind+": ")...); err != nil {
			return err
		}
		t.Log(&text)
		return nil
	})
}

// waitNoConditions waits until no condition about the routing is left.
func (f *fixture) waitNoConditions(t *testing.T) {
	t.Helper()
	lab.Wait(t, lab.DefaultTimeout, "the conditions to clear", func(ctx context.Context) error {
		var body api.ConditionsBody
		if err := f.Get(ctx, "/v1/conditions", &body); err != nil {
			return err
		}
		return lab.ErrorUnless(!slices.ContainsFunc(body.Conditions, isAboutRouting), body.Conditions)
	})
}
