// Package pacemaker moves resources of Pacemaker 2.1 or 3.0 to the node that it runs on, and leaves no constraint behind.
//
// It does not use `crm_resource --move` and `--clear`: they take an operator's bans away, and promote an instance that its own
// resource agent has not called fit. Start at [Config.Move].
package pacemaker

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/agent/hook"
	"github.com/quorate/quorate/witness/api"
)

// prefix begins the id of each constraint of a move.
const prefix = "quorate-move-"

// Config says what a move is made of.
type Config struct {
	Resources []string `yaml:"resources"` // ids of primitives, groups or promotable clones; what is colocated with them follows
}

var resourceID = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9._-]*$`)

// ValidationErrors returns what is wrong with it.
func (c *Config) ValidationErrors() (faults []string) {
	if len(c.Resources) == 0 {
		faults = append(faults, "pacemaker.resources: must list the primitives, groups or promotable clones to move")
	}
	for i, id := range c.Resources {
		if !resourceID.MatchString(id) {
			faults = append(faults, fmt.Sprintf("pacemaker.resources: %q must be a valid resource ID", id))
		} else if slices.Contains(c.Resources[:i], id) {
			faults = append(faults, fmt.Sprintf("pacemaker.resources: %q must be listed only once", id))
		}
	}
	return faults
}

// Move brings the resources to this node, and returns when they run here and would stay without its constraints, which
// [Config.PlaintextPorts] then takes away. Pacemaker's scheduler is asked first: what it would not do, or would take back, is not begun.
// For a check that is all.
func (c *Config) Move(ctx context.Context, w api.Task) (out api.TaskOutcome, err error) {
	until := time.Now().Add(w.TimeLeft())
	m, err := c.prepare(ctx, w, until)
	// After a power-off Pacemaker needs a moment to miss the node, and to have a quorum again.
	for patience := time.Now().Add(w.TimeLeft() / 2); err != nil && w.Mode == api.ExecutionFailover && time.Now().Before(patience) && retry.Sleep(ctx, pollInterval); {
		m, err = c.prepare(ctx, w, until)
	}
	all := strings.Join(c.Resources, ", ")
	switch out.From = m.from; {
	case err != nil:
		return api.TaskOutcome{}, fmt.Errorf("nothing was moved: %w", err)
	case m.constraints == "":
		out.Text = "Pacemaker already runs " + all + " on " + m.self
		return out, nil
	case w.Step.Kind == api.StepCheck:
		out.Text = "Pacemaker would move " + all + " to " + m.self
		return out, nil
	}
	if _, err := tool(ctx, "cibadmin", "--modify", "--allow-create", "--scope=constraints", "--xml-text=<constraints>"+m.constraints+"</constraints>"); err != nil {
		return out, err
	}
	cib, err := c.arrive(ctx, m.self)
	if err != nil {
		return out, err
	}
	out.Text = fmt.Sprintf("Pacemaker moved %s to %s", all, m.self)
	return out, c.stays(ctx, cib, m.self)
}

// move is one that can be made.
type move struct {
	self        string // this node
	from        string // the member that has the first resource; "" if it runs nowhere
	constraints string // "" if all are here
}

func (c *Config) prepare(ctx context.Context, w api.Task, until time.Time) (m move, err error) {
	if m.self, err = tool(ctx, "crm_node", "--name"); err != nil {
		return m, err
	}
	cib, s, err := look(ctx)
	if err != nil {
		return m, err
	}
	if s.now.member(m.self, w.Members) != w.Target.Member {
		return m, fmt.Errorf("this host is the Pacemaker node %s, but the step must run on the member %s. Correct `host` "+
			"in agent.yaml, or the member's `node_id` in the Quorate configuration", m.self, w.Target.Member)
	}
	if err := c.known(s.now); err != nil {
		return m, err
	}
	if from := s.now.find(c.Resources[0]).nodes(); len(from) > 0 {
		m.from = s.now.member(from[0], w.Members)
	}
	if len(c.elsewhere(s.now, m.self))+len(c.elsewhere(s.then, m.self)) == 0 {
		return m, nil
	}
	m.constraints = c.constraints(s.now, "INFINITY", "eq", m.self, until)
	return m, c.foresee(ctx, cib, s.now, m.self, until)
}

// ClearConstraints takes away the constraints by which a move has drawn resources to this node. They end by themselves with its time limit.
func (c *Config) ClearConstraints(ctx context.Context) error {
	self, err := tool(ctx, "crm_node", "--name")
	if err == nil { // those to another node are of a later move
		_, err = tool(ctx, "cibadmin", "--delete-all", "--force", fmt.Sprintf("--xpath=//rsc_location[starts-with(@id,'%s')][rule/expression/@value='%s']", prefix, self))
	}
	if err != nil && hook.ExitCode(err) != 105 { // CRM_EX_NOSUCH
		return fmt.Errorf("cannot remove the temporary Pacemaker constraints %s*. They expire when the timeout of the "+
			"recovery plan step has passed. Cause: %w", prefix, err)
	}
	return nil
}

func (c *Config) known(now *element) (faults error) {
	for _, id := range c.Resources {
		if r := now.find(id); r == nil {
			faults = errors.Join(faults, fmt.Errorf("there is no resource %s in Pacemaker. Fix `resources` in agent.yaml", id))
		} else if r.XMLName.Local == "clone" && !r.promotable() {
			faults = errors.Join(faults, fmt.Errorf("%s cannot be moved, because it is a clone that is not promotable. Remove it from `resources` in agent.yaml", id))
		}
	}
	return faults
}

// foresee plays the move on a copy of the cluster's state.
func (c *Config) foresee(ctx context.Context, cib string, now *element, self string, until time.Time) error {
	// A score of INFINITY promotes whatever it points at. So first: would this node be chosen if the others were out?
	tries := [][2]string{{"-INFINITY", "ne"}, {"INFINITY", "eq"}}
	plain := slices.DeleteFunc(slices.Clone(c.Resources), func(id string) bool { return now.find(id).promotable() })
	if len(plain) == len(c.Resources) {
		tries = tries[1:]
	}
	for _, how := range tries {
		s, err := simulate(ctx, with(cib, c.constraints(now, how[0], how[1], self, until)))
		if err != nil {
			return err
		}
		if left := c.elsewhere(s.then, self); len(left) > 0 {
			return fmt.Errorf("a simulation shows that Pacemaker would not run %s on %s. Run `crm_mon -1A "+
				"--include=bans`, and look for standby or maintenance mode, bans, failures and missing "+
				"promotion scores. Run `cibadmin -Q -o constraints` to check the constraints",
				strings.Join(left, ", "), self)
		}
		// Promotion scores are set by resource agents as they promote, so for those only the real move tells.
		if how[1] == "eq" && len(plain) > 0 {
			return (&Config{plain}).stays(ctx, s.after, self)
		}
	}
	return nil
}

