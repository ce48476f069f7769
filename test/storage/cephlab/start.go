package cephlab

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// baseConfig leaves failure detection and the distribution of maps at Ceph's defaults.
const baseConfig = `[global]
keyring = DIR/$name.keyring,DIR/keyring
run dir = DIR
crash dir = DIR
admin socket = DIR/$name.$pid.asok
mon data = DIR/$name
osd data = DIR/$name
mgr data = DIR/$name
mds data = DIR/$name
log to file = false
mon cluster log to file = false
debug rocksdb = 0/0
ms async op threads = 1
auth allow insecure global id reclaim = false
mon data avail crit = 0
mon data avail warn = 0
mon clock drift allowed = 10
mon warn on pool no redundancy = false
mgr initial modules = iostat
memstore device bytes = 1073741824
bluestore block size = 2147483648
osd op queue = wpq
osd op num shards = 1
osd op num threads per shard = 2
osd max markdown count = 1000
osd pool default pg autoscale mode = off
osd crush chooseleaf type = 0
osd class update on start = false
`

// Start creates a cluster without pools, and waits until all its OSDs are up.
func Start(t testing.TB, l *lab.Lab, o Options) *Cluster {
	t.Helper()
	c := &Cluster{
		FSID: newUUID(), Admin: cmp.Or(o.Admin, o.Nodes[0].Host),
		dir: must.Get(os.MkdirTemp(l.DataDir(), "ceph"))(t), daemons: map[string]*daemon{},
	}
	if o.IPv6 {
		c.isIPv6 = true
		o.Config += "\nms bind ipv4 = false\nms bind ipv6 = true"
		for _, h := range l.Hosts() {
			h.Run(t, "ip", "address", "add", IPv6(h)+"/64", "dev", "eth0", "nodad")
		}
	}
	// The default of this setting is a relative path in Debian 13's Ceph 18.
	for _, dir := range must.Get(filepath.Glob("/usr/lib/*/rados-classes"))(t) {
		o.Config += "\nosd class dir = " + dir
	}
	c.writeConfig(t, o)
	keyring := lab.WriteFile(t, c.dir, "keyring", buildKeyring(o.Nodes))
	for _, n := range o.Nodes {
		if n.Monitor {
			mkfs := []string{"--monmap", filepath.Join(c.dir, "monmap"), "--keyring", keyring}
			c.addDaemon(t, n.Host, "mon", n.Host.Name(), mkfs)
		}
	}
	osds := 0
	for _, n := range o.Nodes {
		for range n.OSDs {
			id, uuid := strconv.Itoa(osds), newUUID()
			c.Ceph(t, "osd", "new", uuid, id)
			c.addDaemon(t, n.Host, "osd", id, []string{"--osd-uuid", uuid, "--no-mon-config"},
				"--crush-location", "root=default host="+n.Host.Name()+" "+n.Location)
			osds++
		}
		if n.Manager {
			c.addDaemon(t, n.Host, "mgr", n.Host.Name(), nil)
		}
		if n.MDS {
			c.addDaemon(t, n.Host, "mds", n.Host.Name(), nil)
		}
	}
	c.WaitOSDsUp(t, osds)
	return c
}

// IPv6 returns the address that a host has if Options.IPv6 is set.
func IPv6(h *lab.Host) string { return "fd00::" + strings.ReplaceAll(h.IP(), ".", ":") }

// formatIP returns the address of a host's daemons, in a form to which a port can be appended.
func (c *Cluster) formatIP(h *lab.Host) string {
	if c.isIPv6 {
		return "[" + IPv6(h) + "]"
	}
	return h.IP()
}

// writeConfig writes ceph.conf and the initial monitor map.
func (c *Cluster) writeConfig(t testing.TB, o Options) {
	t.Helper()
	monmaptool := []string{"monmaptool", "--create", "--fsid", c.FSID, filepath.Join(c.dir, "monmap")}
	var vectors []string
	osds := 0
	for _, n := range o.Nodes {
		osds += n.OSDs
		if n.Monitor {
			vector := fmt.Sprintf("[v2:%[1]s:3300,v1:%[1]s:6789]", c.formatIP(n.Host))
			vectors = append(vectors, vector)
			c.Monitors = append(c.Monitors, c.formatIP(n.Host)+":3300")
			monmaptool = append(monmaptool, "--addv", n.Host.Name(), vector)
		}
	}
	store := "memstore"
	if o.BlueStore {
		store = "bluestore"
	}
	c.Conf = lab.WriteFile(t, c.dir, "ceph.conf", strings.ReplaceAll(baseConfig, "DIR", c.dir)+fmt.Sprintf(
		"fsid = %s\nmon host = %s\nosd objectstore = %s\nosd pool default size = %d\n%s\n",
		c.FSID, strings.Join(vectors, ","), store, min(max(osds, 1), 3), o.Config,
	))
	must.Get(c.Exec(t.Context(), monmaptool...))(t)
}

// addDaemon starts a new daemon. Unless mkfs is nil, it first creates the daemon's store with these
// arguments.
func (c *Cluster) addDaemon(t testing.TB, h *lab.Host, kind, id string, mkfs []string, args ...string) {
	t.Helper()
	name := kind + "." + id
	must.NoError(t, os.Mkdir(filepath.Join(c.dir, name), 0o755))
	if mkfs != nil {
		argv := append([]string{"ceph-" + kind, "-i", id, "--mkfs"}, mkfs...)
		must.Get(h.Exec(t.Context(), lab.Command{Argv: argv, Env: c.Env()}))(t)
	}
	argv := append([]string{"ceph-" + kind, "-d", "-i", id, "--public-addr", c.formatIP(h)}, args...)
	c.daemons[name] = &daemon{host: h, argv: argv}
	c.StartDaemons(t, h)
}

// buildKeyring returns the keys of all daemons and of client.admin. The monitors import them at
// their first start, which saves one command for each daemon.
func buildKeyring(nodes []Node) string {
	var b strings.Builder
	add := func(name, monitorCaps string) {
		// The header of a cephx key has its type (AES), its creation time and its length.
		key := append([]byte{1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 16, 0}, rand.Text()[:16]...)
		fmt.Fprintf(&b, "[%s]\nkey = %s\ncaps mon = %q\n", name, base64.StdEncoding.EncodeToString(key), monitorCaps)
		b.WriteString("caps osd = \"allow *\"\ncaps mds = \"allow *\"\ncaps mgr = \"allow *\"\n")
	}
	add("mon.", "allow *")
	add("client.admin", "allow *")
	osds := 0
	for _, n := range nodes {
		add("mgr."+n.Host.Name(), "allow profile mgr")
		add("mds."+n.Host.Name(), "allow profile mds")
		for range n.OSDs {
			add(fmt.Sprint("osd.", osds), "allow profile osd")
			osds++
		}
	}
	return b.String()
}

func newUUID() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // crypto/rand.Read never fails.
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}
