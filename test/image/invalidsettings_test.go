//go:build integration

package image

import (
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/must"
)

// checkInvalidSettings gives a fourth machine many kinds of invalid settings while the third
// machine is off, and checks how each error is reported.
func (r *dhcpRack) checkInvalidSettings() {
	ctx, caseCount := r.t.Context(), 0
	invite := func(more string) string {
		return joinTokenPattern.FindString(r.expectCtlOutput("witness invite "+more, "qj"))
	}
	validToken, expiredToken, tokenForW7 := invite(""), invite("--ttl 1s"), invite("w7")
	alterToken := func(change func(*pki.JoinToken)) string {
		t, err := pki.ParseJoinToken(validToken)
		must.NoError(r.t, err)
		change(t)
		return t.String()
	}
	// expectOnScreenAndPage requires want on both the console and the setup page of machine 4, and
	// the texts in more on the page. The page is served at the address from DHCP.
	expectOnScreenAndPage := func(want string, more ...string) *setupPage {
		r.t.Helper()
		caseCount++
		r.waitForScreen(4, want)
		page := r.machines[4].openSetupPage()
		text, err := page.postSettings(ctx, "/open", false, nil)
		r.addToTranscript("# page: " + text)
		for _, want := range append(more, want) {
			if !strings.Contains(text, want) {
				r.t.Errorf("the page lacks %q: %v", want, err)
			}
		}
		return page
	}
	r.machines[3].cutPower()

	r.flashAndStart(4, "name: w4\nadress: 10.0.2.14/24\nvlan: seven\n")
	expectOnScreenAndPage("unknown setting", `"vlan":"seven"`)
	r.flashAndStart(4, "name: w4\naddress: 10.0.2.11/24\njoin: "+validToken)
	page := expectOnScreenAndPage(fmt.Sprintf(
		"the machine with MAC %s has the address 10.0.2.11. This machine (MAC %s) will not use that address",
		machineMAC(1), machineMAC(4),
	))
	r.pollCtlOutput("doctor", fmt.Sprintf(
		`machine with MAC %s tried to use the address 10.0.2.11\. That address belongs to w1 \(MAC %s\)`,
		machineMAC(4), machineMAC(1)))
	for _, c := range [][3]string{
		{"address", "10.0.2.12/24", machineMAC(2).String() + " has the address"},
		{"address", "10.0.2.11/16", machineMAC(1).String() + " has the address"},
		{"address", "10.0.2.40/24, 10.0.2.11/24", machineMAC(1).String() + " has the address"},
		{"address", "10.0.2.100/24", "has the address 10.0.2.100"},
		{"address", "10.0.2.13/24", "is already the address of witness w3"},
		{"address", "10.0.2.255/24", "not a valid host address"},
		{"address", "10.0.2.40", "an address with a prefix length"},
		{"gateway", "10.0.2.11", "comes from DHCP"},
		{"name", "w1", "a name that was never used"},
		{"name", "w3", "a name that was never used"},
		{"join", validToken[:len(validToken)-4], "incomplete or has a typo"},
		{"join", expiredToken, "this invitation has expired"},
		{"join", tokenForW7, "is valid only for witness w7"},
		{"join", alterToken(func(t *pki.JoinToken) { t.Secret[0]++ }), "the invitation is unknown"},
		{"join", alterToken(func(t *pki.JoinToken) { t.CAFingerprint[0]++ }), "does not belong"},
		{"vlan", "7", "the network did not come up"},
		{"address", "10.0.7.14/24", "no witness is reachable"},
	} {
		caseCount++
		form, began := map[string]string{"name": "w4", "join": validToken}, time.Now()
		form[c[0]] = c[1]
		text, err := page.postSettings(ctx, "/take", false, form)
		r.addToTranscript(fmt.Sprintf("# page, %s=%s, after %.0f s: %s", c[0], c[1], time.Since(began).Seconds(), text))
		if err == nil || !strings.Contains(text, c[2]) {
			r.t.Errorf("that lacks %q: %v", c[2], err)
		}
	}

	// Pass an expired token and then a valid one through cloud-init's NoCloud source. The machine's
	// clock is years behind, and no time server is reachable.
	seedOptions := func(token string) []string {
		iso := createSeedISO(r.t, map[string]string{
			"user-data": "quorate: {name: w4, ntp: 10.0.2.99, join: " + token + "}",
		})
		return []string{"-rtc", "base=2020-01-01", "-drive", "if=virtio,format=raw,readonly=on,file=" + iso}
	}
	r.flashAndStart(4, "", seedOptions(expiredToken)...)
	expectOnScreenAndPage("this invitation has expired")
	r.restartMachine(4, "", seedOptions(invite(""))...)
	r.waitForScreen(4, "the clock is behind")
	r.waitForScreen(1, "witness w4 at 10.0.2.14:7400 was added")

	// The new witness is lost at once. Its replacement occupies the address of the third machine
	// when that machine returns.
	r.flashAndStart(4, "address: 10.0.2.13/24\n")
	r.expectCtlOutput("witness remove w4", "w1")
	r.machines[4].waitForConsole("https://10.0.2.13")
	r.restartMachine(3, "")
	expectOnScreenAndPage("is requesting the address 10.0.2.13")
	r.machines[4].cutPower()
	r.pollCtlOutput("status", allWitnessesUp)
	r.t.Logf("%d ways", caseCount)
}
