//go:build integration

package bgp

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// TestNoPrimaryBeatsStaleWitness stops both members while a partitioned witness still announces the old
// primary. The routers must send the traffic to the current witnesses instead.
func TestNoPrimaryBeatsStaleWitness(t *testing.T) {
	startLongTest(t)
	f := newFixture(t, options{ttl: 10 * time.Second})
	old, stale := f.Heal(t), f.pickFollower(t)
	current := f.Witnesses.Others(stale)
	f.partitionWitness(t, stale)
	old.Peer.Agent.Stop(t)
	old.Agent.Stop(t)
	f.waitReceived(t, old.Host, current[0].Host, current[1].Host)
	f.waitNextHops(t, current[0].Host, current[1].Host)
	f.waitFollowed(t, f.Heal(t))
}

// TestRestoreBeatsOldWitnesses restores a backup that is several switchovers old. One of the old
// witnesses keeps running, and the routers retain the routes of another.
func TestRestoreBeatsOldWitnesses(t *testing.T) {
	startLongTest(t)
	f := newFixture(t, options{ttl: 10 * time.Second})
	key, backup := filepath.Join(f.Lab.DataDir(), "backup.key"), filepath.Join(f.Lab.DataDir(), "quorate.backup")
	var created struct{ Public string }
	must.NoError(t, json.Unmarshal([]byte(f.Witnesses.Ctl(t, "backup", "key", "create", "--out", key, "-o", "json")),
		&created))
	f.Witnesses.Apply(t, fmt.Sprintf("backup: {recipients: [%s]}", created.Public))
	f.Witnesses.Ctl(t, "backup", "create", "--out", backup)
	for range 4 {
		f.switchTo(t, f.Heal(t).Peer)
	}
	old := f.Heal(t)
	f.waitReceived(t, old.Host, old.Host, old.Host)

	restored, crashed, survivor := f.Witnesses.Nodes[0], f.Witnesses.Nodes[1], f.Witnesses.Nodes[2]
	f.Lab.Partition(t, []*lab.Host{survivor.Host}, []*lab.Host{restored.Host, crashed.Host, old.Host, old.Peer.Host})
	restored.Host.KillAll(t)
	crashed.Host.KillAll(t)
	must.NoError(t, os.RemoveAll(filepath.Join(restored.Dir, "data")))
	config := regexp.MustCompile(`peers: .*`).ReplaceAllString(lab.ReadFile(t, restored.Dir, "witnessd.yaml"),
		fmt.Sprintf("peers: {%s: %q}", restored.Name, restored.Addr(lab.PeerPort)))
	path := lab.WriteFile(t, restored.Dir, "witnessd.yaml", config)
	restored.Host.Run(t, restored.Program, "restore", "--config", path, "--backup", backup, "--key", key,
		"--by", "anna")
	f.Witnesses.Nodes = f.Witnesses.Nodes[:1]
	f.Witnesses.Start(t, restored)

	f.switchTo(t, old.Peer)
	f.waitFollowed(t, old.Peer)
	f.waitReceived(t, old.Peer.Host, old.Host, old.Host)
}
