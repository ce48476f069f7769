package pacemaker

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// parseQuorum reads the output of corosync-quorumtool -s -i on the given node.
func parseQuorum(text string, node int) (QuorumStatus, error) {
	var status QuorumStatus
	sawQuorateLine := false
	inMemberList := false
	for line := range strings.Lines(text) {
		key, value, hasColon := strings.Cut(line, ":")
		value = strings.TrimSpace(value)
		first := strings.Fields(value + " -")[0]
		switch strings.TrimSpace(key) {
		case "Quorate":
			status.Quorate = value == "Yes"
			sawQuorateLine = true
		case "Expected votes":
			status.ExpectedVotes, _ = strconv.Atoi(first)
		case "Total votes":
			status.TotalVotes, _ = strconv.Atoi(first)
		case "Quorum":
			status.NeededVotes, _ = strconv.Atoi(first)
		}
		if strings.Contains(line, "Nodeid") {
			inMemberList = true
			continue
		}
		fields := strings.Fields(line)
		if !inMemberList || hasColon || len(fields) < 3 {
			continue
		}
		id, err := strconv.Atoi(fields[0])
		if err != nil || id == 0 { // Node ID 0 is the quorum device.
			continue
		}
		status.Members = append(status.Members, id)
		if id == node {
			status.QdeviceFlags = fields[2]
		}
	}
	if !sawQuorateLine {
		return status, fmt.Errorf("corosync-quorumtool did not report whether the node is quorate: %q", text)
	}
	return status, nil
}

// queryQdeviceStatus returns the status of the node's corosync-qdevice. The keys are the labels
// that corosync-qdevice-tool prints.
func (n *Node) queryQdeviceStatus(ctx context.Context) (map[string]string, error) {
	out, err := n.Host.TryRun(ctx, "corosync-qdevice-tool", "-s", "-v")
	if err != nil {
		return nil, err
	}
	status := map[string]string{}
	for line := range strings.Lines(out) {
		if key, value, found := strings.Cut(line, ":"); found {
			status[strings.TrimSpace(key)] = strings.TrimSpace(value)
		}
	}
	return status, nil
}

// WaitQdeviceConnected waits until the node's own corosync-qdevice reports that it is connected.
func (n *Node) WaitQdeviceConnected(t testing.TB) {
	t.Helper()
	lab.Wait(t, waitTimeout, "the quorum device connection of "+n.Name, func(ctx context.Context) error {
		status, err := n.queryQdeviceStatus(ctx)
		return lab.ErrorUnless(status["State"] == "Connected", []any{status, err})
	})
}

// WaitEcho returns just after the quorum device has answered a heartbeat of the node. If the device
// becomes unreachable at that moment, the node takes the longest possible time to notice.
func (n *Node) WaitEcho(t testing.TB) {
	t.Helper()
	const key = "Echo reply received"
	before := ""
	must.NoError(t, lab.Poll(t.Context(), waitTimeout, "an echo to "+n.Name, func(ctx context.Context) error {
		status, err := n.queryQdeviceStatus(ctx)
		if err != nil {
			return err
		}
		if status[key] == "" {
			return fmt.Errorf("none yet: %v", status)
		}
		if before == "" {
			before = status[key]
		}
		return lab.ErrorUnless(status[key] != before, "none since "+before)
	}))
}
