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

var scenes = flag.String("scenes", "", "pattern for those of TestLifecycle that follow the walk")

// TestLifecycle sets up three appliances as docs/guides/appliance.md describes, and then runs them
// through typical incidents and changes in the life of a machine. The test log contains the output
// of each console.
func TestLifecycle(t *testing.T) {
	requireFullRun(t, true, "`make image-test` runs this one: it needs four machines at a time")
	r := newDHCPRack(t)
	r.disks[0], _ = flashDisk(t, newAppliance(t, oldBuildVersion), image.File{
		Path: "/appliance.yaml",
		Data: settings.Template,
	})
	r.setUpCluster()
	for _, scene := range []struct {
		name string
		play func()
	}{
		{"double", r.checkDuplicateAddress},
		{"newcomers", r.checkInvalidSettings},
		{"visit", r.checkOnSiteChanges},
		{"notebook", r.checkRemoteChanges},
	} {
		if regexp.MustCompile(*scenes).MatchString(scene.name) {
			r.runCtl("witness move-leader w1")
			r.pollCtlOutput("status", allWitnessesUp)
			r.transcript = nil
			r.runWithQuorumCheck(scene.play)
			if events := r.runCtl("events"); strings.Contains(events, "witness-to-witness port failed") {
				r.t.Errorf("the witnesses rejected each other as peers:\n%s", events)
			}
		}
	}
}

const allWitnessesUp = `3 of 3 witnesses are up, and 1 more can fail`

// flashAndStart writes a fresh image to the disk of machine n, and boots it. If file is not empty,
// it is the content of the settings file.
func (r *dhcpRack) flashAndStart(n int, file string, options ...string) {
	r.disks[n] = filepath.Join(r.t.TempDir(), "disk.img")
	runCommand(r.t, nil, "cp", "--sparse=always", r.disks[0], r.disks[n])
	r.restartMachine(n, file, options...)
}

// restartMachine cuts the power of machine n if it was started before, and boots it from its
// current disk. If file is not empty, it is first written to the disk as the settings file.
func (r *dhcpRack) restartMachine(n int, file string, options ...string) {
	if r.machines[n] != nil {
		r.machines[n].cutPower()
	}
	if file != "" {
		copyToBootPartition(r.t, r.disks[n], settingsFile(file))
	}
	r.machines[n] = r.startMachine(n, r.disks[n], options...)
}

// setUpCluster sets up three witnesses through their setup pages, following the guide. It records
// the steps as the image first-boot.svg. The settings file of machine 2 has a deliberate typo,
// which the setup page overrides.
func (r *dhcpRack) setUpCluster() {
	ctx, last := r.t.Context(), time.Now()
	recordStep := func(what string) {
		r.addToTranscript(fmt.Sprintf("# after %.0f s: %s", time.Since(last).Seconds(), what))
		last = time.Now()
	}
	bootToSetupPage := func(n int, at string) *setupPage {
		r.addToTranscript("$ dd if=out/quorate-amd64.img of=/dev/sdX bs=4M conv=fsync")
		r.flashAndStart(n, map[int]string{2: "gatway: 10.0.2.100"}[n])
		last = time.Now()
		defer func(own string) { r.machines[n].address = own }(r.machines[n].address)
		r.machines[n].address = at
		defer recordStep(fmt.Sprintf("screen %d shows https://%s and a code", n, at))
		return r.machines[n].openSetupPage()
	}
	buildWitnessctl(r.t)
	p, first := bootToSetupPage(1, "10.0.2.51"), map[string]string{
		"name":    "w1",
		"site":    "north",
		"address": "10.0.2.11/24",
	}
	file, err := p.postSettings(ctx, "/identity", true, first)
	must.NoError(r.t, err)
	_, err = p.postSettings(ctx, "/take", true, first)
	must.NoError(r.t, err)
	recordStep("the setup page has accepted w1, north, 10.0.2.11/24")
	r.addToTranscript("$ unzip quorate-identity.zip -d ~/.config/quorate")
	extractZip(r.t, file, r.clientDir)
	r.clientTLS = loadAdminTLS(r.t, r.clientDir)
	r.waitForScreen(1, "state: leading")
	invited := joinTokenPattern.FindAllString(r.pollCtlOutput("witness invite w2 w3", "--name w3"), -1)
	recordStep("two join tokens are ready")
	for i, site := range []string{"south", "west"} {
		name := fmt.Sprint("w", i+2)
		_, err := bootToSetupPage(i+2, fmt.Sprint("10.0.2.1", i+2)).postSettings(ctx, "/take", false, map[string]string{
			"name": name,
			"site": site,
			"join": invited[i],
		})
		must.NoError(r.t, err)
		recordStep("the setup page has accepted " + name + ", " + site + " and the join token")
	}
	r.pollCtlOutput("status", allWitnessesUp)
	recordStep("all three witnesses are voters")
	r.writeTranscriptSVG("first-boot")
	if strings.Contains(runCommand(r.t, nil, "mdir", "-i", r.disks[2]+"@@1M"), "appliance.yaml") {
		r.t.Error("appliance.yaml is still on the partition after its error was fixed on the setup page")
	}
	for n, m := range r.machines {
		console := strings.Join(m.consoleLines(), "\n")
		if strings.Count(console, oldBuildVersion+" is starting") != 1 ||
			!strings.Contains(console, "the clock is synchronized") {
			r.t.Errorf("machine %d has started twice, or has no time by DHCP", n)
		}
	}
	r.expectCtlOutput("appliance show w1", `gateway +10.0.2.100\n`)
	r.expectCtlOutput("appliance show w2", `ntp +10.0.2.100 \(automatic\)`)
}

