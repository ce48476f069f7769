//go:build integration

package ctdb

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

const sampleInterval = 100 * time.Millisecond

// observer looks for two leaders and for duplicate addresses. It uses only CTDB's log and the kernel.
type observer struct {
	samples, addressEvents atomic.Int64
	violations             sync.Map
}

func startObserver(t *testing.T, l *lab.Lab, nodes []*node) *observer {
	o := &observer{}
	o.watchAddresses(t, l, nodes)
	must.Run(t, func(ctx context.Context) error {
		for ; ctx.Err() == nil; time.Sleep(sampleInterval) {
			o.checkLeaders(nodes)
			o.samples.Add(1)
		}
		return nil
	})
	return o
}

// checkLeaders checks the first leader again after the second, so that a handover between two checks
// does not count as a violation.
func (o *observer) checkLeaders(nodes []*node) {
	var first *node
	for _, n := range nodes {
		if !n.isLeader() {
			continue
		}
		if first != nil && first.isLeader() {
			o.violations.LoadOrStore(first.Name()+" and "+n.Name()+" are both the leader", time.Now())
		}
		first = n
	}
}

func (o *observer) listViolations() (text string) {
	for what, at := range o.violations.Range {
		text += fmt.Sprintln(what, "at", at)
	}
	return text
}

// readProc returns a file of the node's /proc, or "" if the node is off.
func (n *node) readProc(name string) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	raw, _ := os.ReadFile(fmt.Sprintf("/proc/%d/root/proc/%s", n.initPID, name))
	return string(raw)
}

func (n *node) readLog() []byte {
	n.mu.Lock()
	defer n.mu.Unlock()
	if info, err := os.Stat(n.logPath); err == nil && info.Size() != int64(len(n.log)) {
		n.log, _ = os.ReadFile(n.logPath)
	}
	return n.log
}

const tookLock = "]: Cluster lock taken successfully"

// isLeader reports whether a recovery daemon has taken the lock, is still alive, and has neither
// released the lock nor asked for it again. A frozen leader therefore counts, and so does a leader
// that has not reacted to the exit of its helper.
func (n *node) isLeader() bool {
	log := n.readLog()
	at := bytes.LastIndex(log, []byte(tookLock))
	if at < 0 {
		return false
	}
	pid := string(log[bytes.LastIndexByte(log[:at], '[')+1 : at])
	for _, end := range []string{"Attempting to take cluster lock", "Releasing cluster lock"} {
		if bytes.Contains(log[at:], []byte("["+pid+"]: "+end)) {
			return false
		}
	}
	stat := n.readProc(pid + "/stat")
	return strings.Contains(stat, "(ctdb_recoverd)") && !strings.Contains(stat, ") Z")
}

func (c *cluster) findLeader() *node {
	for _, n := range c.nodes {
		if n.isLeader() {
			return n
		}
	}
	return nil
}

var acknowledgedLine = regexp.MustCompile(`acknowledged (\d+-\S+)\n`)

func listAcknowledged(output string) []string {
	return lab.Map(acknowledgedLine.FindAllStringSubmatch(output, -1), func(m []string) string { return m[1] })
}

// waitForWrites waits until every public address has acknowledged a write that began after the call.
func (c *cluster) waitForWrites(t *testing.T) {
	t.Helper()
	since := fmt.Sprint(time.Now().UnixNano())
	for i, writer := range c.writers {
		c.waitFor(t, "a write through "+publicAddresses[i], func(context.Context) error {
			// Parsing the whole output of a long run would take much CPU time.
			output := writer.Output()
			names := listAcknowledged(output[max(0, len(output)-4096):])
			return lab.ErrorUnless(len(names) > 0 && names[len(names)-1] > since, "none")
		})
	}
}

// checkWrites returns the number of acknowledged files, and an error if one is missing or damaged.
func (c *cluster) checkWrites() (count int, err error) {
	for _, writer := range c.writers {
		for _, name := range listAcknowledged(writer.Output()) {
			count++
			if content, _ := os.ReadFile(filepath.Join(c.share, name)); string(content) != name {
				err = errors.Join(err, fmt.Errorf("the acknowledged file %s contains %q", name, content))
			}
		}
	}
	return count, err
}

// TestUnsafeSettings is the negative control of the observer. It runs CTDB with its own event script
// and with a lock file that the nodes do not share, both of which the preflight check must name.
func TestUnsafeSettings(t *testing.T) {
	t.Parallel()
	c := prepareNodes(t, 2)
	c.lab.Cut(t, c.nodes[0].Host, c.nodes[1].Host)
	for _, n := range c.nodes {
		n.Run(t, "sh", "-ec", `cd /etc/ctdb; sed -i 's,!.*,/run/ctdb/lock,' ctdb.conf; rm events/legacy/[15]0.*
ctdb event script enable legacy 10.interface`)
		out, err := n.TryRun(t.Context(), lab.Build(t, "cmd/witness-agent"), "ctdb-check")
		must.NoError(t, lab.ErrorUnless(lab.ExitCode(err) == 2, err))
		must.NoError(t, lab.CheckContains(out, "Set `cluster lock", "disable legacy 10.interface", "Errors: 3."))
		n.MustStart(t, lab.Command{Argv: []string{"ctdbd"}})
	}
	lab.WaitText(t, waitTimeout, func(context.Context) (string, error) { return c.observer.listViolations(), nil },
		"are both the leader", "both have "+publicAddresses[0], "both have "+publicIPv6)
}
