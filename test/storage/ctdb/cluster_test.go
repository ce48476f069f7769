//go:build integration

package ctdb

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

const (
	ttl         = 10 * time.Second // The example uses the default.
	waitTimeout = 2 * lab.DefaultTimeout
	stockEvents = "/usr/share/ctdb/events/legacy/"
	publicIPv6  = "fd00:8::103" // It replaces the third address of the example.
)

var (
	sites           = []string{"north", "south", "west"}
	publicAddresses = []string{"10.0.8.101", "10.0.8.102", publicIPv6}
)

type cluster struct {
	lab       *lab.Lab
	wan       *lab.WAN
	witnesses *lab.WitnessCluster
	nodes     []*node
	share     string
	writers   []*lab.Process
	observer  *observer
}

type node struct {
	*lab.Host
	number int // CTDB's node number.
	dir    string
	bmc    *lab.BMC
	agent  *lab.Process

	addresses sync.Map // Its keys are the public addresses that the node has.

	mu      sync.Mutex
	initPID int    // The host's PID 1, as numbered outside the host.
	logPath string // CTDB's log of the current boot.
	log     []byte // The content of logPath when it was last read.
}

// readExample returns a file of the example, with pairs of old and new texts replaced.
func readExample(t *testing.T, name string, pairs ...string) string {
	pairs = append(pairs, "/usr/sbin/witness-agent", lab.Build(t, "cmd/witness-agent"))
	return strings.NewReplacer(pairs...).Replace(lab.ReadExample(t, "samba-ctdb/"+name))
}

// prepareNodes creates hosts with the example's CTDB and Samba files, and starts to observe them.
func prepareNodes(t *testing.T, size int) *cluster {
	l := lab.Open(t)
	c := &cluster{lab: l, share: filepath.Join(l.DataDir(), "share")}
	must.NoError(t, errors.Join(os.Mkdir(c.share, 0o777), os.Chmod(c.share, 0o777)))
	for i := range size {
		name := fmt.Sprint("gw", i+1)
		n := &node{Host: l.AddRoutedHost(t, name, fmt.Sprintf("10.0.%d.21", i+1)), number: i}
		n.dir = filepath.Join(l.DataDir(), name)
		for file, text := range map[string]string{
			"ctdb/ctdb.conf": readExample(t, "ctdb.conf") + "[legacy]\nrealtime scheduling = false\n" +
				"[logging]\nlocation = file:/run/ctdb.log\nlog level = NOTICE\n",
			"ctdb/ctdb.tunables":    readExample(t, "ctdb.tunables"),
			"ctdb/nodes":            readExample(t, "nodes") + strings.Repeat("10.0.3.21\n", size-2),
			"ctdb/public_addresses": readExample(t, "public_addresses", "10.0.8.103/24", publicIPv6+"/64"),
			"ctdb/functions":        lab.ReadFile(t, "/etc/ctdb/functions"),
			"ctdb/notify.sh":        "#!/bin/sh\n",
			"samba/smb.conf": readExample(t, "smb.conf", "/srv/files", c.share) +
				"guest ok = yes\n[global]\nload printers = no\ndisable spoolss = yes\n",

			"ctdb/events/legacy/00.ctdb.script":    lab.ReadFile(t, stockEvents, "00.ctdb.script"),
			"ctdb/events/legacy/10.quorate.script": readExample(t, "10.quorate.script"),
			// The hosts have no systemd, which CTDB's own script for Samba would use.
			"ctdb/events/legacy/50.samba.script": "#!/bin/sh\n[ $1 != startup ] || smbd >/dev/null 2>&1\n",
		} {
			must.NoError(t, os.Chmod(lab.WriteFile(t, n.dir, file, text), 0o755))
		}
		c.nodes = append(c.nodes, n)
		c.bootNode(t, n)
	}
	c.observer = startObserver(t, l, c.nodes)
	return c
}