// stays fails if the resources would leave this node once the constraints of the move are gone.
func (c *Config) stays(ctx context.Context, cib, self string) error {
	s, err := simulate(ctx, with(cib, ""))
	if err != nil {
		return err
	}
	if left := c.elsewhere(s.then, self); len(left) > 0 {
		return fmt.Errorf("after the move, Pacemaker would not keep %s on %s once the agent removes its constraint. Set "+
			"resource-stickiness higher than every location score (`crm_simulate -Ls` shows the scores)", strings.Join(left, ", "), self)
	}
	return nil
}

// arrive waits until the resources run here, and returns the state then. It fails when Pacemaker has given up.
func (c *Config) arrive(ctx context.Context, self string) (string, error) {
	for last, judged, at := "", "", time.Now(); ; retry.Sleep(ctx, pollInterval) {
		cib, err := tool(ctx, "cibadmin", "--query")
		if err != nil {
			return "", err
		}
		// The scheduler is costly, and Pacemaker needs the processor now: it is asked when the state stands still, or seldom.
		if cib == judged || cib != last && time.Since(at) < 3*time.Second {
			last = cib
			continue
		}
		judged, at = cib, time.Now()
		s, err := simulate(ctx, cib)
		if err != nil {
			return "", err
		}
		left, never := c.elsewhere(s.now, self), c.elsewhere(s.then, self)
		if len(left)+len(never) == 0 {
			return cib, nil
		}
		if len(never) > 0 && !slices.ContainsFunc(c.Resources, func(id string) bool { return !slices.Equal(s.now.find(id).nodes(), s.then.find(id).nodes()) }) {
			return "", fmt.Errorf("the move is incomplete, because Pacemaker failed to start %s on %s. Run `crm_mon -1` to see the failures and where the resources run now", strings.Join(never, ", "), self)
		}
	}
}

// pollInterval is the time between two queries of Pacemaker's state.
const pollInterval = 200 * time.Millisecond

// elsewhere returns the resources that do not run on a node.
func (c *Config) elsewhere(status *element, node string) []string {
	return slices.DeleteFunc(slices.Clone(c.Resources), func(id string) bool { return slices.Contains(status.find(id).nodes(), node) })
}

// constraints gives the resources a score on one node (eq) or on the others (ne), for a time.
func (c *Config) constraints(now *element, score, operation, node string, until time.Time) (xml string) {
	for _, id := range c.Resources {
		role := ""
		if now.find(id).promotable() {
			role = ` role="Promoted"`
		}
		xml += fmt.Sprintf(`<rsc_location id="%[1]s" rsc="%s"><rule id="%[1]s-rule" score="%[3]s" boolean-op="and"%s>`+
			`<expression id="%[1]s-node" attribute="#uname" operation="%[5]s" value="%s"/>`+
			`<date_expression id="%[1]s-end" operation="lt" end="%[7]s"/></rule></rsc_location>`,
			prefix+id, id, score, role, operation, node, until.UTC().Format("2006-01-02 15:04:05Z"))
	}
	return xml
}
