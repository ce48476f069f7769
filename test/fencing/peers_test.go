//go:build integration

package fencing

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/simulated/snmppdu"
)

// runFenceAgent runs one of Debian's fence agents against a PDU, and returns its exit code and the
// last line of its output.
func runFenceAgent(t testing.TB, p *pdu, program string, args ...string) (int, string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, append([]string{"-a", "127.0.0.1", "-u", fmt.Sprint(p.port)}, args...)...)
	cmd.Env = append(os.Environ(), "SNMP_PERSISTENT_DIR="+filepath.Join(p.dir, "agent"))
	out, err := cmd.CombinedOutput()
	var exit *exec.ExitError
	switch {
	case err == nil:
		return 0, lastLine(out)
	case errors.As(err, &exit) && ctx.Err() == nil:
		return exit.ExitCode(), lastLine(out)
	default:
		t.Fatalf("%s %v: %v\n%s", program, args, err, out)
		return 0, ""
	}
}

func lastLine(out []byte) string {
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	return lines[len(lines)-1]
}

var (
	communityLoginArgs = []string{"-d", "2c", "-c", writeCommunity}
	userLoginArgs      = []string{
		"--snmp-version=3", "--snmp-sec-level=authPriv", "--snmp-auth-prot=SHA", "--snmp-priv-prot=AES",
		"--username=" + userName, "--password=" + authPassword, "--snmp-priv-passwd=" + privPassword,
	}
)

// TestAgentsAgree uses Debian's fence agents as oracles for a single outlet. Our driver must read
// the state that the agent has set, and vice versa. This shows that our outlet tables agree with
// theirs for every device that they support.
func TestAgentsAgree(t *testing.T) {
	for _, tc := range []struct{ profile, ours, state, program, theirs string }{
		{"apc-rpdu", "3", "3", "fence_apc_snmp", "3"},
		{"apc-msp/fence_apc_snmp", "1.3", "1.3", "fence_apc_snmp", "1:3"},
		{"tripplite", "3", "1.3", "fence_apc_snmp", "3"},
		// The agent counts outlets from 1, and the table counts from 0.
		{"eaton-revelation", "3", "3", "fence_eaton_snmp", "4"},
		{"eaton-pulizzi", "3", "3", "fence_eaton_snmp", "3"},
		{"vertiv-mph", "1.2.3", "1.2.3", "fence_emerson", "1.2.3"},
		{"ibm-ipdu/first", "3", "3", "fence_ipdu", "3"},
	} {
		t.Run(tc.profile, func(t *testing.T) {
			t.Parallel()
			p := startPDU(t, tc.profile, 0)
			d := openDevice(t, p, p.profile.Model, tc.ours, nil)
			args := append([]string{"-n", tc.theirs, "--power-wait=0"}, communityLoginArgs...)
			if code, output := runFenceAgent(t, p, tc.program, append(args, "-o", "off")...); code != 0 ||
				p.isOutletOn(tc.state) {
				t.Fatalf("the agent's off: exit %d, %q, outlet on: %v", code, output, p.isOutletOn(tc.state))
			}
			if result := fencing.Off(t.Context(), newHost(d), generousTiming(testTimeout)); result.Outcome !=
				fencing.Confirmed {
				t.Errorf("the agent powered the host off, but Quorate reports %s: %s", result.Outcome, result.Reason)
			}
			on := fencing.On(t.Context(), newHost(d), generousTiming(testTimeout))
			if on.Outcome != fencing.Confirmed || !p.isOutletOn(tc.state) {
				t.Errorf("our on: %s: %s", on.Outcome, on.Reason)
			}
			if code, output := runFenceAgent(t, p, tc.program, append(args, "-o", "status")...); code != 0 ||
				!strings.Contains(output, "ON") {
				t.Errorf("Quorate powered the host on, but the agent returned %d %q", code, output)
			}
			off := fencing.Off(t.Context(), newHost(d), generousTiming(testTimeout))
			if off.Outcome != fencing.Confirmed || p.isOutletOn(tc.state) {
				t.Errorf("our off: %s: %s", off.Outcome, off.Reason)
			}
			if code, output := runFenceAgent(t, p, tc.program, append(args, "-o", "status")...); code != 2 ||
				!strings.Contains(output, "OFF") {
				t.Errorf("Quorate powered the host off, but the agent returned %d %q", code, output)
			}
		})
	}
}

