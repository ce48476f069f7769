// Package pacemaker moves resources of Pacemaker 2.1 or 3.0 to the local node, and leaves no
// constraint behind. Start reading at [Config.Move].
//
// The package does not use `crm_resource --move` and `--clear`. Those commands remove an operator's
// bans, and promote an instance even if its resource agent has not declared it fit for promotion.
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

// constraintIDPrefix starts the ID of every temporary constraint that a move creates.
const constraintIDPrefix = "quorate-move-"

// Config defines which resources a move covers.
type Config struct {
	// Resources lists the IDs of primitives, groups or promotable clones. Resources that are
	// colocated with them follow.
	Resources []string `yaml:"resources"`
}

var resourceID = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9._-]*$`)

// ValidationErrors returns one message for each invalid setting.
func (c *Config) ValidationErrors() (errs []string) {
	if len(c.Resources) == 0 {
		errs = append(errs, "pacemaker.resources: this setting must list the primitives, groups or promotable clones "+
			"to move")
	}
	for i, id := range c.Resources {
		if !resourceID.MatchString(id) {
			errs = append(errs, fmt.Sprintf("pacemaker.resources: %q must be a valid resource ID", id))
		} else if slices.Contains(c.Resources[:i], id) {
			errs = append(errs, fmt.Sprintf("pacemaker.resources: %q must be listed only once", id))
		}
	}
	return errs
}

// Move moves the resources to the local node by adding temporary location constraints. It succeeds
// when the resources run here and would stay without these constraints. The caller then removes the
// constraints with [Config.ClearConstraints].
//
// Move first simulates the move with Pacemaker's scheduler, and changes nothing if Pacemaker would
// refuse or revert it. A check step ends after this simulation.
func (c *Config) Move(ctx context.Context, task api.Task) (out api.TaskOutcome, err error) {
	expiry := time.Now().Add(task.TimeLeft())
	move, err := c.prepareMove(ctx, task, expiry)
	// After a power-off, Pacemaker needs some time to notice the lost node and to regain quorum.
	// A failover therefore retries for up to half of the step's remaining time.
	retryUntil := time.Now().Add(task.TimeLeft() / 2)
	for err != nil && task.Mode == api.ExecutionFailover && time.Now().Before(retryUntil) {
		if !retry.Sleep(ctx, pollInterval) {
			break
		}
		move, err = c.prepareMove(ctx, task, expiry)
	}
	resourceList := strings.Join(c.Resources, ", ")
	out.From = move.fromMember
	switch {
	case err != nil:
		return api.TaskOutcome{}, fmt.Errorf("nothing was moved. Reason: %w", err)
	case move.constraints == "":
		out.Text = "Pacemaker already runs " + resourceList + " on " + move.localNode
		return out, nil
	case task.Step.Kind == api.StepCheck:
		out.Text = "Pacemaker would move " + resourceList + " to " + move.localNode
		return out, nil
	}
	xmlFlag := "--xml-text=<constraints>" + move.constraints + "</constraints>"
	if _, err := runTool(ctx, "cibadmin", "--modify", "--allow-create", "--scope=constraints", xmlFlag); err != nil {
		return out, err
	}
	cib, err := c.waitForResources(ctx, move.localNode)
	if err != nil {
		return out, err
	}
	out.Text = fmt.Sprintf("Pacemaker moved %s to %s", resourceList, move.localNode)
	return out, c.checkResourcesStay(ctx, cib, move.localNode)
}

// preparedMove describes a move before it is carried out.
type preparedMove struct {
	localNode   string // localNode is the Pacemaker name of this node.
	fromMember  string // fromMember is the member that runs the first resource, or "" if none does.
	constraints string // constraints is the XML to add, or "" if all resources already run here.
}

// prepareMove checks that this node is the step's target and that Pacemaker would carry out the
// move. It returns the constraints to add, which stop applying at expiry. It changes nothing in the
// cluster.
func (c *Config) prepareMove(ctx context.Context, task api.Task, expiry time.Time) (move preparedMove, err error) {
	if move.localNode, err = runTool(ctx, "crm_node", "--name"); err != nil {
		return move, err
	}
	cib, sim, err := queryAndSimulate(ctx)
	if err != nil {
		return move, err
	}
	if sim.before.memberForNode(move.localNode, task.Members) != task.Target.Member {
		return move, fmt.Errorf("the step is meant for member %s, but this agent runs on the Pacemaker node %s. "+
			"Check `host` in agent.yaml. Also check that the member's `node_id` in the Quorate configuration "+
			"equals its corosync node ID",
			task.Target.Member, move.localNode)
	}
	if err := c.checkResourcesMovable(sim.before); err != nil {
		return move, err
	}
	if from := sim.before.findResource(c.Resources[0]).activeNodes(); len(from) > 0 {
		move.fromMember = sim.before.memberForNode(from[0], task.Members)
	}
	// The status sim.before is the current one, and sim.after is the one that the scheduler plans.
	// No constraint is needed if the resources are on this node in both.
	runHere := len(c.resourcesNotOn(sim.before, move.localNode)) == 0
	stayHere := len(c.resourcesNotOn(sim.after, move.localNode)) == 0
	if runHere && stayHere {
		return move, nil
	}
	move.constraints = c.buildConstraints(sim.before, "INFINITY", "eq", move.localNode, expiry)
	return move, c.simulateMove(ctx, cib, sim.before, move.localNode, expiry)
}

// ClearConstraints removes the constraints with which a move pulled resources to this node. If that
// fails, the constraints still expire when the step's timeout has passed.
func (c *Config) ClearConstraints(ctx context.Context) error {
	localNode, err := runTool(ctx, "crm_node", "--name")
	if err == nil { // Constraints that point to another node belong to a later move, and must stay.
		_, err = runTool(ctx, "cibadmin", "--delete-all", "--force", fmt.Sprintf(
			"--xpath=//rsc_location[starts-with(@id,'%s')][rule/expression/@value='%s']", constraintIDPrefix, localNode,
		))
	}
	// Exit code 105 (CRM_EX_NOSUCH) means that no such constraint exists.
	if err != nil && hook.ExitCode(err) != 105 {
		return fmt.Errorf("the temporary Pacemaker constraints (%s*) were not removed. You can leave them, because "+
			"they expire after the step's timeout. Details: %w",
			constraintIDPrefix, err)
	}
	return nil
}

// checkResourcesMovable returns an error for each configured resource that does not exist in
// Pacemaker, or is a clone that cannot be promoted.
func (c *Config) checkResourcesMovable(status *element) (errs error) {
	for _, id := range c.Resources {
		if r := status.findResource(id); r == nil {
			errs = errors.Join(errs,
				fmt.Errorf("there is no resource %s in Pacemaker. Fix `resources` in agent.yaml", id))
		} else if r.XMLName.Local == "clone" && !r.isPromotable() {
			errs = errors.Join(errs, fmt.Errorf("%s cannot be moved, because it is a clone that is not promotable. "+
				"Remove it from `resources` in agent.yaml", id))
		}
	}
	return errs
}

// simulateMove tries the move on a copy of the CIB (Pacemaker's configuration and status). It
// returns an error if a resource would not reach localNode, or would not stay there.
func (c *Config) simulateMove(
	ctx context.Context, cib string, status *element, localNode string, expiry time.Time,
) error {
	// A score of INFINITY promotes an instance whether or not it is fit. For promotable clones, a
	// first trial therefore bans all other nodes, to see whether Pacemaker would choose this node.
	type trial struct{ score, operation string }
	trials := []trial{{"-INFINITY", "ne"}, {"INFINITY", "eq"}}
	isPromotable := func(id string) bool { return status.findResource(id).isPromotable() }
	unpromotable := slices.DeleteFunc(slices.Clone(c.Resources), isPromotable)
	if len(unpromotable) == len(c.Resources) {
		trials = trials[1:]
	}
	for _, t := range trials {
		constraints := c.buildConstraints(status, t.score, t.operation, localNode, expiry)
		sim, err := simulateScheduler(ctx, replaceMoveConstraints(cib, constraints))
		if err != nil {
			return err
		}
		if misplaced := c.resourcesNotOn(sim.after, localNode); len(misplaced) > 0 {
			return fmt.Errorf("a simulation shows that Pacemaker would not run %s on node %s. Look for standby mode, "+
				"maintenance mode, bans, failed actions or missing promotion scores in `crm_mon -1A --include=bans`. "+
				"Check the constraints with `cibadmin -Q -o constraints`",
				strings.Join(misplaced, ", "), localNode)
		}
		// Resource agents set promotion scores while they promote. Only the real move can therefore
		// show whether a promotable clone stays.
		if t.operation == "eq" && len(unpromotable) > 0 {
			subset := &Config{Resources: unpromotable}
			return subset.checkResourcesStay(ctx, sim.resultingCIB, localNode)
		}
	}
	return nil
}

// checkResourcesStay returns an error if a simulation shows that a resource would leave localNode
// once the temporary constraints of the move are removed from the CIB.
func (c *Config) checkResourcesStay(ctx context.Context, cib, localNode string) error {
	sim, err := simulateScheduler(ctx, replaceMoveConstraints(cib, ""))
	if err != nil {
		return err
	}
	if misplaced := c.resourcesNotOn(sim.after, localNode); len(misplaced) > 0 {
		//nolint:staticcheck // The message starts with a proper name.
		return fmt.Errorf("Pacemaker would not keep %s on node %s after the move, because it prefers another node. "+
			"Set resource-stickiness higher than every location score (`crm_simulate -Ls` shows the scores)",
			strings.Join(misplaced, ", "), localNode)
	}
	return nil
}

// waitForResources waits until all resources run on localNode and Pacemaker plans to keep them
// there. It returns the CIB (Pacemaker's configuration and status) of that moment, or an error if
// Pacemaker has given up.
func (c *Config) waitForResources(ctx context.Context, localNode string) (string, error) {
	var previousCIB, simulatedCIB string
	simulatedAt := time.Now()
	for ; ; retry.Sleep(ctx, pollInterval) {
		cib, err := runTool(ctx, "cibadmin", "--query")
		if err != nil {
			return "", err
		}
		// A simulation is expensive, and Pacemaker needs the CPU during a move. Each CIB is
		// simulated at most once, and a CIB that keeps changing only every 3 s.
		stillChanging := cib != previousCIB && time.Since(simulatedAt) < 3*time.Second
		if cib == simulatedCIB || stillChanging {
			previousCIB = cib
			continue
		}
		simulatedCIB = cib
		simulatedAt = time.Now()
		sim, err := simulateScheduler(ctx, cib)
		if err != nil {
			return "", err
		}
		notHereYet := c.resourcesNotOn(sim.before, localNode)
		notPlannedHere := c.resourcesNotOn(sim.after, localNode)
		if len(notHereYet) == 0 && len(notPlannedHere) == 0 {
			return cib, nil
		}
		if len(notPlannedHere) > 0 && !c.hasPendingChanges(sim) {
			return "", fmt.Errorf("the move is incomplete. Pacemaker failed to start %s on node %s. Run `crm_mon -1` "+
				"to see the failures and where the resources run now",
				strings.Join(notPlannedHere, ", "), localNode)
		}
	}
}

// hasPendingChanges reports whether the scheduler still plans to change where one of the configured
// resources is active.
func (c *Config) hasPendingChanges(sim simulation) bool {
	for _, id := range c.Resources {
		current := sim.before.findResource(id).activeNodes()
		planned := sim.after.findResource(id).activeNodes()
		if !slices.Equal(current, planned) {
			return true
		}
	}
	return false
}

// pollInterval is the time between two queries of Pacemaker's state.
const pollInterval = 200 * time.Millisecond

// resourcesNotOn returns the configured resources that are not active on the node, according to the
// given cluster status.
func (c *Config) resourcesNotOn(status *element, node string) []string {
	isOnNode := func(id string) bool { return slices.Contains(status.findResource(id).activeNodes(), node) }
	return slices.DeleteFunc(slices.Clone(c.Resources), isOnNode)
}

// buildConstraints returns the XML of one location constraint for each resource. The score applies
// to the given node if operation is "eq", and to all other nodes if it is "ne". The constraints
// stop applying at expiry.
func (c *Config) buildConstraints(status *element, score, operation, node string, expiry time.Time) (xml string) {
	for _, id := range c.Resources {
		role := ""
		if status.findResource(id).isPromotable() {
			role = ` role="Promoted"`
		}
		xml += fmt.Sprintf(`<rsc_location id="%[1]s" rsc="%s"><rule id="%[1]s-rule" score="%[3]s" boolean-op="and"%s>`+
			`<expression id="%[1]s-node" attribute="#uname" operation="%[5]s" value="%s"/>`+
			`<date_expression id="%[1]s-end" operation="lt" end="%[7]s"/></rule></rsc_location>`,
			constraintIDPrefix+id, id, score, role, operation, node, expiry.UTC().Format("2006-01-02 15:04:05Z"))
	}
	return xml
}
