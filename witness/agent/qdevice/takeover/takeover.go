// Package takeover asks Pacemaker's own scheduler, on a node, whether that node alone could run all that runs now. It
// changes nothing and knows no witness: its answer reaches them as a heuristic of corosync-qdevice. Start at Simulate.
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

// Simulate returns the name of this node, and the resources that would run no more if only it were left.
func Simulate(ctx context.Context) (self string, stranded []string, err error) {
	dir, err := os.MkdirTemp("", "can-take-over")
	if err != nil {
		return "", nil, err
	}
	defer os.RemoveAll(dir)
	// After the first failure it runs nothing, so err is looked at only where an output is
	// needed.
	pacemaker := func(input []byte, argv ...string) (out []byte) {
		if err != nil {
			return nil
		}
		var said strings.Builder
		cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
		cmd.Stdin, cmd.Stderr = bytes.NewReader(input), &said
		if out, err = cmd.Output(); err != nil {
			err = fmt.Errorf("cannot simulate a takeover, because %s failed. The simulation must run as root on a running "+
				"Pacemaker node. Cause: %w. Output: %s", argv[0], err, escape.Line(strings.TrimSpace(said.String())))
		}
		return out
	}
	// The simulation works on this copy, never on the live cluster.
	cib := pacemaker(nil, "cibadmin", "--query")
	var cluster struct {
		Nodes []struct {
			Name   string `xml:"uname,attr"`
			Remote bool   `xml:"remote_node,attr"`
		} `xml:"status>node_state"`
	}
	if err == nil {
		err = xml.Unmarshal(cib, &cluster)
	}
	var nodes []string
	for _, n := range cluster.Nodes {
		// Remote and guest nodes are no members of corosync: they are reached through
		// resources, which the scheduler moves like others.
		if n.Name != "" && !n.Remote {
			nodes = append(nodes, n.Name)
		}
	}
	// crm_node asks the controller, which stands still for seconds while corosync waits for this very answer.
	if self, _ = os.Hostname(); !slices.Contains(nodes, self) {
		if self, _, _ = strings.Cut(self, "."); !slices.Contains(nodes, self) {
			self = strings.TrimSpace(string(pacemaker(nil, "crm_node", "--name")))
		}
	}
	lost := slices.DeleteFunc(nodes, func(name string) bool { return name == self })
	// Pacemaker 3.0 leaves the outcome out of its XML once a node fails (findings/crm-simulate-xml-loses-result.sh): it is saved and read again.
	outcome := filepath.Join(dir, "cib.xml")
	// --quorum=true, since the question is what this node would do if it got the vote.
	simulate := []string{"crm_simulate", "--xml-pipe", "--simulate", "--quorum=true", "--output-as=xml", "--save-output=" + outcome}
	for _, name := range lost {
		simulate = append(simulate, "--node-fail="+name)
	}
	// The first cluster_status of an output is that of its input.
	before := pacemaker(cib, simulate...)
	after := pacemaker(nil, "crm_simulate", "--xml-file="+outcome, "--output-as=xml")
	if err == nil {
		stranded, err = strandedBy(before, after, lost)
	}
	return self, stranded, err
}

// element is any one of crm_simulate's XML: resources lie in groups, clones and bundles at any depth.
type element struct {
	XMLName  xml.Name
	ID       string    `xml:"id,attr"`
	Name     string    `xml:"name,attr"`
	Agent    string    `xml:"resource_agent,attr"`
	Role     string    `xml:"role,attr"`
	Target   string    `xml:"target_role,attr"`
	Children []element `xml:",any"`
}

// running lists the resources that run on other nodes than the lost ones; a promoted one counts twice.
func (e *element) running(lost []string) (ids []string) {
	for _, c := range e.Children {
		if e.XMLName.Local != "resource" {
			ids = append(ids, c.running(lost)...)
			continue
		}
		// A fence device is often kept from the node that it switches; and what is told to stop is missed by nobody.
		if c.XMLName.Local != "node" || slices.Contains(lost, c.Name) || strings.HasPrefix(e.Agent, "stonith:") || strings.EqualFold(e.Target, "Stopped") {
			continue
		}
		id, _, _ := strings.Cut(e.ID, ":") // the instance of a clone
		// Master is the name of the role before Pacemaker 2.1.
		if ids = append(ids, id); e.Role == "Promoted" || e.Role == "Master" {
			ids = append(ids, id+PromotedSuffix)
		}
	}
	for i, id := range ids {
		if e.XMLName.Local == "bundle" && strings.HasPrefix(id, e.ID+"-") { // container, address and connection of one replica
			ids[i] = e.ID
		}
	}
	return ids
}

// strandedBy compares the states in two outputs of crm_simulate(8).
//
// By name and not by count: a clone is not stranded as long as one instance is left.
func strandedBy(before, after []byte, lost []string) ([]string, error) {
	var now, then struct {
		Status *element `xml:"cluster_status"`
	}
	// An output without a state must not read as "nothing runs, so nothing is lost".
	if err := errors.Join(xml.Unmarshal(before, &now), xml.Unmarshal(after, &then)); err != nil || now.Status == nil || then.Status == nil {
		return nil, errors.Join(errors.New("crm_simulate returned no cluster status. Pacemaker 2.1 or later is required"), err)
	}
	stranded, left := []string{}, then.Status.running(lost)
	for _, id := range now.Status.running(nil) {
		if !slices.Contains(left, id) && !slices.Contains(stranded, id) {
			stranded = append(stranded, id)
		}
	}
	return stranded, nil
}
