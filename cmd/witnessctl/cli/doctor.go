package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"quorate/witness"
	"quorate/witness/doctor"
	"quorate/witness/drift"
	"quorate/witness/httpapi"
)

// clinic is the cluster as the doctor looks at it.
type clinic struct {
	status map[string]*httpapi.StatusBody // by URL of the witness that answers
	errs   map[string]error               // of those that do not
	best   *httpapi.StatusBody            // of one with a quorum, if there is any
	drift  httpapi.DriftBody
}

// clusterChecks ask the witnesses over their API.
var clusterChecks = []doctor.Check[*clinic]{
	{ID: "reach", What: "every witness that `--server` names answers", Look: checkReach},
	{ID: "quorum", What: "the witnesses have a majority, and how many more may fail", Look: checkQuorum},
	{ID: "member", What: "every witness that answers is a member with a vote", Look: checkMember},
	{ID: "former", What: "this client asks no address that a witness has left; for a day, a reminder that Patroni, corosync and others may", Look: checkFormer},
	{ID: "voters", What: "there are three witnesses with a vote, or five", Look: checkVoters},
	{ID: "sites", What: "no single site holds a majority of the witnesses", Look: checkSites},
	{ID: "state", What: "witnesses at the same entry of the log hold the same state", Look: checkState},
	{ID: "drift", What: "what is different between the witnesses; the list below has the details", Look: checkDrift},
	{ID: "room", What: "no witness has three quarters of its keys, places or memory taken, and no principal of its budget", Look: checkRoom},
	{ID: "attention", What: "what the status says about clusters, hosts that cannot be fenced, approvals, and zones whose `ns` names an address that a witness has left", Look: checkAttention},
}

func (a *app) doctorCommand() command {
	return command{
		use: "doctor", flags: a.doctor, short: "Say in plain words what is wrong, worst first, and what to do",
		long: `doctor looks for everything that is wrong, and says what to do, worst first: with the
witnesses that --server names, and, on a machine that has the configuration of a
witness, with that machine; the witness need not run there. It changes nothing.

Exit code 1: something is wrong. docs/doctor.md lists the checks.`,
		example: "  witnessctl doctor\n  witnessctl doctor -o json",
	}
}

func (a *app) doctor(c *cobra.Command) action {
	config := "/etc/quorate/witnessd.yaml"
	c.Flags().StringVar(&config, "config", config, "configuration of the witness on this machine, if it has one")
	return func(ctx context.Context, _ []string) error {
		r, err := localDoctor(ctx, config)
		if err != nil {
			return err
		}
		r.Checks += len(clusterChecks)
		r.Problems = append(r.Problems, doctor.Run(ctx, clusterChecks, a.examine(ctx))...)
		doctor.Sort(r.Problems)
		if err := a.print(r, r.Write); err != nil {
			return err
		}
		if len(r.Problems) > 0 {
			return &exitError{ExitError, fmt.Errorf("%s", count(len(r.Problems), "problem"))}
		}
		return nil
	}
}

// localDoctor lets the witness's own program look at this machine: it alone reads
// the configuration as the witness would.
func localDoctor(ctx context.Context, config string) (*doctor.Result, error) {
	r := &doctor.Result{Problems: []doctor.Problem{}}
	if _, err := os.Stat(config); errors.Is(err, os.ErrNotExist) {
		return r, nil
	}
	program, err := exec.LookPath("witnessd")
	if err != nil {
		return r, nil // a copy of the file on the desk of an operator
	}
	var out bytes.Buffer
	c := exec.CommandContext(ctx, program, "doctor", "--config", config, "--output", "json")
	c.Stdout = &out
	err = c.Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		return nil, err
	}
	if err := json.Unmarshal(out.Bytes(), r); err != nil {
		return nil, fmt.Errorf("%s doctor gives no result (%w): is it of the same version as witnessctl?", program, err)
	}
	return r, nil
}

// examine asks every witness for its own view, not just the first that answers.
func (a *app) examine(ctx context.Context) *clinic {
	cl := &clinic{status: map[string]*httpapi.StatusBody{}, errs: map[string]error{}}
	for _, server := range a.servers {
		raw, err := a.attempt(ctx, server, call{method: http.MethodGet, path: "/v1/status", again: true})
		s := &httpapi.StatusBody{}
		if err == nil {
			err = a.decode(raw, s)
		}
		if err != nil {
			cl.errs[server] = reason(err)
			continue
		}
		cl.status[server] = s
		if cl.best == nil || cl.best.ReadOnly && !s.ReadOnly {
			cl.best = s
		}
	}
	if cl.best != nil {
		_ = a.get(ctx, "/v1/drift", nil, &cl.drift) // a witness that stands alone has none
	}
	return cl
}

func one(grave bool, do, format string, args ...any) []doctor.Problem {
	return []doctor.Problem{{Grave: grave, Text: fmt.Sprintf(format, args...), Do: do}}
}

func checkReach(_ context.Context, c *clinic) []doctor.Problem {
	var out []doctor.Problem
	for _, server := range sortedKeys(c.errs) {
		if _, left := c.former(server); left {
			continue // see checkFormer
		}
		var api *httpapi.Error
		if errors.As(c.errs[server], &api) {
			out = append(out, one(c.best == nil, "it runs: do what it says", "%s gives no status: %v", server, api)...)
			continue
		}
		out = append(out, one(c.best == nil, c.howToStart(server)+", or correct --server", "%s does not answer: %v", server, c.errs[server])...)
	}
	return out
}

