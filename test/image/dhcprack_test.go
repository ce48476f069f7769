//go:build integration

package image

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"html"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/adminapi"
)

// dhcpRack is a rack (a network of virtual machines) with a DHCP server and a time server. Both run
// on the operator's host, which has the addresses 10.0.2.100 and 10.0.2.101. DHCP assigns 10.0.2.1N
// to machine N, except that machine 1 gets 10.0.2.51.
type dhcpRack struct {
	*rack
	machines   map[int]*vm
	disks      map[int]string
	transcript []string // transcript holds the commands and console lines for writeTranscriptSVG.
}

// newDHCPRack creates a rack, and starts dnsmasq and chrony on the operator's host.
func newDHCPRack(t *testing.T) *dhcpRack {
	r := &dhcpRack{rack: newRack(t), machines: map[int]*vm{}, disks: map[int]string{}}
	r.clientDir = t.TempDir()
	// The package is only unpacked, because an installed chrony would take over the local clock.
	chrony := t.TempDir()
	runCommand(t, nil, "sh", "-ec", "cd "+chrony+"; apt-get download -qq chrony; dpkg -x chrony*.deb .")
	r.runShell("ip addr add 10.0.2.101/24 dev eth0")
	dhcp := "dnsmasq -d -C /dev/null -R -i eth0 --leasefile-ro --no-ping -K -F 10.0.2.50,10.0.2.59,12h -O " +
		"42,10.0.2.100 -G " + machineMAC(1).String() + ",10.0.2.51"
	for n := 2; n <= 4; n++ {
		dhcp += fmt.Sprintf(" -G %s,10.0.2.1%d", machineMAC(n), n)
	}
	for _, argv := range [][]string{
		strings.Fields(dhcp),
		{
			chrony + "/usr/sbin/chronyd", "-d", "-x", "-u", "root", "local stratum 3", "allow", "cmdport 0",
			"bindcmdaddress /", "pidfile " + chrony + "/pid",
		},
	} {
		_, err := r.operatorHost.Start(lab.Command{Argv: argv})
		must.NoError(r.t, err)
	}
	return r
}

// runShell runs a shell command on the operator's host, and fails the test if the command fails.
func (r *dhcpRack) runShell(line string) {
	_, err := r.operatorHost.Exec(r.t.Context(), lab.Command{Argv: []string{"sh", "-ec", line}})
	must.NoError(r.t, err)
}

// runCtl runs witnessctl with the arguments in line on the operator's host. It returns the combined
// output, followed by the exit code if that is not 0.
func (r *dhcpRack) runCtl(line string) string {
	text, err := r.operatorHost.Exec(r.t.Context(), lab.Command{
		Argv: []string{"sh", "-c", buildWitnessctl(r.t) + " " + line + ` 2>&1 || echo "exit code $?"`},
		Env:  []string{"QUORATE_CONFIG=" + filepath.Join(r.clientDir, "client.yaml")},
	})
	must.NoError(r.t, err)
	return text
}

var continuationPattern = regexp.MustCompile(`\n *` + regexp.QuoteMeta(usererror.DetailMark))

// outputMatches reports whether the output of witnessctl matches the regular expression want. It
// first joins the lines of each message, because their line breaks move whenever the wording changes.
func outputMatches(output, want string) bool {
	joined := continuationPattern.ReplaceAllString(usererror.Unwrap(output), " ")
	return regexp.MustCompile(want).MatchString(joined)
}

// expectCtlOutput runs a witnessctl command once, and requires its output to match the regular
// expression want. It returns the output.
func (r *dhcpRack) expectCtlOutput(line, want string) string {
	r.t.Helper()
	text := r.runCtl(line)
	r.addToTranscript("$ witnessctl " + line + "\n" + text)
	if !outputMatches(text, want) {
		r.t.Errorf("that lacks %q", want)
	}
	return text
}

// pollCtlOutput repeats a witnessctl command until its output matches the regular expression want,
// and returns that output.
func (r *dhcpRack) pollCtlOutput(line, want string) (text string) {
	r.t.Helper()
	must.NoError(r.t, lab.PollEvery(r.t.Context(), bootTimeout, vmPollInterval, want, func(context.Context) error {
		if text = r.runCtl(line); !outputMatches(text, want) {
			return errors.New(text)
		}
		return nil
	}))
	r.addToTranscript("$ witnessctl " + line + "\n" + text)
	return text
}

