// Package takeover asks Pacemaker's own scheduler whether the local node alone could run all
// resources that run now. It changes nothing and does not contact the witnesses. The result reaches
// them as a heuristic of corosync-qdevice. Start reading at [Simulate].
package takeover

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/escape"
)

// PromotedSuffix follows the name of a resource whose promoted role would be lost.
const PromotedSuffix = " (promoted)"

// Simulate returns the name of this node, and the resources that would stop running if all other
// nodes failed. A resource that would lose its promoted role is listed with [PromotedSuffix].
// Simulate must run as root on a running node with Pacemaker 2.1 or later.
func Simulate(ctx context.Context) (self string, stranded []string, err error) {
	dir, err := os.MkdirTemp("", "can-take-over")
	if err != nil {
		return "", nil, err
	}
	defer os.RemoveAll(dir)
	// The simulation works on this copy of the cluster information base, never on the live cluster.
	cib, err := runTool(ctx, nil, "cibadmin", "--query")
	var nodes []string
	if err == nil {
		nodes, err = parseNodeNames(cib)
	}
	// The host name usually identifies the node. crm_node is the last resort, because it queries
	// Pacemaker's controller, which stalls for seconds while corosync waits for this simulation.
	self, isNode := matchHostname(nodes)
	if err != nil {
		return self, nil, err
	}
	if !isNode {
		out, err := runTool(ctx, nil, "crm_node", "--name")
		self = strings.TrimSpace(string(out))
		if err != nil {
			return self, nil, err
		}
	}
	lost := slices.DeleteFunc(nodes, func(name string) bool { return name == self })

	// Pacemaker 3.0 omits the outcome from its XML output once a node fails
	// (findings/crm-simulate-xml-loses-result.sh), so the outcome is saved and read again.
	outcome := filepath.Join(dir, "cib.xml")
	// --quorum=true simulates what this node would do if it got the quorum vote.
	simulate := []string{
		"crm_simulate", "--xml-pipe", "--simulate", "--quorum=true", "--output-as=xml", "--save-output=" + outcome,
	}
	for _, name := range lost {
		simulate = append(simulate, "--node-fail="+name)
	}
	// The first cluster_status in an output of crm_simulate describes its input.
	before, err := runTool(ctx, cib, simulate...)
	if err != nil {
		return self, nil, err
	}
	after, err := runTool(ctx, nil, "crm_simulate", "--xml-file="+outcome, "--output-as=xml")
	if err != nil {
		return self, nil, err
	}
	stranded, err = findStranded(before, after, lost)
	return self, stranded, err
}

// runTool runs a Pacemaker program with the given standard input, and returns its standard output.
func runTool(ctx context.Context, input []byte, argv ...string) ([]byte, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Stdin = bytes.NewReader(input)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return out, fmt.Errorf("cannot simulate a takeover, because %s failed. "+
			"The simulation must run as root on a running "+
			"Pacemaker node. Cause: %w. Output: %s", argv[0], err, escape.Line(strings.TrimSpace(stderr.String())))
	}
	return out, nil
}

// parseNodeNames returns the names of the corosync nodes in a cluster information base. If the XML
// is invalid, it returns the names that precede the error too.
func parseNodeNames(cib []byte) ([]string, error) {
	var cluster struct {
		Nodes []struct {
			Name   string `xml:"uname,attr"`
			Remote bool   `xml:"remote_node,attr"`
		} `xml:"status>node_state"`
	}
	err := xml.Unmarshal(cib, &cluster)
	var nodes []string
	for _, n := range cluster.Nodes {
		// Remote and guest nodes are not members of corosync. They are reached through resources,
		// which the scheduler moves like any others.
		if n.Name != "" && !n.Remote {
			nodes = append(nodes, n.Name)
		}
	}
	return nodes, err
}

// matchHostname returns this machine's host name, with or without its domain, if it is among the
// nodes. Otherwise it returns "" and false.
func matchHostname(nodes []string) (name string, found bool) {
	name, _ = os.Hostname()
	if slices.Contains(nodes, name) {
		return name, true
	}
	name, _, _ = strings.Cut(name, ".")
	if slices.Contains(nodes, name) {
		return name, true
	}
	return "", false
}

// element is any element in the XML output of crm_simulate. It is recursive, because resources can
// be nested in groups, clones and bundles to any depth.
type element struct {
	XMLName  xml.Name
	ID       string    `xml:"id,attr"`
	Name     string    `xml:"name,attr"`
	Agent    string    `xml:"resource_agent,attr"`
	Role     string    `xml:"role,attr"`
	Target   string    `xml:"target_role,attr"`
	Children []element `xml:",any"`
}

// runningResources returns the IDs of the resources in e that run on a node other than the lost
// ones. A promoted resource is listed a second time, with [PromotedSuffix]. The parts of a bundle
// are listed under the bundle's ID.
func (e *element) runningResources(lost []string) (ids []string) {
	for _, c := range e.Children {
		if e.XMLName.Local != "resource" {
			ids = append(ids, c.runningResources(lost)...)
			continue
		}
		isOnSurvivingNode := c.XMLName.Local == "node" && !slices.Contains(lost, c.Name)
		// A fence device is often banned from the node that it controls, and a resource that is
		// meant to stop is no loss. Neither counts.
		isFenceDevice := strings.HasPrefix(e.Agent, "stonith:")
		isStopping := strings.EqualFold(e.Target, "Stopped")
		if !isOnSurvivingNode || isFenceDevice || isStopping {
			continue
		}
		id, _, _ := strings.Cut(e.ID, ":") // Remove the instance number of a clone.
		ids = append(ids, id)
		// Master is the name of the role before Pacemaker 2.1.
		if e.Role == "Promoted" || e.Role == "Master" {
			ids = append(ids, id+PromotedSuffix)
		}
	}
	for i, id := range ids {
		// The container, the address and the connection of each replica have the bundle's ID as a
		// prefix.
		isBundlePart := e.XMLName.Local == "bundle" && strings.HasPrefix(id, e.ID+"-")
		if isBundlePart {
			ids[i] = e.ID
		}
	}
	return ids
}

// findStranded compares two outputs of crm_simulate(8), and returns the resources that run before
// the failure of the lost nodes but not after it.
//
// It compares names and not counts, so a clone is not stranded as long as one instance is left.
func findStranded(before, after []byte, lost []string) ([]string, error) {
	var current, simulated struct {
		Status *element `xml:"cluster_status"`
	}
	err := errors.Join(xml.Unmarshal(before, &current), xml.Unmarshal(after, &simulated))
	// An output without a status must not be read as "nothing runs, so nothing is lost".
	if err != nil || current.Status == nil || simulated.Status == nil {
		return nil, errors.Join(
			errors.New("crm_simulate returned no cluster status. Pacemaker 2.1 or later is required"), err,
		)
	}
	stranded := []string{}
	left := simulated.Status.runningResources(lost)
	for _, id := range current.Status.runningResources(nil) {
		if !slices.Contains(left, id) && !slices.Contains(stranded, id) {
			stranded = append(stranded, id)
		}
	}
	return stranded, nil
}
