//go:build integration && linux

package security

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/health"
)

// says waits until w1 tells what ails a witness.
func (a *auditTrio) says(name, cause string) {
	a.t.Helper()
	const impact = "unprotected: one more witness failure would cause a loss of quorum:\n"
	a.status(impact+"  - 2 of 3 witnesses are healthy; "+name, cause)
}

// put stores a value through w1, or says why that fails.
func (a *auditTrio) put(key, value string) error {
	_, err := a.Client.Exec(a.t.Context(), lab.Command{
		Env: []string{"ETCDCTL_API=3"}, Stdin: value,
		Argv: []string{"etcdctl", "--endpoints", "http://" + a.w1.Addr(lab.EtcdPort), "--command-timeout", "5s", "put", key},
	})
	return err
}

// A witness that answers and stores nothing: the status says so with the way out, and with
// one more failure nothing is decided, as it says.
func TestAliveIsNotAble(t *testing.T) {
	t.Parallel()
	a := newAuditTrio(t, "")
	for _, name := range []string{"w2", "w3"} { // w1 shall lead, and be asked
		if strings.Contains(a.Ctl(a.t, "witness", "list"), name+"      | yes") {
			a.Ctl(a.t, "witness", "move-leader", "w1")
		}
	}

	// Another address: its machine has moved, and its own configuration says so. That mends itself.
	a.w3.Kill()
	a.w3.Host = a.Lab.AddHost(t, "moved", 33)
	a.Start(a.t, a.w3)
	a.WaitCtlOutput(t, lab.DefaultTimeout, a.w3.Addr(lab.PeerPort), "witness", "list") // the others follow
	a.status("protected")

	// A full disk: small, so that it is full soon.
	a.w3.Kill()
	data := filepath.Join(a.w3.Dir, "data")
	lab.MountSmallDisk(t, data)
	a.Start(a.t, a.w3)
	a.status("protected")
	lab.FillDisk(t, filepath.Join(data, "fill"))
	a.says("w3", health.ImpairedDiskFull)
	value := strings.Repeat("x", 1<<20)
	a.eventually("its log has no room left", func() error {
		// The archive of events shares the disk and runs out of room sooner, while the log still takes entries.
		refused := slices.ContainsFunc(strings.Split(a.w3.Output(), "\n"), func(line string) bool {
			return strings.Contains(line, "no space left") && !strings.Contains(line, "archive")
		})
		return cmp.Or(a.put("k", value), lab.ErrorUnless(refused, "it has"))
	})
	a.says("w3", health.ImpairedDiskFull)
	a.w2.Kill()
	if err := a.put("k", value); err == nil {
		t.Error("stored by one of three")
	}
	must.NoError(t, os.Remove(filepath.Join(data, "fill")))
	a.Start(a.t, a.w2)
	if a.w3.Exited() {
		a.Start(a.t, a.w3)
	}
	a.status("protected")
}

// A witness whose folder is put back while the only other one that has what it acknowledged is away, and one that is
// refused the log, as it comes with another disk.
func TestFolderPutBackOrWiped(t *testing.T) {
	t.Parallel()
	a := newAuditTrio(t, "")
	data := filepath.Join(a.w3.Dir, "data")
	a.w3.Kill()
	a.Client.Run(t, "cp", "-a", data, data+".old")
	a.Start(a.t, a.w3)
	a.status("protected")
	a.w2.Kill()
	a.eventually("w1 and w3 store", func() error { return a.put("k", "acknowledged") })
	a.w3.Kill()
	must.NoError(t, errors.Join(os.RemoveAll(data), os.Rename(data+".old", data)))
	a.Start(a.t, a.w3)
	a.status("down", health.ImpairedRolledBack)
	if a.put("k", "early") == nil {
		t.Error("stored with the vote of a witness that has forgotten")
	}
	a.Start(a.t, a.w2)
	a.status("protected")

	a.w3.Kill()
	must.NoError(t, os.RemoveAll(data))
	a.Start(a.t, a.w3)
	a.says("w3", health.ImpairedWiped)
	a.w2.Kill()
	if a.put("k", "late") == nil {
		t.Error("stored with the vote of a witness that is refused")
	}
}