// TestDriverComparedWithFenceAgent compares our driver with Debian's fence_apc_snmp, with two feeds
// and with misbehaving PDUs. It logs the result of each, together with the real outlet states. Our
// driver must never report a false success. The agent's result is only logged.
func TestDriverComparedWithFenceAgent(t *testing.T) {
	faults := func(f ...snmppdu.Fault) []snmppdu.Fault { return f }
	for _, tc := range []struct {
		name, profile, outlets string
		bad                    string
		faults                 []snmppdu.Fault
		want                   fencing.Outcome
	}{
		{"one outlet", "apc-rpdu", "5", "", nil, fencing.Confirmed},
		{"two outlets", "apc-rpdu", "3,5", "", nil, fencing.Confirmed},
		{"two other outlets", "apc-rpdu", "1,2", "", nil, fencing.Confirmed},
		{"accepted without effect", "apc-rpdu", "5", "", faults(snmppdu.IgnoreSet), fencing.Unknown},
		{"refused", "apc-rpdu", "5", "5", faults(snmppdu.OutletNotWritable), fencing.Refused},
		{
			"no effect, and the outlet leaves the table",
			"apc-rpdu",
			"5",
			"5",
			faults(snmppdu.IgnoreSet, snmppdu.OutletDisappears),
			fencing.Unknown,
		},
		{
			"no effect, and a number that the MIB does not have",
			"apc-rpdu",
			"5",
			"",
			faults(snmppdu.IgnoreSet, snmppdu.UnknownStatus),
			fencing.Unknown,
		},
		{
			"off, and a command waits to switch it on",
			"apc-rpdu",
			"5",
			"",
			faults(snmppdu.ReportsPending),
			fencing.Unknown,
		},
		{"the PDU is of another vendor", "cyberpower-epdu", "5", "", nil, fencing.Refused},
	} {
		for login, args := range map[string][]string{"v2c": communityLoginArgs, "v3": userLoginArgs} {
			extraSettings := map[string]string{}
			if login == "v2c" {
				extraSettings["version"] = "2c"
			}
			t.Run(tc.name+"/"+login, func(t *testing.T) {
				t.Parallel()
				agentPDU, ourPDU := startPDU(t, tc.profile, 0), startPDU(t, tc.profile, 0)
				for _, p := range []*pdu{agentPDU, ourPDU} {
					p.applySettings(snmppdu.Settings{
						SwitchDelay:  200 * time.Millisecond,
						Faults:       tc.faults,
						FaultyOutlet: tc.bad,
					})
				}
				code, output := runFenceAgent(t, agentPDU, "fence_apc_snmp",
					append([]string{"-n", tc.outlets, "-o", "off", "--power-timeout=3"}, args...)...)
				limit := testTimeout
				if tc.want != fencing.Confirmed {
					limit = 10 * time.Second
				}
				result := fencing.Off(t.Context(),
					newHost(openDevice(t, ourPDU, "apc-rpdu", tc.outlets, extraSettings)), generousTiming(limit))
				names := strings.Split(tc.outlets, ",")
				t.Logf("| %s, %s | exit %d, %s | %s | %s | %s |", tc.name, login, code, output,
					agentPDU.describeOutlets(names...), result.Outcome, ourPDU.describeOutlets(names...))
				if result.Outcome != tc.want {
					t.Errorf("%s: %s", result.Outcome, result.Reason)
				}
				for _, o := range names {
					if result.Outcome == fencing.Confirmed && ourPDU.isOutletOn(o) {
						t.Errorf("a false success: %s", ourPDU.describeOutlets(names...))
					}
				}
			})
		}
	}
}
