//go:build integration

package image

import (
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/image"
	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
)

var scenes = flag.String("scenes", "", "pattern for those of TestYear that follow the walk")

// TestYear sets three machines up as docs/guides/appliance.md says, and lets happen what happens to
// machines. Its log has what each screen said.
func TestYear(t *testing.T) {
	needFull(t, true, "`make image-test` runs this one: it needs four machines at a time")
	o := newOffice(t)
	o.disks[0], _ = flash(t, appliance(t, aged), image.File{Path: "/appliance.yaml", Data: settings.Template})
	o.walk()
	for _, scene := range []struct {
		name string
		play func()
	}{{"double", o.double}, {"newcomers", o.newcomers}, {"visit", o.visit}, {"notebook", o.notebook}} {
		if regexp.MustCompile(*scenes).MatchString(scene.name) {
			o.run("witness move-leader w1")
			o.looks("status", allVote)
			o.seen = nil
			o.undisturbed(scene.play)
			if events := o.run("events"); strings.Contains(events, "peer: ") {
				o.t.Errorf("witnesses take each other for strangers:\n%s", events)
			}
		}
	}
}

const allVote = `3 of 3 witnesses are up, and 1 more can fail`

// plug writes the image to the disk of a machine, with a file if there is one, and switches it on.
func (o *office) plug(n int, file string, options ...string) {
	o.disks[n] = filepath.Join(o.t.TempDir(), "disk.img")
	command(o.t, nil, "cp", "--sparse=always", o.disks[0], o.disks[n])
	o.restart(n, file, options...)
}

func (o *office) restart(n int, file string, options ...string) {
	if o.w[n] != nil {
		o.w[n].cut()
	}
	if file != "" {
		put(o.t, o.disks[n], settingsFile(file))
	}
	o.w[n] = o.start(n, o.disks[n], options...)
}

func (o *office) walk() {
	ctx, last := o.t.Context(), time.Now()
	after := func(what string) {
		o.sees(fmt.Sprintf("# after %.0f s: %s", time.Since(last).Seconds(), what))
		last = time.Now()
	}
	open := func(n int, at string) *page {
		o.sees("$ dd if=out/quorate-amd64.img of=/dev/sdX bs=4M conv=fsync")
		o.plug(n, map[int]string{2: "gatway: 10.0.2.100"}[n])
		last = time.Now()
		defer func(own string) { o.w[n].address = own }(o.w[n].address)
		o.w[n].address = at
		defer after(fmt.Sprintf("screen %d shows https://%s and a code", n, at))
		return o.w[n].readConsole()
	}
	ctl(o.t)
	p, first := open(1, "10.0.2.51"), map[string]string{"name": "w1", "site": "north", "address": "10.0.2.11/24"}
	file, err := p.post(ctx, "/identity", true, first)
	must.NoError(o.t, err)
	_, err = p.post(ctx, "/take", true, first)
	must.NoError(o.t, err)
	after("the page has taken w1, north, 10.0.2.11/24")
	o.sees("$ unzip quorate-identity.zip -d ~/.config/quorate")
	unpack(o.t, file, o.client)
	o.who = identity(o.t, o.client)
	o.shows(1, "state: leading")
	invited := tokens.FindAllString(o.looks("witness invite w2 w3", "--name w3"), -1)
	after("the tokens are there")
	for i, site := range []string{"south", "west"} {
		name := fmt.Sprint("w", i+2)
		_, err := open(i+2, fmt.Sprint("10.0.2.1", i+2)).post(ctx, "/take", false, map[string]string{"name": name, "site": site, "join": invited[i]})
		must.NoError(o.t, err)
		after("the page has taken " + name + ", " + site + " and its token")
	}
	o.looks("status", allVote)
	after("all three vote")
	o.picture("first-boot")
	if strings.Contains(command(o.t, nil, "mdir", "-i", o.disks[2]+"@@1M"), "appliance.yaml") {
		o.t.Error("a file whose slip was mended on the page is still on the partition")
	}
	for n, m := range o.w {
		if all := strings.Join(m.console(), "\n"); strings.Count(all, aged+" is starting") != 1 || !strings.Contains(all, "the clock is synchronized") {
			o.t.Errorf("machine %d has started twice, or has no time by DHCP", n)
		}
	}
	o.types("appliance show w1", `gateway +10.0.2.100\n`)
	o.types("appliance show w2", `ntp +10.0.2.100 \(automatic\)`)
}

