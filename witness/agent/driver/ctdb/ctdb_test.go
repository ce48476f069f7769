package ctdb

import (
	"bytes"
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

func TestCheckSettings(t *testing.T) {
	for _, c := range []struct{ file, content, wantError, wantWarning string }{
		{"nodes", "", "", ""},
		{"ctdb.conf", "[cluster]\nrecovery lock = !/bin/sh ctdb-lock", "", ""},
		{"ctdb.conf", "[cluster]\n# cluster lock = !/bin/sh ctdb-lock", "without the witnesses", ""},
		{"ctdb.conf", "[legacy]\ncluster lock = !/bin/sh ctdb-lock", "without the witnesses", ""},
		{"ctdb.conf", "[cluster]\ncluster lock = !/missing ctdb-lock", "Correct the path /missing", ""},
		{"events/legacy/10.interface.script", "", "same public address", ""},
		{"events/legacy/91.lvs.script", "", "", "disable legacy 91.lvs"},
		{"ctdb.tunables", "KeepaliveInterval=1", "file locks", "TakeoverTimeout=30"},
		{"ctdb.tunables", "KeepaliveLimit=many", "not a whole number", "RecoveryBanPeriod=30"},
	} {
		dir := t.TempDir()
		must.NoError(t, os.CopyFS(dir, os.DirFS("../../../../examples/samba-ctdb")))
		must.NoError(t, os.MkdirAll(filepath.Join(dir, "events/legacy"), 0o755))
		write := func(name, text string) {
			must.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o755))
		}
		write("events/legacy/10.quorate.script", "")
		write("ctdb.conf", "[cluster]\n\tcluster lock = !/bin/sh ctdb-lock\n")
		write(c.file, c.content)
		f := CheckSettings(dir)
		expectText(t, strings.Join(f.Errors, "\n"), c.wantError)
		expectText(t, strings.Join(f.Warnings, "\n"), c.wantWarning)
	}
}

func expectText(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) || want == "" && got != "" {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestEligibility(t *testing.T) {
	const now = time.Hour
	for _, c := range []struct {
		want   string
		change func(*nodeState)
	}{
		{"", func(n *nodeState) { n.disconnected = []string{"192.0.2.1"} }},
		{"running ctdbd", func(n *nodeState) { n.clusterLock = "/shared/lock" }},
		{"banned", func(n *nodeState) { n.flags = flagBanned }},
		{"unhealthy", func(n *nodeState) { n.flags, n.repliedAt = flagUnhealthy, now }},
		{"", func(n *nodeState) { n.flags = flagUnhealthy }}, // All nodes are unhealthy until one leads.
		{"", func(n *nodeState) { n.isPrimary, n.promotedAt = true, now-2*leaderTimeout }},
		{"does not act", func(n *nodeState) { n.isPrimary, n.ledAt = true, now-2*leaderTimeout }},
	} {
		n := nodeState{daemonState: daemonState{canLead: true, clusterLock: "!/bin/agent ctdb-lock"}}
		c.change(&n)
		expectText(t, n.buildStatus(now).IneligibleReason, c.want)
	}
}

func TestAddressThatNoNodeHasIsAnOutage(t *testing.T) {
	const now = time.Hour
	ips := []netip.Addr{netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")}
	n := nodeState{isPrimary: true, activity: activity{publicAddresses: ips, servedAt: map[netip.Addr]time.Duration{}}}
	var request permitRequest
	request.Wanted, request.Present = ips, ips[:1]
	n.recordRequest(request, now)
	expectText(t, n.buildStatus(now).WritesBlocked, "addresses: 192.0.2.2.")
	request.Present = ips
	n.recordRequest(request, now)
	expectText(t, n.buildStatus(now).WritesBlocked, "")
	expectText(t, n.buildStatus(now+2*maxSilence).WritesBlocked, "addresses: 192.0.2.1, 192.0.2.2.")
}

func TestBrokenLinkBetweenActiveNodesIsAnOutage(t *testing.T) {
	n := nodeState{isPrimary: true, activity: activity{brokenAt: map[link]time.Duration{}}}
	n.active = map[uint32]string{0: "a", 1: "b"}
	n.recordRequest(permitRequest{ReplyTo: 1, LostPeers: []string{"c"}}, 0)
	expectText(t, n.buildStatus(0).WritesBlocked, "")
	n.active[2] = "c"
	expectText(t, n.buildStatus(0).WritesBlocked, "b and c cannot reach each other")
	n.recordRequest(permitRequest{ReplyTo: 1}, 0)
	expectText(t, n.buildStatus(0).WritesBlocked, "")
}

func startProcess(t *testing.T) process {
	cmd := exec.CommandContext(t.Context(), "sh", "-c", "read line")
	must.Get(cmd.StdinPipe())(t)
	must.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	return must.Get(inspectProcess(cmd.Process.Pid))(t).process
}

func TestLeaderThatDoesNotReactIsKilled(t *testing.T) {
	g := &gateway{dir: RunDir(t.TempDir())}
	bystander := startProcess(t)
	reusedPID := process{PID: bystander.PID, Started: "1"}
	leader := leaderRecord{Daemon: startProcess(t), Recovery: startProcess(t), Helper: reusedPID}
	must.NoError(t, g.dir.writeFile(fileLeader, leader))
	ctx, cancel := context.WithTimeout(t.Context(), pollInterval)
	defer cancel()
	if g.Demote(ctx) == nil {
		t.Error("the demotion succeeded although the recovery daemon has not reacted")
	}
	must.NoError(t, g.Stop(t.Context()))
	if !leader.Daemon.hasExited() || !leader.Recovery.hasExited() || bystander.hasExited() {
		t.Error("Stop did not kill exactly the processes of the leader")
	}
}

func TestOnlyOneHelperGetsTheLock(t *testing.T) {
	dir := RunDir(t.TempDir())
	var out bytes.Buffer
	must.NoError(t, dir.HoldLock(t.Context(), &out))
	expectText(t, out.String(), lockContended)

	first, second := lockHelper{dir: dir}, lockHelper{dir: dir}
	must.NoError(t, first.replacePreviousHelper())
	if err := second.replacePreviousHelper(); !errors.Is(err, errContended) {
		t.Errorf("the second helper got %v", err)
	}
	must.NoError(t, errors.Join(first.file.Close(), second.file.Close()))
}

func TestTimeoutInsideAPacketLosesNothing(t *testing.T) {
	near, far := net.Pipe()
	defer near.Close()
	go func() { _ = (&client{Conn: far}).sendMessage(1, message{topicLeader, []byte("data")}) }()
	packet := make([]byte, 100)
	packet = packet[:must.Get(near.Read(packet))(t)]
	c := &client{Conn: near, unread: bytes.Clone(packet[:headerSize+1])}
	if _, err := c.receiveMessage(time.Now()); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("got %v, want a timeout", err)
	}
	must.NoError(t, far.SetWriteDeadline(time.Time{}))
	go func() { _, _ = far.Write(packet[headerSize+1:]) }()
	m := must.Get(c.receiveMessage(time.Now().Add(time.Minute)))(t)
	if m.topic != topicLeader || string(m.data) != "data" {
		t.Errorf("got %+v", m)
	}
}