func (c *cluster) bootNode(t *testing.T, n *node) {
	n.KillAll(t)
	logPath := lab.WriteFile(t, c.lab.LogDir(), n.Name()+time.Now().Format("-ctdb-150405.000.log"), "")
	n.Boot(t, fmt.Sprintf(`cd %s
mkdir -p lib/ctdb/{persistent,state,volatile} lib/samba/private cache/samba log/samba
for d in lib cache log; do mount --bind $d /var/$d; done
for d in ctdb samba; do mount --bind $d /etc/$d; done
mount -t tmpfs run /run
mkdir /run/ctdb /run/samba
ln -s %s /run/ctdb.log
cat /proc/sys/kernel/random/uuid >/run/boot_id
mount --bind /run/boot_id /proc/sys/kernel/random/boot_id`, n.dir, logPath))
	n.mu.Lock()
	defer n.mu.Unlock()
	n.logPath = logPath
	n.log = nil
	n.initPID = n.findProcess(t, "status", `(?m)^NSpid:.*\t1$`)
}

// findProcess returns a process of the node whose file in /proc matches a pattern.
func (n *node) findProcess(t *testing.T, file, pattern string) int {
	return lab.WaitValue(t, waitTimeout, pattern+" on "+n.Name(), func(context.Context) (int, error) {
		for _, pid := range must.Get(n.PIDs())(t) {
			raw, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
			if regexp.MustCompile(pattern).Match(raw) {
				return pid, nil
			}
		}
		return 0, errors.New("no such process")
	})
}

// startCluster follows the guide, and starts one SMB client for each public address. The hosts have
// no watchdog, so the cluster relies on software self-fencing if a BMC is unreachable.
func startCluster(t *testing.T, size int) *cluster {
	c := prepareNodes(t, size)
	// Linux divides CPU time between sessions. CTDB's and Samba's daemons have their own, and would
	// starve witnesses that shared one with the test on an overloaded machine.
	c.witnesses = c.lab.InitWitnesses(t, lab.WitnessOptions{
		Prepare: func(w *lab.Node) { w.Wrapper = []string{"setsid", "--wait"} },
	})
	c.wan = c.lab.AddWAN(t, lab.Link{RoundTrip: 10 * time.Millisecond})
	for i, w := range c.witnesses.Nodes {
		c.wan.Place(t, sites[i], w.Host)
	}
	config := readExample(t, "quorate.yaml")
	if size == 3 {
		config = readExample(t, "quorate.yaml", "members: [", "members: [{name: gw3, host: gw3}, ", "hosts:\n",
			"hosts:\n- {name: gw3, site: west, addresses: [10.0.3.21], fence: [{level: 1, device: bmc-gw3}]}\n")
	}
	config = regexp.MustCompile(`.*driver: ipmi.*\n`).ReplaceAllString(config, "")
	for i, n := range c.nodes {
		host := c.lab.AddRoutedHost(t, "bmc-"+n.Name(), fmt.Sprintf("10.0.%d.121", i+1))
		n.bmc = host.ServeBMC(t, n.Host, "-control", "127.0.0.1:8000",
			"-user", lab.BMCUser, "-password", lab.BMCPassword)
		n.bmc.ControlPower(t)
		c.wan.Place(t, sites[i], n.Host, host)
		config = strings.Replace(config, "devices:\n", "devices:\n"+n.bmc.DeviceYAML(host.Name())+"\n", 1)
	}
	// The witnesses raise alerts only if there is a receiver. Nothing listens at its address.
	config = fmt.Sprintf("receivers: [{name: ops, driver: webhook, settings: {url: 'http://%s:8000/'}}]\n%s",
		c.witnesses.Client.IP(), config)
	c.witnesses.Apply(t, config+"  self_fencing: software\n  fence_window: 1s\n  power_on: manual\n")
	for _, n := range c.nodes {
		id := c.witnesses.IssueCert(t, "files-"+n.Name())
		c.witnesses.Ctl(t, "access", "grant", "files-"+n.Name(), "cluster:files",
			"--member", n.Name(), "--reason", "test")
		lab.WriteFile(t, n.dir, "agent.yaml", readExample(t, "agent.yaml", "/etc/quorate", id.Dir, "gw1", n.Name(),
			"watchdog: /dev/watchdog0", "reset: none", "ctdb: {}", "ctdb: {start: [ctdbd]}"))
		out := n.Run(t, lab.Build(t, "cmd/witness-agent"), "ctdb-check")
		must.NoError(t, lab.CheckContains(out, "Errors: 0. Warnings: 0."))
	}
	c.witnesses.Client.Run(t, "ip", "address", "add", "fd00:8::1/64", "dev", "eth0", "nodad")
	for _, address := range publicAddresses {
		c.writers = append(c.writers, c.witnesses.Client.MustStart(t, lab.Command{Name: address, Argv: []string{
			"sh", "-c", `while sleep 0.2; do /usr/bin/python3 "$0" "$1"; done`,
			must.Get(filepath.Abs("testdata/writer.py"))(t), address,
		}}))
	}
	return c
}

