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

// TestCluster sets up three machines as an owner does: the first from the folder that
// `witnessctl init` has made, the second with a token in its settings, the third with one
// on its set-up page. Then the leader loses its power.
func TestCluster(t *testing.T) {
	needFull(t, true, "`make image-test` runs this one: it needs three machines at a time")
	r := newRack(t)
	a := appliance(t, "v9.1.0")
	ca, corosync := certificates(t)
	disk, _ := flash(t, a, append(r.founding(), corosync...)...)
	machines, disks := []*vm{r.start(1, disk)}, []string{disk}
	machines[0].says("this witness is now the Raft leader")

	for number := 2; number <= 3; number++ {
		name := fmt.Sprint("w", number)
		token := r.invite(name)
		if number == 3 {
			disk, _ := flash(t, a, append(corosync, settingsAt(number, "unhealthy_timeout: 4m\n"))...)
			m := r.start(number, disk)
			machines, disks = append(machines, m), append(disks, disk)
			settings := map[string]string{"name": name, "site": "west", "join": token, "address": m.address + "/24", "unhealthy_timeout": "4m"}
			if answer, err := m.readConsole().post(t.Context(), "/take", false, settings); err != nil {
				t.Fatalf("%s, %v", answer, err)
			}
			continue
		}
		disk, _ := flash(t, a, append(corosync, settingsAt(number, "name: "+name+"\nsite: south\njoin: "+token+"\n"))...)
		disks = append(disks, disk)
		machines = append(machines, r.start(number, disk))
	}
	r.votes(machines...)
	for i, disk := range disks {
		if out, err := exec.Command("mtype", "-i", disk+"@@1M", "::/appliance.yaml").CombinedOutput(); err == nil {
			t.Errorf("the settings of w%d are still on its boot partition: %s", i+1, out)
		}
	}
	r.declare(machines[1])
	nodes := r.nodes(ca, machines)
	for _, m := range machines {
		r.serves(m)
	}
	last := machines[2]
	target := netip.MustParseAddr(last.address)
	if got, want := last.wire.scan(t, target), []int{53, 2379, 5403, 7400, 7401, 8080}; !reflect.DeepEqual(got, want) {
		t.Errorf("open TCP ports: %v, configured: %v", got, want)
	}
	question := must.Get(address().Pack())(t)
	if got, want := last.wire.scanUDP(t, target, question), []int{53}; !reflect.DeepEqual(got, want) {
		t.Errorf("UDP ports that answer a question for a name: %v, configured: %v", got, want)
	}

	machines[0].cut()
	began := time.Now()
	r.writes(machines[1:], "without w1")
	t.Logf("the two others decide %.1f s after the leader's power is cut", time.Since(began).Seconds())
	machines[0] = r.start(1, disks[0])
	r.votes(machines...)
	r.writes(machines, "with all")
	for i, d := range nodes {
		if c := d.CurrentVote(); c.Vote != qnetd.ACK {
			t.Errorf("corosync's node %d has lost its vote: %+v", i+1, c)
		}
	}
}

// certificates makes those of the quorum device, and the folder for the boot partition.
func certificates(t *testing.T) (ca *qnetdca.CA, files []image.File) {
	t.Helper()
	dir := t.TempDir()
	ca = qnetdca.New(t, dir)
	for _, name := range []string{qnetdca.CertFile, qnetdca.ServerCertFile, qnetdca.ServerKeyFile} {
		files = append(files, image.File{Path: "/qnetd/" + name, Data: must.ReadFile(t, filepath.Join(dir, name))})
	}
	return ca, files
}
