//go:build integration && linux

package security

import (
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

// waitForImpairment waits until the status on w1 reports the named witness as unhealthy, with the
// given cause.
func (a *auditFixture) waitForImpairment(name, cause string) {
	a.t.Helper()
	const impact = "unprotected: 2 of 3 witnesses are healthy, so one more failure would cause a loss of quorum"
	a.waitForStatus(impact+".\n  - Witness "+name, cause)
}

// putKey stores a value through the etcd API of w1.
func (a *auditFixture) putKey(key, value string) error {
	_, err := a.Client.Exec(a.t.Context(), lab.Command{
		Env: []string{"ETCDCTL_API=3"}, Stdin: value,
		Argv: []string{
			"etcdctl", "--endpoints", "http://" + a.w1.Addr(lab.EtcdPort), "--command-timeout", "5s", "put", key,
		},
	})
	return err
}

// TestWitnessThatCannotStoreIsUnhealthy checks that a witness which responds but cannot store
// entries is reported as unhealthy. As the status then warns, one more failure must stop all
// writes.
func TestWitnessThatCannotStoreIsUnhealthy(t *testing.T) {
	t.Parallel()
	a := newAuditFixture(t, "")
	// Make w1 the leader, because the test sends its requests to w1.
	for _, name := range []string{"w2", "w3"} {
		if strings.Contains(a.Ctl(a.t, "witness", "list"), name+"      | yes") {
			a.Ctl(a.t, "witness", "move-leader", "w1")
		}
	}

	// The host of w3 moves to a new address, which is also in its own configuration. The witnesses
	// recover from that automatically.
	a.w3.Kill()
	a.w3.Host = a.Lab.AddHost(t, "moved", 33)
	a.Start(a.t, a.w3)
	// The other witnesses learn the new address.
	a.WaitCtlOutput(t, lab.DefaultTimeout, a.w3.Addr(lab.PeerPort), "witness", "list")
	a.waitForStatus("protected")

	// The disk of w3 fills up. A small disk makes that quick.
	a.w3.Kill()
	data := filepath.Join(a.w3.Dir, "data")
	lab.MountSmallDisk(t, data)
	a.Start(a.t, a.w3)
	a.waitForStatus("protected")
	lab.FillDisk(t, filepath.Join(data, "fill"))
	a.waitForImpairment("w3", health.ImpairedDiskFull)
	value := strings.Repeat("x", 1<<20)
	a.eventually("its log has no space left", func() error {
		// The event archive shares the disk, and runs out of space while the Raft log still accepts
		// entries. Its errors therefore do not count.
		refused := slices.ContainsFunc(strings.Split(a.w3.Output(), "\n"), func(line string) bool {
			return strings.Contains(line, "no space left") && !strings.Contains(line, "archive")
		})
		if err := a.putKey("k", value); err != nil {
			return err
		}
		return lab.ErrorUnless(refused, "it has")
	})
	a.waitForImpairment("w3", health.ImpairedDiskFull)
	a.w2.Kill()
	if err := a.putKey("k", value); err == nil {
		t.Error("stored by one of three")
	}
	must.NoError(t, os.Remove(filepath.Join(data, "fill")))
	a.Start(a.t, a.w2)
	if a.w3.Exited() {
		a.Start(a.t, a.w3)
	}
	a.waitForStatus("protected")
}

// TestDataDirRolledBackOrWiped checks that a witness which has lost acknowledged entries does not
// count toward a quorum. First, the data directory of w3 is rolled back while w2, which missed a
// write, is down. Then w3 returns with an empty data directory, and is refused.
func TestDataDirRolledBackOrWiped(t *testing.T) {
	t.Parallel()
	a := newAuditFixture(t, "")
	data := filepath.Join(a.w3.Dir, "data")
	a.w3.Kill()
	a.Client.Run(t, "cp", "-a", data, data+".old")
	a.Start(a.t, a.w3)
	a.waitForStatus("protected")
	a.w2.Kill()
	a.eventually("w1 and w3 store", func() error { return a.putKey("k", "acknowledged") })
	a.w3.Kill()
	must.NoError(t, errors.Join(os.RemoveAll(data), os.Rename(data+".old", data)))
	a.Start(a.t, a.w3)
	a.waitForStatus("down", health.ImpairedRolledBack)
	if a.putKey("k", "early") == nil {
		t.Error("stored with the vote of a witness that has forgotten")
	}
	a.Start(a.t, a.w2)
	a.waitForStatus("protected")

	a.w3.Kill()
	must.NoError(t, os.RemoveAll(data))
	a.Start(a.t, a.w3)
	a.waitForImpairment("w3", health.ImpairedWiped)
	a.w2.Kill()
	if a.putKey("k", "late") == nil {
		t.Error("stored with the vote of a witness that is refused")
	}
}
