package pacemaker

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness/agent/hook"
	"github.com/quorate/quorate/witness/api"
)

// runTool runs a Pacemaker command-line tool and returns its trimmed standard output.
func runTool(ctx context.Context, argv ...string) (string, error) {
	out, err := hook.Output(ctx, argv...)
	if err != nil {
		return "", fmt.Errorf("%s failed. Check that Pacemaker is running on this host and that the agent runs as "+
			"root. Cause: %w",
			argv[0], err)
	}
	return strings.TrimSpace(out), nil
}

// queryAndSimulate returns the current CIB (Pacemaker's configuration and status), and a simulation
// of what the scheduler would do with it.
func queryAndSimulate(ctx context.Context) (cib string, sim simulation, err error) {
	if cib, err = runTool(ctx, "cibadmin", "--query"); err == nil {
		sim, err = simulateScheduler(ctx, cib)
	}
	return cib, sim, err
}

var (
	moveConstraintPattern = regexp.MustCompile(
		`(?s)<rsc_location [^>]*\bid="` + constraintIDPrefix + `.*?</rsc_location>`,
	)
	emptyConstraintsPattern = regexp.MustCompile(`<constraints\s*/>`)
)

// replaceMoveConstraints returns the CIB without the temporary constraints of any move, and with
// the given constraints added.
func replaceMoveConstraints(cib, constraints string) string {
	cib = emptyConstraintsPattern.ReplaceAllString(moveConstraintPattern.ReplaceAllString(cib, ""),
		"<constraints></constraints>")
	return strings.Replace(cib, "</constraints>", constraints+"</constraints>", 1)
}

// simulation is the result of running Pacemaker's scheduler on a CIB.
type simulation struct {
	before, after *element // before and after are the cluster status before and after the scheduled actions.
	resultingCIB  string   // resultingCIB is the CIB after the scheduled actions.
}

// simulateScheduler runs crm_simulate on the given CIB. It does not affect the cluster.
func simulateScheduler(ctx context.Context, cib string) (sim simulation, err error) {
	// Only this user may read the directory, because a CIB contains passwords.
	dir, err := os.MkdirTemp("", "quorate-move")
	if err != nil {
		return sim, err
	}
	defer os.RemoveAll(dir)
	inputFile := filepath.Join(dir, "before.xml")
	outputFile := filepath.Join(dir, "after.xml")
	if err := os.WriteFile(inputFile, []byte(cib), 0o600); err != nil {
		return sim, err
	}
	out, err := runTool(ctx, "crm_simulate", "--xml-file="+inputFile, "--simulate", "--save-output="+outputFile,
		"--output-as=xml")
	if err != nil {
		return sim, err
	}
	var result element
	err = xml.Unmarshal([]byte(out), &result)
	for i, c := range result.Children {
		switch c.XMLName.Local {
		case "cluster_status":
			sim.before = &result.Children[i]
		case "revised_cluster_status":
			sim.after = &result.Children[i]
		}
	}
	if sim.before == nil || sim.after == nil {
		return sim, errors.Join(
			errors.New("crm_simulate returned no cluster status. Pacemaker 2.1 or later is required"), err,
		)
	}
	raw, err := os.ReadFile(outputFile)
	sim.resultingCIB = string(raw)
	return sim, err
}

// element is any XML element in the output of crm_simulate. One generic type is used, because
// resources are nested in groups and clones at any depth.
type element struct {
	XMLName    xml.Name
	ID         string    `xml:"id,attr"`
	Name       string    `xml:"name,attr"`
	Role       string    `xml:"role,attr"`
	Pending    string    `xml:"pending,attr"`
	Failed     bool      `xml:"failed,attr"`
	MultiState bool      `xml:"multi_state,attr"`
	Children   []element `xml:",any"`
}

// findByTag returns e and its descendants, as far as they have one of the given XML tags. e may be
// nil.
func (e *element) findByTag(tags ...string) (out []*element) {
	if e == nil {
		return nil
	}
	if slices.Contains(tags, e.XMLName.Local) {
		out = append(out, e)
	}
	for i := range e.Children {
		out = append(out, e.Children[i].findByTag(tags...)...)
	}
	return out
}

// findResource returns the resource, group or clone with the given ID, or nil. For an ID inside a
// clone, it returns the clone.
func (e *element) findResource(id string) *element {
	hasID := func(r *element) bool { return strings.Split(r.ID, ":")[0] == id }
	for _, r := range e.findByTag("clone", "group", "resource") {
		if hasID(r) || r.XMLName.Local == "clone" && slices.ContainsFunc(r.findByTag("group", "resource"), hasID) {
			return r
		}
	}
	return nil
}

// isPromotable reports whether e is a promotable clone. e may be nil.
func (e *element) isPromotable() bool { return e != nil && e.MultiState }

// activeNodes returns the nodes on which the resource e is active. A promotable clone is active
// where an instance is promoted. Any other resource is active where all its primitives are started.
// Failed primitives and those with a pending operation do not count.
func (e *element) activeNodes() (out []string) {
	for i, r := range e.findByTag("resource") {
		var on []string
		isSettled := r.Pending == "" && !r.Failed
		isPromoted := r.Role == "Promoted" || r.Role == "Master"
		hasActiveRole := isPromoted || r.Role == "Started" && !e.isPromotable()
		if isSettled && hasActiveRole {
			for _, n := range r.findByTag("node") {
				on = append(on, n.Name)
			}
		}
		if i == 0 || e.isPromotable() {
			out = append(out, on...)
		} else {
			out = slices.DeleteFunc(out, func(n string) bool { return !slices.Contains(on, n) })
		}
	}
	return out
}

// memberForNode returns the name of the configured member that has the same corosync node ID as the
// Pacemaker node, or "" if there is none. A move uses it to verify that it runs on the target
// member, and to name the member that the resources leave.
func (e *element) memberForNode(node string, members []api.TaskMember) string {
	for _, n := range e.findByTag("node") {
		for _, m := range members {
			if n.Name == node && n.ID == fmt.Sprint(m.Node) {
				return m.Member
			}
		}
	}
	return ""
}
