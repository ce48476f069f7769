//go:build integration

package image

import (
	"fmt"
	"net/netip"
	"os/exec"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/quorate/quorate/image"
	qnetd "github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/qnetdca"
)

// TestCluster sets up three appliances as an operator would. The first uses the directory from
// `witnessctl init`, the second has a join token in its settings file, and the third gets a token
// on its setup page. The test then cuts the power of the Raft leader.
func TestCluster(t *testing.T) {
	requireFullRun(t, true, "`make image-test` runs this one: it needs three machines at a time")
	r := newRack(t)
	a := newAppliance(t, "v9.1.0")
	ca, corosync := newQnetdCertificates(t)
	disk, _ := flashDisk(t, a, append(r.firstWitnessFiles(), corosync...)...)
	machines, disks := []*vm{r.startMachine(1, disk)}, []string{disk}
	machines[0].waitForConsole("this witness is now the Raft leader")

	for number := 2; number <= 3; number++ {
		name := fmt.Sprint("w", number)
		token := r.createJoinToken(name)
		if number == 3 {
			disk, _ := flashDisk(t, a, append(corosync, rackSettingsFile(number, "unhealthy_timeout: 4m\n"))...)
			m := r.startMachine(number, disk)
			machines, disks = append(machines, m), append(disks, disk)
			settings := map[string]string{
				"name":              name,
				"site":              "west",
				"join":              token,
				"address":           m.address + "/24",
				"unhealthy_timeout": "4m",
			}
			if answer, err := m.openSetupPage().postSettings(t.Context(), "/take", false, settings); err != nil {
				t.Fatalf("%s, %v", answer, err)
			}
			continue
		}
		disk, _ := flashDisk(t, a,
			append(corosync, rackSettingsFile(number, "name: "+name+"\nsite: south\njoin: "+token+"\n"))...)
		disks = append(disks, disk)
		machines = append(machines, r.startMachine(number, disk))
	}
	r.waitForAllVoters(machines...)
	for i, disk := range disks {
		if out, err := exec.Command("mtype", "-i", disk+"@@1M", "::/appliance.yaml").CombinedOutput(); err == nil {
			t.Errorf("the settings of w%d are still on its boot partition: %s", i+1, out)
		}
	}
	r.applyConfig(machines[1])
	nodes := r.startCorosyncNodes(ca, machines)
	for _, m := range machines {
		r.checkServes(m)
	}
	last := machines[2]
	target := netip.MustParseAddr(last.address)
	if got, want := last.link.scanTCP(t, target), []int{53, 2379, 5403, 7400, 7401, 8080}; !reflect.DeepEqual(got,
		want) {
		t.Errorf("open TCP ports: %v, configured: %v", got, want)
	}
	question := must.Get(newDNSQuery().Pack())(t)
	if got, want := last.link.scanUDP(t, target, question), []int{53}; !reflect.DeepEqual(got, want) {
		t.Errorf("UDP ports that answer a question for a name: %v, configured: %v", got, want)
	}

	machines[0].cutPower()
	began := time.Now()
	r.checkEtcdWrite(machines[1:], "without w1")
	t.Logf("the two others decide %.1f s after the leader's power is cut", time.Since(began).Seconds())
	machines[0] = r.startMachine(1, disks[0])
	r.waitForAllVoters(machines...)
	r.checkEtcdWrite(machines, "with all")
	for i, d := range nodes {
		if c := d.CurrentVote(); c.Vote != qnetd.ACK {
			t.Errorf("corosync's node %d has lost its vote: %+v", i+1, c)
		}
	}
}

// newQnetdCertificates creates the certificates of the corosync quorum device. It returns their CA
// and the files for the boot partition.
func newQnetdCertificates(t *testing.T) (ca *qnetdca.CA, files []image.File) {
	t.Helper()
	dir := t.TempDir()
	ca = qnetdca.New(t, dir)
	for _, name := range []string{qnetdca.CertFile, qnetdca.ServerCertFile, qnetdca.ServerKeyFile} {
		files = append(files, image.File{Path: "/qnetd/" + name, Data: must.ReadFile(t, filepath.Join(dir, name))})
	}
	return ca, files
}