var (
	joinTokenPattern = regexp.MustCompile(`qj\d\.[\w.-]+`)
	ansiColorPattern = regexp.MustCompile("\x1b\\[[0-9;]*m")
)

// addToTranscript logs text and appends it to the transcript, with colors removed and join tokens
// shortened.
func (r *dhcpRack) addToTranscript(text string) {
	r.t.Helper()
	text = ansiColorPattern.ReplaceAllString(strings.TrimRight(text, "\n"), "")
	text = joinTokenPattern.ReplaceAllStringFunc(text, func(token string) string { return token[:12] + "…" })
	r.t.Log(text)
	r.transcript = append(r.transcript, strings.Split(text, "\n")...)
}

// waitForScreen waits for a console line of machine n that contains text, and adds the line to the
// transcript.
func (r *dhcpRack) waitForScreen(n int, text string) {
	r.t.Helper()
	r.machines[n].waitForConsole(text)
	r.addToTranscript(fmt.Sprintf("# screen %d: %s", n, r.machines[n].consoleLines()[r.machines[n].linesConsumed-1]))
}

// writeTranscriptSVG renders the transcript as out/<name>.svg, and then clears it. The
// documentation contains copies of these images.
func (r *dhcpRack) writeTranscriptSVG(name string) {
	const columns = 110
	var rows []string
	for _, line := range r.transcript {
		color := map[string]string{"$": "#7bd88f", "#": "#8ab4ff"}[line[:min(1, len(line))]]
		for rest := []rune(line + " "); len(rest) > 0; rest = rest[min(columns, len(rest)):] {
			row := html.EscapeString(string(rest[:min(columns, len(rest))]))
			y := 24 + 15*len(rows)
			fill := cmp.Or(color, "#e8eaed")
			rows = append(rows, fmt.Sprintf(`<text x="12" y="%d" fill=%q xml:space="preserve">%s</text>`, y, fill, row))
		}
	}
	r.transcript = nil
	must.NoError(r.t, os.WriteFile("../../out/"+name+".svg",
		fmt.Appendf(nil,
			`<svg xmlns="http://www.w3.org/2000/svg" width="890" height="%d" font-family="DejaVu Sans Mono, Menlo, monospace" font-size="13">
<rect width="100%%" height="100%%" rx="6" fill="#15181c"/>
%s
</svg>
`, 24+15*len(rows), strings.Join(rows, "\n")), 0o644))
}

// runWithQuorumCheck runs the scenario while it continuously requests a consistent status from the
// first two witnesses. The test fails if either of them loses the leader or changes its Raft term.
func (r *dhcpRack) runWithQuorumCheck(scenario func()) {
	r.t.Helper()
	ctx, cancel := context.WithCancel(r.t.Context())
	var done sync.WaitGroup
	defer done.Wait()
	defer cancel()
	for _, m := range []*vm{r.machines[1], r.machines[2]} {
		client := &http.Client{
			Timeout:   time.Minute,
			Transport: &http.Transport{DialContext: m.dial, TLSClientConfig: r.clientTLS},
		}
		done.Go(func() {
			confirmations, longest := 0, time.Duration(0)
			for term := uint64(0); ctx.Err() == nil; time.Sleep(250 * time.Millisecond) {
				var status adminapi.StatusBody
				began := time.Now()
				url := "https://" + m.address + ":8080/v1/status?consistent=1"
				err := lab.APIClient{Client: client}.CallOK(r.t.Context(), http.MethodGet, url, "", &status)
				if term == 0 {
					term = status.Term
				}
				if err != nil || status.Leader == "" || status.Term != term {
					r.t.Errorf("%s was in term %d, and has now %d, leader %q: %v",
						m.address, term, status.Term, status.Leader, err)
					return
				}
				confirmations, longest = confirmations+1, max(longest, time.Since(began))
			}
			r.t.Logf("%s has confirmed its quorum %d times in one term, within %d ms at most",
				m.address, confirmations, longest.Milliseconds())
		})
	}
	scenario()
}
