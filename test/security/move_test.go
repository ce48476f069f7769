//go:build integration

package security

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/adminapi"
)

// rewriteConfig replaces text in the configuration file of a witness. The pairs are old and new
// strings, as for strings.NewReplacer.
func (r *fixture) rewriteConfig(machine string, pairs ...string) {
	r.t.Helper()
	config := lab.ReadFile(r.t, r.configDir(machine), "witnessd.yaml")
	lab.WriteFile(r.t, r.configDir(machine), "witnessd.yaml", strings.NewReplacer(pairs...).Replace(config))
}

// moveWitness changes the IP address of a witness, as docs/guides/replace-witness.md describes.
func (r *fixture) moveWitness(machine, from, to string) {
	r.t.Helper()
	r.stopWitness(machine)
	r.hosts[machine].Run(r.t, "sh", "-c", "ip -4 addr flush dev eth0 && ip addr add "+to+"/16 dev eth0")
	r.rewriteConfig(machine, from, to)
	r.startWitness(machine)
}

// waitUntilServingAt waits until a witness accepts a write over verified TLS at the given address.
// Its certificate must then name only one address.
func (r *fixture) waitUntilServingAt(machine, ip string) {
	r.t.Helper()
	began := time.Now()
	r.eventually(machine+" at "+ip, func() error {
		_, err := r.tryCommand("w1", "witnessctl witness invite --server https://"+ip+":8080")
		return err
	})
	r.t.Logf("%s is well at %s after %.1f s", machine, ip, time.Since(began).Seconds())
	if ips := r.openIdentity(machine).Current().Leaf.IPAddresses; len(ips) != 1 {
		r.t.Errorf("its certificate is for %v", ips)
	}
}

// waitForOutput repeats a command on w1 until it prints all the texts, whatever its exit code.
func (r *fixture) waitForOutput(line string, texts ...string) {
	r.t.Helper()
	r.eventually(line, func() error {
		out, err := r.tryCommand("w1", line)
		return lab.CheckContains(fmt.Sprint(out, err), texts...)
	})
}

// TestAddressChangeOfJoinedWitness changes the address of a witness that joined by invitation. The
// witness list, DNS and the etcd member list must follow, and `doctor` must report outdated
// settings.
func TestAddressChangeOfJoinedWitness(t *testing.T) {
	t.Parallel()
	r := newFixture(t)
	r.setUp("")
	file := filepath.Join(t.TempDir(), "quorate.yaml")
	must.NoError(r.t, os.WriteFile(file,
		[]byte("zones:\n- {name: db.example., ns: [{name: ns1.db.example., address: 10.0.1.11}, "+
			"{name: ns2.db.example., address: 10.0.2.11}]}\n"), 0o644))
	r.runCommand("w1", "witnessctl apply -f "+file)
	etcd := r.untrustedHost.APIClient(waitTimeout, r.openIdentity("w1").ClientTLSConfig())
	waitUntilMoveIsKnown := func(ip string) {
		t.Helper()
		r.waitUntilServingAt("w2", ip)
		r.waitForOutput("witnessctl witness list --server https://10.0.3.11:8080", ip+":7400", "https://"+ip+":8080")
		r.waitForOutput("witnessctl events",
			"the address of witness w2 is now "+ip+":7400. The witnesses updated its name server address")
		r.eventually("the name server", func() error {
			out, err := r.untrustedHost.TryRun(t.Context(), "dig", "+short", "@10.0.3.11", "ns2.db.example.")
			return errors.Join(err, lab.CheckContains(out, ip))
		})
		r.eventually("etcd's members", func() error {
			_, text, err := etcd.Call(t.Context(), "POST", "https://10.0.3.11:2379/v3/cluster/member/list", "{}", nil)
			return errors.Join(err, lab.CheckContains(text, ip+":2379"))
		})
	}
	r.moveWitness("w2", "10.0.2.11", "10.0.2.12")
	waitUntilMoveIsKnown("10.0.2.12")
	r.runCommand("w1", "witnessctl apply -f "+file) // The file still has the old address.
	r.waitForOutput("witnessctl doctor --server https://10.0.1.11:8080,https://10.0.2.11:8080",
		"`ns` setting still lists 10.0.2.11, the former address of witness w2 (now at 10.0.2.12)",
		"this client still connects to 10.0.2.11")
	r.moveWitness("w2", "10.0.2.12", "10.0.2.11")
	r.waitUntilServingAt("w2", "10.0.2.11")
	r.runCommand("w1", "witnessctl witness remove w2 --override witness.spare")
	r.waitForOutput("witnessctl doctor --server https://10.0.1.11:8080",
		"`ns` setting still lists 10.0.2.11, the address of the removed witness w2")
}

