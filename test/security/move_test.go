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

// rewrite replaces text in the configuration of a witness.
func (r *rig) rewrite(machine string, pairs ...string) {
	r.t.Helper()
	lab.WriteFile(r.t, r.etc(machine), "witnessd.yaml", strings.NewReplacer(pairs...).Replace(lab.ReadFile(r.t, r.etc(machine), "witnessd.yaml")))
}

// move does what docs/guides/replace-witness.md says.
func (r *rig) move(machine, from, to string) {
	r.t.Helper()
	r.stop(machine)
	r.hosts[machine].Run(r.t, "sh", "-c", "ip -4 addr flush dev eth0 && ip addr add "+to+"/16 dev eth0")
	r.rewrite(machine, from, to)
	r.start(machine)
}

// arrives waits until a witness is believed at an address, and takes a write there.
func (r *rig) arrives(machine, at string) {
	r.t.Helper()
	began := time.Now()
	r.until(machine+" at "+at, func() error {
		_, err := r.try("w1", "witnessctl witness invite --server https://"+at+":8080")
		return err
	})
	r.t.Logf("%s is well at %s after %.1f s", machine, at, time.Since(began).Seconds())
	if ips := r.identity(machine).Current().Leaf.IPAddresses; len(ips) != 1 {
		r.t.Errorf("its certificate is for %v", ips)
	}
}

// shows waits until a command prints all of that, however it ends.
func (r *rig) shows(line string, texts ...string) {
	r.t.Helper()
	r.until(line, func() error {
		out, err := r.try("w1", line)
		return lab.CheckContains(fmt.Sprint(out, err), texts...)
	})
}

func TestMoveOfAJoinedWitness(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.setUp("")
	file := filepath.Join(t.TempDir(), "quorate.yaml")
	must.NoError(r.t, os.WriteFile(file, []byte("zones:\n- {name: db.example., ns: [{name: ns1.db.example., address: 10.0.1.11}, {name: ns2.db.example., address: 10.0.2.11}]}\n"), 0o644))
	r.run("w1", "witnessctl apply -f "+file)
	etcd := r.stranger.APIClient(bound, r.identity("w1").ClientTLSConfig())
	followed := func(at string) {
		t.Helper()
		r.arrives("w2", at)
		r.shows("witnessctl witness list --server https://10.0.3.11:8080", at+":7400", "https://"+at+":8080")
		r.shows("witnessctl events", "the address of witness w2 is now "+at+":7400. Its name server address was also updated")
		r.until("the name server", func() error {
			out, err := r.stranger.TryRun(t.Context(), "dig", "+short", "@10.0.3.11", "ns2.db.example.")
			return errors.Join(err, lab.CheckContains(out, at))
		})
		r.until("etcd's members", func() error {
			_, text, err := etcd.Call(t.Context(), "POST", "https://10.0.3.11:2379/v3/cluster/member/list", "{}", nil)
			return errors.Join(err, lab.CheckContains(text, at+":2379"))
		})
	}
	r.move("w2", "10.0.2.11", "10.0.2.12")
	followed("10.0.2.12")
	r.run("w1", "witnessctl apply -f "+file) // as it was
	r.shows("witnessctl doctor --server https://10.0.1.11:8080,https://10.0.2.11:8080",
		"`ns` setting still lists 10.0.2.11, the former address of witness w2 (now at 10.0.2.12)", "this client still connects to 10.0.2.11")
	r.move("w2", "10.0.2.12", "10.0.2.11")
	r.arrives("w2", "10.0.2.11")
	r.run("w1", "witnessctl witness remove w2 --override witness.spare")
	r.shows("witnessctl doctor --server https://10.0.1.11:8080", "`ns` setting still lists 10.0.2.11, the address of the removed witness w2")
}

func TestMoveInAFixedSet(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.run("w1", "witnessctl init --witness w1=10.0.1.11 --witness w2=10.0.2.11 --witness w3=10.0.3.11 --client "+filepath.Join(r.lab.DataDir(), "w1", "home", "quorate"))
	made, data := r.etc("w1")+".all", func(machine string) string { return filepath.Join(r.lab.DataDir(), machine, "data") }
	must.NoError(r.t, os.Rename(r.etc("w1"), made))
	at := map[string]string{"w1": "10.0.1.11", "w2": "10.0.2.11", "w3": "10.0.3.11"}
	for name := range at {
		must.NoError(r.t, os.MkdirAll(data(name), 0o700))
		must.NoError(r.t, os.Rename(filepath.Join(made, name), r.etc(name)))
		r.rewrite(name, data("w1"), data(name))
		r.start(name)
	}
	r.voters("w1", "w2", "w3")
	r.invite("")
	var lead string
	r.until("a leader", func() error {
		s, err := ask[adminapi.StatusBody](r, "w1", "witnessctl status")
		lead = s.Leader
		return errors.Join(err, lab.CheckContains(lead, "w"))
	})
	r.move(lead, at[lead], "10.0.7.7")
	r.arrives(lead, "10.0.7.7")
	delete(at, lead)

	// The others start with their old files, and one of them is copied meanwhile.
	var other string
	for other = range at {
		r.stop(other)
	}
	must.NoError(r.t, os.CopyFS(r.etc("x"), os.DirFS(r.etc(other))))
	r.stranger.Run(t, "cp", "-a", data(other), data("x"))
	r.start(other)
	r.arrives(other, at[other]) // a majority only with the one that has moved
	out, err := r.hosts[other].TryRun(t.Context(), r.daemon, "doctor", "--config", filepath.Join(r.etc(other), "witnessd.yaml"))
	if said := fmt.Sprint(out, err); strings.Count(said, "is unreachable at") != 1 {
		t.Errorf("one witness is down, and the doctor says: %s", said)
	}
	r.rewrite("x", data(other), data("x"), at[other], "10.0.9.66")
	r.start("x")
	r.until("the copy says why it is refused", func() error {
		return lab.CheckContains(r.running["x"].Output(), "it was moved or copied", "witnessd confirm-move")
	})
	r.arrives(other, at[other])
	if out := r.run("w1", "witnessctl witness list --server https://10.0.7.7:8080"); strings.Contains(out, "10.0.9.66") {
		t.Error(out)
	}
}

func TestMoveOfASingleWitness(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.run("w1", "witnessctl init --name w1 --address 10.0.1.11")
	r.start("w1")
	r.invite("")
	r.move("w1", "10.0.1.11", "10.0.1.12")
	r.arrives("w1", "10.0.1.12")
	r.move("w1", "10.0.1.12", "10.0.1.11")
	r.arrives("w1", "10.0.1.11")
}
