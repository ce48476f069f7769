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

func tool(ctx context.Context, argv ...string) (string, error) {
	out, err := hook.Output(ctx, argv...)
	if err != nil {
		return "", fmt.Errorf("%s failed. The agent must run as root on a running Pacemaker node. Cause: %w", argv[0], err)
	}
	return strings.TrimSpace(out), nil
}

// look returns the cluster's state, and what its scheduler makes of it.
func look(ctx context.Context) (cib string, f forecast, err error) {
	if cib, err = tool(ctx, "cibadmin", "--query"); err == nil {
		f, err = simulate(ctx, cib)
	}
	return cib, f, err
}

var (
	ours  = regexp.MustCompile(`(?s)<rsc_location [^>]*\bid="` + prefix + `.*?</rsc_location>`)
	empty = regexp.MustCompile(`<constraints\s*/>`)
)

// with returns a CIB that has these constraints in the place of those of any move.
func with(cib, constraints string) string {
	cib = empty.ReplaceAllString(ours.ReplaceAllString(cib, ""), "<constraints></constraints>")
	return strings.Replace(cib, "</constraints>", constraints+"</constraints>", 1)
}

// forecast is what the scheduler makes of a CIB.
type forecast struct {
	now, then *element // before and after what it would do
	after     string   // the CIB then
}

func simulate(ctx context.Context, cib string) (f forecast, err error) {
	dir, err := os.MkdirTemp("", "quorate-move") // only we may read it: a CIB has passwords
	if err != nil {
		return f, err
	}
	defer os.RemoveAll(dir)
	before, after := filepath.Join(dir, "before.xml"), filepath.Join(dir, "after.xml")
	if err := os.WriteFile(before, []byte(cib), 0o600); err != nil {
		return f, err
	}
	out, err := tool(ctx, "crm_simulate", "--xml-file="+before, "--simulate", "--save-output="+after, "--output-as=xml")
	if err != nil {
		return f, err
	}
	var result element
	err = xml.Unmarshal([]byte(out), &result)
	for i, c := range result.Children {
		switch c.XMLName.Local {
		case "cluster_status":
			f.now = &result.Children[i]
		case "revised_cluster_status":
			f.then = &result.Children[i]
		}
	}
	if f.now == nil || f.then == nil {
		return f, errors.Join(errors.New("crm_simulate returned no cluster status. Pacemaker 2.1 or later is required"), err)
	}
	raw, err := os.ReadFile(after)
	f.after = string(raw)
	return f, err
}

// element is any one of crm_simulate's XML: resources lie in groups and clones at any depth.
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

// all returns the elements of some kinds in it, itself too.
func (e *element) all(kinds ...string) (out []*element) {
	if e == nil {
		return nil
	}
	if slices.Contains(kinds, e.XMLName.Local) {
		out = append(out, e)
	}
	for i := range e.Children {
		out = append(out, e.Children[i].all(kinds...)...)
	}
	return out
}

// find returns the resource with an id, or nil. What is inside a clone stands for that clone.
func (e *element) find(id string) *element {
	named := func(r *element) bool { return strings.Split(r.ID, ":")[0] == id }
	for _, r := range e.all("clone", "group", "resource") {
		if named(r) || r.XMLName.Local == "clone" && slices.ContainsFunc(r.all("group", "resource"), named) {
			return r
		}
	}
	return nil
}

func (e *element) promotable() bool { return e != nil && e.MultiState }

// nodes returns where a resource is at work: where it is promoted, or where all of it is started.
func (e *element) nodes() (out []string) {
	for i, r := range e.all("resource") {
		var on []string
		if r.Pending == "" && !r.Failed && (r.Role == "Promoted" || r.Role == "Master" || r.Role == "Started" && !e.promotable()) {
			for _, n := range r.all("node") {
				on = append(on, n.Name)
			}
		}
		if i == 0 || e.promotable() {
			out = append(out, on...)
		} else {
			out = slices.DeleteFunc(out, func(n string) bool { return !slices.Contains(on, n) })
		}
	}
	return out
}

// member returns the declared member that a node is, by corosync's nodeid; "" if there is none.
func (e *element) member(node string, members []api.TaskMember) string {
	for _, n := range e.all("node") {
		for _, m := range members {
			if n.Name == node && n.ID == fmt.Sprint(m.Node) {
				return m.Member
			}
		}
	}
	return ""
}
