//go:build integration

package ctdb

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// addressEvent matches a line of `ip -oneline monitor address all-nsid`.
var addressEvent = regexp.MustCompile(`^\[nsid (\w+)\](Deleted )?\d+: \S+\s+inet6? ([^/]+)/`)

// watchAddresses follows the kernel's address events. One socket receives those of all nodes in the
// order in which they happened, so no overlap is too short to be noticed.
func (o *observer) watchAddresses(t *testing.T, l *lab.Lab, nodes []*node) {
	host := l.AddRoutedHost(t, "observer", "10.0.9.99")
	byID := map[string]*node{}
	for _, n := range nodes {
		id := fmt.Sprint(100 + n.number)
		byID[id] = n
		host.Run(t, "ip", "netns", "set", n.Namespace(), id)
	}
	// At its start, `ip monitor` (iproute2 6.1) opens every file in /run/netns, and prints an error for
	// a namespace that another test is creating or deleting. Any error fails this test, so the monitor
	// gets an empty directory. It needs only the IDs, which the kernel stores.
	const script = "mount -t tmpfs none /run/netns && exec ip -oneline monitor address all-nsid"
	monitor := host.MustStart(t, lab.Command{Argv: []string{"unshare", "--mount", "sh", "-c", script}})
	lab.WaitText(t, waitTimeout, func(ctx context.Context) (string, error) {
		_, err := nodes[0].TryRun(ctx, "ip", "address", "replace", "127.0.0.2/8", "dev", "lo")
		return monitor.Output(), err
	}, "127.0.0.2")
	log := must.Get(os.Open(monitor.LogPath))(t)
	must.Run(t, func(ctx context.Context) error {
		defer log.Close()
		var unread bytes.Buffer
		for ; ctx.Err() == nil; time.Sleep(sampleInterval) {
			if _, err := unread.ReadFrom(log); err != nil {
				return err
			}
			for line := range strings.Lines(string(unread.Next(bytes.LastIndexByte(unread.Bytes(), '\n') + 1))) {
				o.applyAddressEvent(byID, line)
			}
		}
		return nil
	})
}

func (o *observer) applyAddressEvent(byID map[string]*node, line string) {
	event := addressEvent.FindStringSubmatch(line)
	if event == nil {
		o.violations.LoadOrStore("address events may have been lost: "+line, time.Now())
		return
	}
	n, address := byID[event[1]], event[3]
	if n == nil || !slices.Contains(publicAddresses, address) {
		return
	}
	o.addressEvents.Add(1)
	if event[2] != "" {
		n.addresses.Delete(address)
		return
	}
	n.addresses.Store(address, true)
	for _, other := range byID {
		if other != n && other.hasAddress(address) {
			o.violations.LoadOrStore(other.Name()+" and "+n.Name()+" both have "+address, time.Now())
		}
	}
}

func (n *node) hasAddress(address string) bool {
	_, has := n.addresses.Load(address)
	return has
}

func (n *node) countAddresses() (count int) {
	for range n.addresses.Range {
		count++
	}
	return count
}