// checkDuplicateAddress lets another host take the address of w3 without probing for it first. The
// console, doctor and status must all report the conflict.
func (r *dhcpRack) checkDuplicateAddress() {
	intruder, err := r.lab.NewHost(r.t.Context(), "rude", "10.0.2.13")
	must.NoError(r.t, err)
	_, err = intruder.Exec(r.t.Context(), lab.Command{
		Argv: []string{"sh", "-ec", "arping -U -c1 -I eth0 10.0.2.13; ip addr flush dev eth0"},
	})
	must.NoError(r.t, err)
	const warning = "two machines have the address 10.0.2.13: w3"
	r.waitForScreen(3, warning)
	r.pollCtlOutput("doctor", warning)
	r.pollCtlOutput("status", warning)
}

// checkOnSiteChanges changes the time server of w3 through a file on its disk, and then moves its
// network cable to the other port.
func (r *dhcpRack) checkOnSiteChanges() {
	r.expectCtlOutput("appliance set w3 address=10.0.2.13/24", "is healthy and has kept")
	qmp := ports.Addr(r.t)
	r.restartMachine(3, "ntp: 10.0.2.99\n", "-qmp", "tcp:"+qmp+",server=on,wait=off", "-netdev",
		"hubport,id=spare,hubid=0", "-device", "virtio-net-pci,netdev=spare,romfile=,mac="+machineMAC(9).String())
	r.waitForScreen(3, "earlier, at ")
	r.pollCtlOutput("events", "placed directly on its disk\\. Requested change: ntp 10.0.2.99 \\(was 10.0.2.100\\)")
	// The power cut must not have undone the address change.
	r.pollCtlOutput("appliance show w3", `address +10.0.2.13/24\n(.+\n)+$`)
	r.pollCtlOutput("doctor", `w3: cannot synchronize the clock\. Time servers: 10.0.2.99`)
	c, err := net.Dial("tcp", qmp)
	must.NoError(r.t, err)
	defer c.Close()
	_, err = fmt.Fprint(c,
		`{"execute":"qmp_capabilities"}{"execute":"set_link","arguments":{"name":"virtio-net-pci.0","up":false}}`)
	must.NoError(r.t, err)
	r.waitForScreen(3, "eth0 has no link. The unused interface eth1")
	r.pollCtlOutput("appliance show w3", "interface +eth1")
}

// checkRemoteChanges changes the settings of a running witness with witnessctl. Valid changes must
// be kept, and invalid ones must be refused or rolled back, all without a reboot.
func (r *dhcpRack) checkRemoteChanges() {
	zone := filepath.Join(r.t.TempDir(), "zone.yaml")
	must.NoError(r.t,
		os.WriteFile(zone, []byte("zones: [{name: box.test, ns: [{name: ns, address: 10.0.2.13}]}]"), 0o600))
	r.expectCtlOutput("apply -f "+zone, "box.test")
	r.expectCtlOutput("appliance set w3 address=10.0.2.12/24", `has the address 10.0.2.12(.*\n)+exit code 2`)
	r.expectCtlOutput("appliance set w3 name=w9 gateway=10.0.3.1", `gateway: .*; name: `)
	r.expectCtlOutput("appliance set w3 dns=10.0.2.101 'syslog=udp 10.0.2.100'", "is healthy and has kept")
	r.expectCtlOutput("appliance set w3 gateway=10.0.2.99 --timeout 30s",
		`(?s)rolled back to its previous settings.*Cause:.*gateway: the address does not respond`)
	r.transcript = nil
	for _, change := range []string{"ntp=10.0.2.101", "gateway=10.0.2.101", "address=10.0.2.23/24"} {
		r.expectCtlOutput("appliance set w3 "+change, "is healthy and has kept")
	}
	r.expectCtlOutput("appliance set w3 address=10.0.7.13/24 gateway=10.0.7.1 --timeout 1m",
		`rolled back to its previous settings(.*\n)+exit code 1`)
	r.pollCtlOutput("appliance show w3", `address +10.0.2.23/24\ngateway +10.0.2.101\n`)
	r.writeTranscriptSVG("appliance-set")
	r.pollCtlOutput("status", allWitnessesUp)
	r.pollCtlOutput("events",
		`(?s)keeps them\. Requested change: address 10.0.2.23.*`+
			`previous settings\. Requested change: address 10.0.7.13`)
	r.runShell("dig +short @10.0.2.23 ns.box.test | grep -x 10.0.2.23")
	if all := strings.Join(r.machines[3].consoleLines(), "\n"); strings.Count(all,
		oldBuildVersion+" is starting") != 1 {
		r.t.Error("the machine has started again")
	}
}
