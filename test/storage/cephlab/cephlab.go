// Package cephlab runs a real Ceph cluster with cephx authentication on the hosts of a test lab.
//
// Start at [Start]. The daemons are the stock programs, configured to use little CPU time. All hosts
// share one file system, so a client on any host only needs [Cluster.Env].
package cephlab

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// Timeout limits each wait for the cluster. It is long enough for an overloaded machine.
const Timeout = 5 * time.Minute

// Node lists the daemons of one host. They are named mon.HOST, mgr.HOST, mds.HOST and osd.N, where
// N counts from 0 in the order of the nodes.
type Node struct {
	Host    *lab.Host
	Monitor bool
	OSDs    int
	// Manager is needed for placement group states and for most health checks.
	Manager bool
	// MDS is needed for [Cluster.CreateFS].
	MDS bool
	// Location is added to the CRUSH location of the OSDs, for example "datacenter=a".
	Location string
}

// Options describes a cluster.
type Options struct {
	Nodes []Node
	// Admin is the host on which administrative commands run. The default is the first node.
	Admin *lab.Host
	// BlueStore keeps the data in files. By default it is in memory, and a killed OSD loses it.
	BlueStore bool
	// IPv6 gives every existing host of the lab its [IPv6] address, and makes Ceph use only those.
	IPv6 bool
	// Config has additional lines for the global section of ceph.conf, which override the defaults.
	Config string
}

// Cluster is a running Ceph cluster. It ends with its lab.
type Cluster struct {
	FSID string
	// Monitors has the address of each monitor as IP:3300.
	Monitors []string
	// Conf is the path of ceph.conf, which refers to the key of client.admin.
	Conf string
	// Admin is the host on which administrative commands run. A test may change it.
	Admin *lab.Host

	dir     string
	isIPv6  bool
	daemons map[string]*daemon
}

type daemon struct {
	host    *lab.Host
	argv    []string
	process *lab.Process
}

// Env returns the environment with which Ceph's programs connect to the cluster as client.admin.
func (c *Cluster) Env() []string { return []string{"CEPH_CONF=" + c.Conf} }

// Exec runs a program such as rbd on the admin host, and returns its standard output.
func (c *Cluster) Exec(ctx context.Context, argv ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	return c.Admin.Exec(ctx, lab.Command{Argv: argv, Env: c.Env()})
}

// TryCeph runs the ceph program as client.admin, and returns its standard output.
func (c *Cluster) TryCeph(ctx context.Context, args ...string) (string, error) {
	return c.Exec(ctx, append([]string{"ceph"}, args...)...)
}

// Ceph is like [Cluster.TryCeph], but fails the test on an error.
func (c *Cluster) Ceph(t testing.TB, args ...string) string {
	t.Helper()
	return must.Get(c.TryCeph(t.Context(), args...))(t)
}

// AddClient creates the user client.NAME and returns its key. The capabilities are pairs such as
// "mon", "profile rbd". Programs that run with [Cluster.Env] find the key if given --id NAME.
func (c *Cluster) AddClient(t testing.TB, name string, caps ...string) string {
	t.Helper()
	keyring := c.Ceph(t, append([]string{"auth", "get-or-create", "client." + name}, caps...)...)
	must.WriteFile(t, c.Keyring(name), keyring)
	_, rest, _ := strings.Cut(keyring, "key = ")
	return strings.Fields(rest)[0]
}

// Keyring returns the path of the keyring of a user that [Cluster.AddClient] has created.
func (c *Cluster) Keyring(name string) string { return filepath.Join(c.dir, "client."+name+".keyring") }

// CreatePool creates an RBD pool with eight placement groups and up to three replicas.
func (c *Cluster) CreatePool(t testing.TB, name string) {
	t.Helper()
	c.Ceph(t, "osd", "pool", "create", name, "8")
	must.Get(c.Exec(t.Context(), "rbd", "pool", "init", name))(t)
}

// CreateImage creates the RBD image POOL/NAME of 64 MiB. The image has no exclusive lock, so only
// fencing keeps two clients from writing to it.
func (c *Cluster) CreateImage(t testing.TB, spec string) {
	t.Helper()
	argv := []string{"rbd", "create", spec, "--size=64M", "--object-size=1M", "--image-feature=layering"}
	must.Get(c.Exec(t.Context(), argv...))(t)
}

// CreateFS creates a CephFS file system, and waits until an MDS serves it.
func (c *Cluster) CreateFS(t testing.TB, name string) {
	t.Helper()
	c.Ceph(t, "osd", "pool", "create", name+"_metadata", "2")
	c.Ceph(t, "osd", "pool", "create", name+"_data", "4")
	c.Ceph(t, "fs", "new", name, name+"_metadata", name+"_data")
	c.WaitText(t, "up:active", "mds", "stat")
}

// WaitText repeats a ceph command until its output contains want.
func (c *Cluster) WaitText(t testing.TB, want string, args ...string) {
	t.Helper()
	must.NoError(t, lab.PollEvery(t.Context(), Timeout, 2*time.Second, want, func(ctx context.Context) error {
		out, err := c.TryCeph(ctx, args...)
		if err != nil {
			return err
		}
		return lab.CheckContains(out, want)
	}))
}

// WaitOSDsUp waits until exactly n OSDs are marked up.
func (c *Cluster) WaitOSDsUp(t testing.TB, n int) {
	t.Helper()
	c.WaitText(t, fmt.Sprintf(": %d up", n), "osd", "stat")
}

// Process returns the latest process of a daemon, such as "osd.0".
func (c *Cluster) Process(name string) *lab.Process { return c.daemons[name].process }

// StartDaemons starts every daemon of a host that is not running, for example after a power loss.
func (c *Cluster) StartDaemons(t testing.TB, h *lab.Host) {
	t.Helper()
	for name, d := range c.daemons {
		if d.host == h && (d.process == nil || d.process.Exited()) {
			d.process = h.MustStart(t, lab.Command{Name: name, Argv: d.argv, Env: c.Env()})
		}
	}
}