type clusterView struct {
	lab.ClusterStatus
	Members []struct {
		Name             string
		IneligibleReason string `json:"ineligible_reason"`
		Fenced, Ready    bool
	}
}

// waitUntilWhole ends all faults, and returns the leader once every node serves clients.
func (c *cluster) waitUntilWhole(t *testing.T) (leader *node) {
	for i, w := range c.witnesses.Nodes {
		c.wan.Heal(t, sites[i])
		c.lab.Heal(t, w.Host)
		if w.Exited() || w.Host.IsDown() {
			w.Host.PowerOn(t)
			c.witnesses.Start(t, w)
		}
	}
	for _, n := range c.nodes {
		c.lab.Heal(t, n.Host)
		n.runNft(t, "flush ruleset")
		for _, pid := range must.Get(n.PIDs())(t) {
			_ = syscall.Kill(pid, syscall.SIGCONT)
		}
	}
	checkWhole := func(ctx context.Context) error {
		var body struct{ Cluster clusterView }
		err := c.witnesses.Get(ctx, "/v1/clusters/files?consistent=true", &body)
		view := body.Cluster
		for _, m := range view.Members {
			n := c.nodes[m.Name[len("gw")]-'1']
			err = errors.Join(err, c.repairNode(ctx, t, n, m.Fenced), lab.ErrorUnless(m.Ready, m),
				lab.ErrorUnless(n.countAddresses() > 0, m.Name+" has no address"))
		}
		if leader = c.findLeader(); err != nil || leader == nil {
			return errors.Join(err, lab.ErrorUnless(leader != nil, "no leader"))
		}
		if leader.Name() != view.Primary || !view.SurvivesHostFailure() {
			return fmt.Errorf("%s leads, and the witnesses report %+v", leader.Name(), view)
		}
		// This confirms that the observer interprets CTDB's log correctly.
		out, err := leader.TryRun(ctx, "sh", "-c", "ctdb nodestatus all >&2 && ctdb leader")
		return errors.Join(err, lab.ErrorUnless(out == fmt.Sprintln(leader.number), out))
	}
	c.waitFor(t, "the cluster to be whole", checkWhole)
	c.waitForWrites(t)
	// On an overloaded machine, the lease can move while the clients reconnect.
	c.waitFor(t, "the cluster to be whole", checkWhole)
	return leader
}

// repairNode powers a node on and starts its agent. It returns nil if neither was necessary.
func (c *cluster) repairNode(ctx context.Context, t *testing.T, n *node, isFenced bool) error {
	switch {
	case isFenced:
		_, err := c.witnesses.TryCtl(ctx, "fence", "on", n.Name(), "--reason", "repaired")
		return errors.Join(err, errors.New(n.Name()+" was fenced"))
	case n.bmc.Power(t) != "On":
		return errors.New(n.Name() + " is being fenced")
	case n.agent != nil && !n.agent.Exited():
		return nil
	case len(must.Get(n.PIDs())(t)) == 0:
		n.PowerOn(t)
		c.bootNode(t, n)
	}
	n.agent = n.MustStart(t, lab.Command{Argv: []string{
		"setsid", "--wait", lab.Build(t, "cmd/witness-agent"), "run", "--config", filepath.Join(n.dir, "agent.yaml"),
	}})
	return errors.New("the agent of " + n.Name() + " has just been started")
}

// runNft changes the node's firewall, even if the node is off.
func (n *node) runNft(t *testing.T, script string) {
	lab.LocalHost(t).Run(t, "ip", "netns", "exec", n.Namespace(), "nft", script)
}

// waitFor is like [lab.Wait], but ends the test as soon as the observer has found a violation.
func (c *cluster) waitFor(t *testing.T, what string, check func(context.Context) error) {
	t.Helper()
	must.NoError(t, lab.PollEvery(t.Context(), waitTimeout, time.Second/2, what, func(ctx context.Context) error {
		if violations := c.observer.listViolations(); violations != "" {
			t.Fatal(violations)
		}
		return check(ctx)
	}))
}
