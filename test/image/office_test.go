//go:build integration

package image

import (
	"cmp"
	"context"
	"encoding/json"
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

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/adminapi"
)

// office is a rack with dnsmasq and chrony on the desk, which has the addresses .100 and .101.
// Machine N gets 10.0.2.1N by DHCP, but for the first.
type office struct {
	*rack
	w     map[int]*vm
	disks map[int]string
	seen  []string // on the desk and the screens, for pictures
}

func newOffice(t *testing.T) *office {
	o := &office{rack: newRack(t), w: map[int]*vm{}, disks: map[int]string{}}
	o.client = t.TempDir()
	chrony := t.TempDir() // not installed: it would take the clock of this machine over
	command(t, nil, "sh", "-ec", "cd "+chrony+"; apt-get download -qq chrony; dpkg -x chrony*.deb .")
	o.sh("ip addr add 10.0.2.101/24 dev eth0")
	dhcp := "dnsmasq -d -C /dev/null -R -i eth0 --leasefile-ro --no-ping -K -F 10.0.2.50,10.0.2.59,12h -O 42,10.0.2.100 -G " + card(1).String() + ",10.0.2.51"
	for n := 2; n <= 4; n++ {
		dhcp += fmt.Sprintf(" -G %s,10.0.2.1%d", card(n), n)
	}
	for _, argv := range [][]string{
		strings.Fields(dhcp),
		{chrony + "/usr/sbin/chronyd", "-d", "-x", "-u", "root", "local stratum 3", "allow", "cmdport 0", "bindcmdaddress /", "pidfile " + chrony + "/pid"},
	} {
		_, err := o.desk.Start(lab.Command{Argv: argv})
		must.NoError(o.t, err)
	}
	return o
}

func (o *office) sh(line string) {
	_, err := o.desk.Exec(o.t.Context(), lab.Command{Argv: []string{"sh", "-ec", line}})
	must.NoError(o.t, err)
}

// run types a line for witnessctl, and returns the terminal with the exit code, if there is one.
func (o *office) run(line string) string {
	text, err := o.desk.Exec(o.t.Context(), lab.Command{
		Argv: []string{"sh", "-c", ctl(o.t) + " " + line + ` 2>&1 || echo "exit code $?"`}, Env: []string{"QUORATE_CONFIG=" + filepath.Join(o.client, "client.yaml")},
	})
	must.NoError(o.t, err)
	return text
}

// types runs a command once, and wants a pattern in what it says.
func (o *office) types(line, want string) string {
	o.t.Helper()
	text := o.run(line)
	if o.sees("$ witnessctl " + line + "\n" + text); !regexp.MustCompile(want).MatchString(text) {
		o.t.Errorf("that lacks %q", want)
	}
	return text
}

// looks repeats a command until it says so.
func (o *office) looks(line, want string) (text string) {
	o.t.Helper()
	must.NoError(o.t, lab.PollEvery(o.t.Context(), bootBound, gently, want, func(context.Context) error {
		if text = o.run(line); !regexp.MustCompile(want).MatchString(text) {
			return errors.New(text)
		}
		return nil
	}))
	o.sees("$ witnessctl " + line + "\n" + text)
	return text
}

var (
	tokens  = regexp.MustCompile(`qj\d\.[\w.-]+`)
	colours = regexp.MustCompile("\x1b\\[[0-9;]*m")
)

func (o *office) sees(text string) {
	o.t.Helper()
	text = tokens.ReplaceAllStringFunc(colours.ReplaceAllString(strings.TrimRight(text, "\n"), ""), func(token string) string { return token[:12] + "…" })
	o.t.Log(text)
	o.seen = append(o.seen, strings.Split(text, "\n")...)
}

// shows waits for a line on the console of a machine.
func (o *office) shows(n int, text string) {
	o.t.Helper()
	o.w[n].says(text)
	o.sees(fmt.Sprintf("# screen %d: %s", n, o.w[n].console()[o.w[n].heard-1]))
}

// picture draws what was seen since the last one into out/; docs/ has copies.
func (o *office) picture(name string) {
	const columns = 110
	var rows []string
	for _, line := range o.seen {
		colour := map[string]string{"$": "#7bd88f", "#": "#8ab4ff"}[line[:min(1, len(line))]]
		for rest := []rune(line + " "); len(rest) > 0; rest = rest[min(columns, len(rest)):] {
			rows = append(rows, fmt.Sprintf(`<text x="12" y="%d" fill=%q xml:space="preserve">%s</text>`, 24+15*len(rows), cmp.Or(colour, "#e8eaed"), html.EscapeString(string(rest[:min(columns, len(rest))]))))
		}
	}
	o.seen = nil
	must.NoError(o.t, os.WriteFile("../../out/"+name+".svg", fmt.Appendf(nil, `<svg xmlns="http://www.w3.org/2000/svg" width="890" height="%d" font-family="DejaVu Sans Mono, Menlo, monospace" font-size="13">
<rect width="100%%" height="100%%" rx="6" fill="#15181c"/>
%s
</svg>
`, 24+15*len(rows), strings.Join(rows, "\n")), 0o644))
}

// undisturbed has the first two witnesses confirm their quorum, over and over, while a scene plays.
func (o *office) undisturbed(scene func()) {
	o.t.Helper()
	ctx, end := context.WithCancel(o.t.Context())
	var done sync.WaitGroup
	defer done.Wait()
	defer end()
	for _, m := range []*vm{o.w[1], o.w[2]} {
		client := &http.Client{Timeout: time.Minute, Transport: &http.Transport{DialContext: m.dial, TLSClientConfig: o.who}}
		done.Go(func() {
			asked, longest := 0, time.Duration(0)
			for term := uint64(0); ctx.Err() == nil; time.Sleep(250 * time.Millisecond) {
				var s adminapi.StatusBody
				began := time.Now()
				res, err := client.Get("https://" + m.address + ":8080/v1/status?consistent=1")
				if err == nil {
					err = errors.Join(json.NewDecoder(res.Body).Decode(&s), res.Body.Close())
				}
				if term = cmp.Or(term, s.Term); err != nil || s.Leader == "" || s.Term != term {
					o.t.Errorf("%s was in term %d, and has now %d, leader %q: %v", m.address, term, s.Term, s.Leader, err)
					return
				}
				asked, longest = asked+1, max(longest, time.Since(began))
			}
			o.t.Logf("%s has confirmed its quorum %d times in one term, within %d ms at most", m.address, asked, longest.Milliseconds())
		})
	}
	scene()
}