// TestAddressChangeOfInitialWitness changes the address of the leader among witnesses that were
// initialized together. It also checks that a copy of a witness at another address is refused.
func TestAddressChangeOfInitialWitness(t *testing.T) {
	t.Parallel()
	r := newFixture(t)
	r.runCommand("w1", "witnessctl init --witness w1=10.0.1.11 --witness w2=10.0.2.11 --witness w3=10.0.3.11 "+
		"--client "+filepath.Join(r.lab.DataDir(), "w1", "home", "quorate"))
	generatedDir := r.configDir("w1") + ".all"
	dataDir := func(machine string) string { return filepath.Join(r.lab.DataDir(), machine, "data") }
	must.NoError(r.t, os.Rename(r.configDir("w1"), generatedDir))
	ips := map[string]string{"w1": "10.0.1.11", "w2": "10.0.2.11", "w3": "10.0.3.11"}
	for name := range ips {
		must.NoError(r.t, os.MkdirAll(dataDir(name), 0o700))
		must.NoError(r.t, os.Rename(filepath.Join(generatedDir, name), r.configDir(name)))
		r.rewriteConfig(name, dataDir("w1"), dataDir(name))
		r.startWitness(name)
	}
	r.waitForVoters("w1", "w2", "w3")
	r.createInvitation("")
	var leader string
	r.eventually("a leader", func() error {
		s, err := runJSON[adminapi.StatusBody](r, "w1", "witnessctl status")
		leader = s.Leader
		return errors.Join(err, lab.CheckContains(leader, "w"))
	})
	r.moveWitness(leader, ips[leader], "10.0.7.7")
	r.waitUntilServingAt(leader, "10.0.7.7")
	delete(ips, leader)

	// Stop the other two witnesses, copy one of them to the machine x, and restart that one with
	// its unchanged configuration.
	var other string
	for other = range ips {
		r.stopWitness(other)
	}
	must.NoError(r.t, os.CopyFS(r.configDir("x"), os.DirFS(r.configDir(other))))
	r.untrustedHost.Run(t, "cp", "-a", dataDir(other), dataDir("x"))
	r.startWitness(other)
	// This witness has a majority only together with the one that has moved.
	r.waitUntilServingAt(other, ips[other])
	out, err := r.hosts[other].TryRun(t.Context(), r.daemonPath, "doctor", "--config",
		filepath.Join(r.configDir(other), "witnessd.yaml"))
	if output := fmt.Sprint(out, err); strings.Count(output, "is unreachable at") != 1 {
		t.Errorf("want doctor to report exactly one unreachable witness, got: %s", output)
	}
	r.rewriteConfig("x", dataDir(other), dataDir("x"), ips[other], "10.0.9.66")
	r.startWitness("x")
	r.eventually("the copy reports why it is refused", func() error {
		return lab.CheckContains(r.running["x"].Output(), "it was moved or copied", "witnessd confirm-move")
	})
	r.waitUntilServingAt(other, ips[other])
	if out := r.runCommand("w1", "witnessctl witness list --server https://10.0.7.7:8080"); strings.Contains(out,
		"10.0.9.66") {
		t.Error(out)
	}
}

func TestAddressChangeOfSingleWitness(t *testing.T) {
	t.Parallel()
	r := newFixture(t)
	r.runCommand("w1", "witnessctl init --name w1 --address 10.0.1.11")
	r.startWitness("w1")
	r.createInvitation("")
	r.moveWitness("w1", "10.0.1.11", "10.0.1.12")
	r.waitUntilServingAt("w1", "10.0.1.12")
	r.moveWitness("w1", "10.0.1.12", "10.0.1.11")
	r.waitUntilServingAt("w1", "10.0.1.11")
}
