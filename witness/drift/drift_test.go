package drift

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
)

func formatCommands(steps []api.Remedy) string {
	var out []string
	for i := range steps {
		out = append(out, steps[i].FormatCommand())
	}
	return strings.Join(out, " ")
}

func TestCompare(t *testing.T) {
	now := time.Date(2026, 12, 17, 0, 0, 0, 0, time.UTC)
	page := must.ReadFile(t, "../../docs/reference/health.md")
	threeReports := func(change func(h []ReceivedReport)) []ReceivedReport {
		out := make([]ReceivedReport, 3)
		for i := range out {
			out[i].WitnessReport = WitnessReport{
				Node:         fmt.Sprintf("w%d", i+1),
				Version:      "0.2.0",
				Settings:     map[string]string{"timing.heartbeat": "1s", "cluster": "q"},
				Sockets:      []string{"tcp/22", "tcp/8080"},
				Certificates: []CertificateExpiry{{"peer", now.AddDate(1, 0, 0)}},
			}
		}
		change(out)
		return out
	}
	for _, c := range []struct {
		name   string
		change func(h []ReceivedReport)
		want   string // The ID and witnesses of each difference, the severe ones first.
		text   string
	}{
		{"alike", func([]ReceivedReport) {}, "", ""},
		{
			"one version",
			func(h []ReceivedReport) { h[2].Version = "0.1.0" },
			"drift.version w3",
			"version differs between the witnesses. It is 0.2.0 on w1 and w2, " +
				"0.1.0 on w3; do: w3$ systemctl restart witnessd",
		},
		{
			"an upgrade in progress",
			func(h []ReceivedReport) { h[0].Version = "0.3.0" },
			"drift.version w1",
			"do: w2$ systemctl restart witnessd w3$ systemctl restart witnessd",
		},
		{"builds without an order", func(h []ReceivedReport) {
			h[0].Version = "0.2.0-1-gabc"
			h[1].Version, h[2].Version = "0.2.0-1-gdef", "0.2.0-1-gdef"
		}, "drift.version w1", "0.2.0-1-gabc on w1"},
		{
			"three versions",
			func(h []ReceivedReport) { h[1].Version, h[2].Version = "0.1.0", "0.3.0" },
			"drift.version w1 w2 w3",
			"0.2.0 on w1",
		},
		{
			"a setting that one lacks",
			func(h []ReceivedReport) { delete(h[0].Settings, "timing.heartbeat") },
			"drift.settings w1",
			"timing.heartbeat differs between the witnesses. It is `1s` on w2 and w3, `none` on w1",
		},
		{"worst first", func(h []ReceivedReport) {
			h[0].Sockets = nil
			h[1].Sockets = []string{"tcp/22", "tcp/111"}
			h[2].Settings = map[string]string{"cluster": "q", "timing.heartbeat": "2s"}
		}, "drift.settings w3|drift.sockets w2 w3", "tcp/111 is open on w2 only. Port tcp/8080 is open on w3 only"},
		{"silent", func(h []ReceivedReport) {
			h[1] = ReceivedReport{WitnessReport: WitnessReport{Node: "w2"}, Err: "no answer"}
		}, "drift.silent w2", "no answer"},
		{"clock", func(h []ReceivedReport) { h[1].ClockOffset = -3 * time.Second }, "drift.clock w2", "3s behind"},
		{
			"clock over a slow line",
			func(h []ReceivedReport) { h[1].ClockOffset, h[1].OffsetUncertainty = 3*time.Second, 2*time.Second },
			"",
			"",
		},
		{
			"soon",
			func(h []ReceivedReport) { h[0].Certificates[0].NotAfter = now.AddDate(0, 0, 9) },
			"drift.certificate w1",
			now.AddDate(0, 0, 9).Format(time.DateOnly),
		},
		{
			"expired",
			func(h []ReceivedReport) { h[0].Certificates[0].NotAfter = now.AddDate(0, 0, -1) },
			"drift.certificate w1",
			"of w1 expired on 2026-12-16",
		},
		{"a weak supply", func(h []ReceivedReport) {
			h[1].HardwareProblems = []hw.HardwareProblem{
				{Severe: true, Text: "its power supply is too weak", NextStep: "buy another"},
			}
		}, "drift.hardware w2", "w2: its power"},
		{
			"a renamed corosync cluster", func(h []ReceivedReport) {
				h[1].RejectedClients = []RejectedClient{
					{Port: PortQnetd, Client: "shop2", Address: "10.0.0.5", Reason: "it is not declared", Count: 9},
				}
			}, "drift.refused w2",
			`the corosync cluster "shop2", which connects from 10.0.0.5. Details: it is not declared`,
		},
		{"a client with an old certificate", func(h []ReceivedReport) {
			h[2].RejectedClients = []RejectedClient{
				{Port: "etcd", Client: "db7", Address: "10.0.0.7", Reason: "expired certificate", Count: 2},
			}
		}, "drift.refused w3", "rejects db7 on its etcd port"},
		{
			"disk",
			func(h []ReceivedReport) { h[2].DiskStalls = 2 },
			"drift.disk w3",
			"Stalls since the witness started: 2",
		},
		{"firewall that some cannot read", func(h []ReceivedReport) { h[2].Firewall = "12 rules" }, "", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			found := Compare(threeReports(c.change), now)
			var got []string
			for _, f := range found {
				got = append(got, f.ID+" "+strings.Join(f.Witnesses, " "))
				if !strings.Contains(string(page), "| `"+f.ID+"` |") {
					t.Errorf("docs/reference/health.md does not have %s", f.ID)
				}
				if len(f.NextSteps) == 0 || f.Text == "" {
					t.Errorf("%+v", f)
				}
			}
			if strings.Join(got, "|") != c.want {
				t.Errorf("%q, want %q", strings.Join(got, "|"), c.want)
			}
			containsText := func(f Difference) bool {
				return strings.Contains(f.Text+"; do: "+formatCommands(f.NextSteps), c.text)
			}
			if c.text != "" && !slices.ContainsFunc(found, containsText) {
				t.Errorf("%+v does not contain %q", found, c.text)
			}
		})
	}
}

func TestPortOfAnAlertReceiverIsNoDifference(t *testing.T) {
	for urls, want := range map[string]int{
		"http://127.0.0.1:9093/hook":      0,
		"http://am1:9000, http://w1:9093": 0,
		"http://203.0.113.77:9093":        1,
		"http://w1:9000":                  1,
		"":                                1,
	} {
		w1 := WitnessReport{Node: "w1", Sockets: []string{"tcp/22", "tcp/9093"}, ReceiverPorts: ListReceiverPorts(urls)}
		w2 := WitnessReport{Node: "w2", Sockets: []string{"tcp/22"}}
		must.Equal(t, len(Compare([]ReceivedReport{{WitnessReport: w1}, {WitnessReport: w2}}, time.Now())), want, urls)
	}
}