// double is a machine that takes the address of a witness without a question.
func (o *office) double() {
	rude, err := o.lab.NewHost(o.t.Context(), "rude", "10.0.2.13")
	must.NoError(o.t, err)
	_, err = rude.Exec(o.t.Context(), lab.Command{Argv: []string{"sh", "-ec", "arping -U -c1 -I eth0 10.0.2.13; ip addr flush dev eth0"}})
	must.NoError(o.t, err)
	const said = "two machines have the address 10.0.2.13: w3"
	o.shows(3, said)
	o.looks("doctor", said)
	o.looks("status", said)
}

// visit changes the time server by a file, and puts the cable into the other port.
func (o *office) visit() {
	o.types("appliance set w3 address=10.0.2.13/24", "is healthy and has kept")
	qmp := ports.Addr(o.t)
	o.restart(3, "ntp: 10.0.2.99\n", "-qmp", "tcp:"+qmp+",server=on,wait=off", "-netdev", "hubport,id=spare,hubid=0", "-device", "virtio-net-pci,netdev=spare,romfile=,mac="+card(9).String())
	o.shows(3, "earlier, at ")
	o.looks("events", "written directly to its disk: ntp 10.0.2.99 \\(was 10.0.2.100\\)")
	o.looks("appliance show w3", `address +10.0.2.13/24\n(.+\n)+$`) // and the power cut has undone nothing
	o.looks("doctor", `w3: cannot synchronize the clock with the time servers \(10.0.2.99\)`)
	c, err := net.Dial("tcp", qmp)
	must.NoError(o.t, err)
	defer c.Close()
	_, err = fmt.Fprint(c, `{"execute":"qmp_capabilities"}{"execute":"set_link","arguments":{"name":"virtio-net-pci.0","up":false}}`)
	must.NoError(o.t, err)
	o.shows(3, "eth0 has no link and eth1 has a link")
	o.looks("appliance show w3", "interface +eth1")
}

// notebook changes a running witness, rightly and wrongly.
func (o *office) notebook() {
	zone := filepath.Join(o.t.TempDir(), "zone.yaml")
	must.NoError(o.t, os.WriteFile(zone, []byte("zones: [{name: box.test, ns: [{name: ns, address: 10.0.2.13}]}]"), 0o600))
	o.types("apply -f "+zone, "box.test")
	o.types("appliance set w3 address=10.0.2.12/24", `has the address 10.0.2.12(.*\n)+exit code 2`)
	o.types("appliance set w3 name=w9 gateway=10.0.3.1", `gateway: .*; name: `)
	o.types("appliance set w3 dns=10.0.2.101 'syslog=udp 10.0.2.100'", "is healthy and has kept")
	o.types("appliance set w3 gateway=10.0.2.99 --timeout 30s", `rolled back the change.*:\s+gateway: no response`)
	o.seen = nil
	for _, change := range []string{"ntp=10.0.2.101", "gateway=10.0.2.101", "address=10.0.2.23/24"} {
		o.types("appliance set w3 "+change, "is healthy and has kept")
	}
	o.types("appliance set w3 address=10.0.7.13/24 gateway=10.0.7.1 --timeout 1m", `rolled back the change(.*\n)+exit code 1`)
	o.looks("appliance show w3", `address +10.0.2.23/24\ngateway +10.0.2.101\n`)
	o.picture("appliance-set")
	o.looks("status", allVote)
	o.looks("events", `(?s)keeps them: address 10.0.2.23.*discarded this change: address 10.0.7.13`)
	o.sh("dig +short @10.0.2.23 ns.box.test | grep -x 10.0.2.23")
	if all := strings.Join(o.w[3].console(), "\n"); strings.Count(all, aged+" is starting") != 1 {
		o.t.Error("the machine has started again")
	}
}