// howToStart is for a witness that does not answer. The others may know what kind of machine it is.
func (c *clinic) howToStart(server string) string {
	if c.best != nil && slices.ContainsFunc(c.best.Members, func(m httpapi.NodeMember) bool { return m.Appliance && m.API == server }) {
		return "look at power, cable and screen of that appliance"
	}
	return "start the witness there (an appliance's screen says why it stopped, elsewhere `journalctl -u witnessd`)"
}

func checkQuorum(_ context.Context, c *clinic) []doctor.Problem {
	if c.best == nil || c.best.Witnesses.Word.OK() {
		return nil
	}
	h := c.best.Witnesses
	return []doctor.Problem{{Grave: h.Word == witness.Down, Text: h.Why, Steps: h.Do}}
}

func checkMember(_ context.Context, c *clinic) []doctor.Problem {
	if c.best == nil || c.best.ReadOnly {
		return nil
	}
	var out []doctor.Problem
	for _, server := range sortedKeys(c.status) {
		name := c.status[server].Node
		if slices.ContainsFunc(c.best.Members, func(m httpapi.NodeMember) bool { return m.Name == name }) {
			continue
		}
		steps := []witness.Remedy{{Text: "if it was removed, or is not wanted:", On: name, Run: "systemctl disable --now witnessd"}}
		for _, m := range c.status[server].Members {
			if m.Name == name && m.Peer != "" {
				steps = append(steps, witness.Remedy{Text: "to take it in, if it was never removed:", Run: "witnessctl member add " + name + " " + m.Peer})
			}
		}
		steps = witness.ForAppliances(steps, httpapi.Appliances(c.status[server].Members))
		out = append(out, doctor.Problem{Grave: true, Text: name + " runs, but is no member of the cluster that the others form", Steps: steps})
	}
	return out
}

func checkVoters(_ context.Context, c *clinic) []doctor.Problem {
	if c.best == nil {
		return nil
	}
	voters := 0
	for _, m := range c.best.Members {
		if m.Voter {
			voters++
		}
	}
	switch {
	case voters < 3:
		return one(true, "run three witnesses: `witnessctl member add`", "%s with a vote: if one fails, nothing is decided", count(voters, "witness"))
	case voters%2 == 0:
		return one(false, "remove one, or add one", "%d witnesses with a vote survive no more failures than %d", voters, voters-1)
	}
	return nil
}

func checkSites(_ context.Context, c *clinic) []doctor.Problem {
	at, known := map[string][]string{}, 0
	for i := range c.drift.Reports {
		if site := c.drift.Reports[i].Site; site != "" {
			at[site] = append(at[site], c.drift.Reports[i].Node)
			known++
		}
	}
	for _, site := range sortedKeys(at) {
		if known >= 3 && len(at[site]) > known/2 {
			return one(false, "move one of them to a site of its own: a third, small one is enough",
				"%s are all at site %s: if it fails, nothing is decided anywhere", strings.Join(at[site], " and "), site)
		}
	}
	return nil
}

func checkState(_ context.Context, c *clinic) []doctor.Problem {
	var seen []*httpapi.StatusBody
	for _, server := range sortedKeys(c.status) {
		s := c.status[server]
		for _, o := range seen {
			if o.Index == s.Index && o.ClusterID == s.ClusterID && o.Digest != s.Digest {
				return one(true, "keep the logs of both, stop the one that differs from the third, and let it join with an empty directory under a new name",
					"%s and %s have applied the same log up to entry %d and hold different states", o.Node, s.Node, s.Index)
			}
		}
		seen = append(seen, s)
	}
	return nil
}

func checkDrift(_ context.Context, c *clinic) []doctor.Problem {
	var out []doctor.Problem
	for _, f := range c.drift.Findings {
		out = append(out, doctor.Problem{ID: f.ID, Grave: f.Grave, Text: f.Text, Steps: f.Do})
	}
	return out
}

func checkRoom(_ context.Context, c *clinic) (out []doctor.Problem) {
	for _, server := range sortedKeys(c.status) {
		for _, at := range httpapi.RoomAttention(c.status[server].Node, c.status[server].Room) {
			out = append(out, doctor.Problem{Text: at.Witness + ": " + at.Text, Steps: witness.ForAppliances(at.Do, httpapi.Appliances(c.status[server].Members))})
		}
	}
	return out
}

func checkAttention(_ context.Context, c *clinic) []doctor.Problem {
	if c.best == nil {
		return nil
	}
	var out []doctor.Problem
	for i := range c.best.Attention {
		at := &c.best.Attention[i]
		of := cmp.Or(at.Cluster, at.Host, at.Witness, at.DNS)
		switch {
		case slices.ContainsFunc(c.drift.Findings, func(d drift.Difference) bool { return d.Text == at.Text }),
			slices.ContainsFunc(httpapi.RoomAttention("", c.best.Room), func(r httpapi.Attention) bool { return r.Text == at.Text }):
			continue // told by its own check
		case at.Cluster != "" && c.best.ReadOnly, of == "" && at.Grave && strings.HasSuffix(at.Text, c.best.Witnesses.Why):
			continue // see checkQuorum
		}
		p := doctor.Problem{Grave: at.Grave, Text: at.Text, Steps: at.Do}
		if of != "" {
			p.Text = of + ": " + at.Text
		}
		if at.Cluster != "" && len(at.Do) == 0 {
			p.Do = "nothing now: it goes on by itself; `witnessctl watch` shows how"
		}
		out = append(out, p)
	}
	return out
}

func sortedKeys[V any](m map[string]V) []string {
	names := make([]string, 0, len(m))
	for name := range m {
		names = append(names, name)
	}
	return sorted(names)
}
