//go:build integration

package cephfence

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/storage/cephlab"
)

// useSSH starts sshd on the hosts and makes the device use them. It returns the public host key, and
// a key that no host has.
func (f *fixture) useSSH(t *testing.T, hosts ...*lab.Host) (hostKey, otherKey string) {
	host, client := filepath.Join(f.lab.DataDir(), "host"), filepath.Join(f.lab.DataDir(), "client")
	for _, path := range []string{host, client} {
		f.witness.Run(t, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", path)
	}
	hostKey = lab.ReadFile(t, host+".pub")
	must.NoError(t, os.MkdirAll("/run/sshd", 0o755))
	for _, h := range hosts {
		h.MustStart(t, lab.Command{Argv: []string{
			"/usr/sbin/sshd", "-D", "-e", "-f", "/dev/null", "-h", host,
			"-o", "AuthorizedKeysFile=" + client + ".pub", "-o", "StrictModes=no", "-o", "PidFile=none",
		}})
		f.witness.WaitPort(t, cephlab.Timeout, h.IP()+":22")
		f.config.SSHHosts += h.IP() + ","
		f.config.HostKeys += h.IP() + " " + hostKey
	}
	f.config.SSHUser = "root"
	f.config.ClientKey = lab.ReadFile(t, client)
	return hostKey, lab.ReadFile(t, client+".pub")
}

// TestSiteLossOverSSH silently cuts off the site of the host, with the leading monitor, the active
// manager, an OSD and the first admin host. Ceph detects the failure with its default timeouts.
func TestSiteLossOverSSH(t *testing.T) {
	var wan *lab.WAN
	f := newFixture(t, func(f *fixture, o *cephlab.Options) {
		o.Nodes = o.Nodes[:3]
		for i := range o.Nodes {
			o.Nodes[i].Monitor = true
			o.Nodes[i].Manager = i < 2
		}
		wan = f.lab.AddWAN(t, lab.Link{RoundTrip: 20 * time.Millisecond})
		wan.Place(t, "a", f.osds[0], f.db)
		wan.Place(t, "b", f.osds[1])
		wan.Place(t, "c", f.osds[2], f.witness)
	})
	hostKey, otherKey := f.useSSH(t, f.osds[0], f.osds[1])
	f.WaitText(t, `"active_name": "store0"`, "mgr", "stat")
	w := f.startWriter(t, "rbd")
	expectCheck(t, f.config, noFindings)

	wrong := f.config
	wrong.HostKeys = strings.Replace(f.config.HostKeys, hostKey, otherKey, 1)
	expectCheck(t, wrong, "errors: []", "is not in `host_keys`")
	wrong.HostKeys = strings.ReplaceAll(f.config.HostKeys, hostKey, otherKey)
	expectRefusal(t, wrong, "is not in `host_keys`")

	wan.Cut(t, "a")
	w.fenceAndVerify(t, func() {
		wan.Heal(t, "a")
		f.WaitOSDsUp(t, 3)
	})
}
