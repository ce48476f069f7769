//go:build integration

package image

import (
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/must"
)

// newcomers gives a fourth machine wrong settings in each way, while the third is off.
func (o *office) newcomers() {
	ctx, ways := o.t.Context(), 0
	invite := func(more string) string { return tokens.FindString(o.types("witness invite "+more, "qj")) }
	good, late, named := invite(""), invite("--ttl 1s"), invite("w7")
	changed := func(change func(*pki.JoinToken)) string {
		t, err := pki.ParseJoinToken(good)
		must.NoError(o.t, err)
		change(t)
		return t.String()
	}
	// both wants the same on the screen and on the page, which is where DHCP says.
	both := func(want string, more ...string) *page {
		o.t.Helper()
		ways++
		o.shows(4, want)
		p := o.w[4].readConsole()
		text, err := p.post(ctx, "/open", false, nil)
		o.sees("# page: " + text)
		for _, want := range append(more, want) {
			if !strings.Contains(text, want) {
				o.t.Errorf("the page lacks %q: %v", want, err)
			}
		}
		return p
	}
	o.w[3].cut()

	o.plug(4, "name: w4\nadress: 10.0.2.14/24\nvlan: seven\n")
	both("unknown setting", `"vlan":"seven"`)
	o.plug(4, "name: w4\naddress: 10.0.2.11/24\njoin: "+good)
	p := both(fmt.Sprintf("machine %s has the address 10.0.2.11, so this machine (%s) will not use it", card(1), card(4)))
	o.looks("doctor", fmt.Sprintf(`machine %s tried to use the address 10.0.2.11, which belongs to w1 \(%s\)`, card(4), card(1)))
	for _, c := range [][3]string{
		{"address", "10.0.2.12/24", card(2).String() + " has the address"},
		{"address", "10.0.2.11/16", card(1).String() + " has the address"},
		{"address", "10.0.2.40/24, 10.0.2.11/24", card(1).String() + " has the address"},
		{"address", "10.0.2.100/24", "has the address 10.0.2.100"},
		{"address", "10.0.2.13/24", "is already the address of witness w3"},
		{"address", "10.0.2.255/24", "not a valid host address"},
		{"address", "10.0.2.40", "an address with a prefix length"},
		{"gateway", "10.0.2.11", "comes from DHCP"},
		{"name", "w1", "a name that was never used"},
		{"name", "w3", "a name that was never used"},
		{"join", good[:len(good)-4], "incomplete or has a typo"},
		{"join", late, "this invitation has expired"},
		{"join", named, "is valid only for witness w7"},
		{"join", changed(func(t *pki.JoinToken) { t.Secret[0]++ }), "the invitation is unknown"},
		{"join", changed(func(t *pki.JoinToken) { t.CAFingerprint[0]++ }), "does not belong"},
		{"vlan", "7", "the network did not come up"},
		{"address", "10.0.7.14/24", "no witness is reachable"},
	} {
		ways++
		form, began := map[string]string{"name": "w4", "join": good}, time.Now()
		form[c[0]] = c[1]
		text, err := p.post(ctx, "/take", false, form)
		if o.sees(fmt.Sprintf("# page, %s=%s, after %.0f s: %s", c[0], c[1], time.Since(began).Seconds(), text)); err == nil || !strings.Contains(text, c[2]) {
			o.t.Errorf("that lacks %q: %v", c[2], err)
		}
	}

	// Too late by NoCloud, then in time; with a clock that is years behind, and nobody to set it.
	seed := func(token string) []string {
		iso := seedDisk(o.t, map[string]string{"user-data": "quorate: {name: w4, ntp: 10.0.2.99, join: " + token + "}"})
		return []string{"-rtc", "base=2020-01-01", "-drive", "if=virtio,format=raw,readonly=on,file=" + iso}
	}
	o.plug(4, "", seed(late)...)
	both("this invitation has expired")
	o.restart(4, "", seed(invite(""))...)
	o.shows(4, "which is in the past")
	o.shows(1, "witness w4 at 10.0.2.14:7400 was added")

	// It dies at once, and the next one sits on the address of the third when that comes back.
	o.plug(4, "address: 10.0.2.13/24\n")
	o.types("witness remove w4", "w1")
	o.w[4].says("https://10.0.2.13")
	o.restart(3, "")
	both("is requesting the address 10.0.2.13")
	o.w[4].cut()
	o.looks("status", allVote)
	o.t.Logf("%d ways", ways)
}
