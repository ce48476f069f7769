package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/agent/pairproto"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/host"
)

// rollbackTimeout is long enough for a replica to restart.
const rollbackTimeout = 20 * time.Minute

// fail rolls back after an error, and returns an error that says what state the pair is in.
func (p *pairAdoption) fail(ctx context.Context, cause error) error {
	p.app.say("The adoption failed. Cause: %s\nRolling back.", escape.Lines(cause.Error()))
	code := ExitError
	if exit, ok := errors.AsType[*exitError](cause); ok {
		code = exit.code
	} else {
		code = cmp.Or(exitCodes[codeOf(cause)], code)
	}
	p.report.Error = cause.Error()
	p.report.Result = pairRolledBack
	outcome := fmt.Errorf("%s was not adopted, and the changes were rolled back. The cause is above", p.report.Cluster)
	if err := p.rollBack(ctx); err != nil {
		p.report.Result = pairRollbackFailed
		outcome = p.incompleteRollback(err)
	}
	return errors.Join(p.app.print(p.report, func(io.Writer) {}), &exitError{code, outcome})
}

// incompleteRollback does not wrap its cause, because an API error would replace the exit code.
func (p *pairAdoption) incompleteRollback(cause error) error {
	return fmt.Errorf("the rollback of %s is incomplete, and the pair may have no automatic failover.\n  %s\n"+
		"To continue the rollback, run the same command with --rollback", p.report.Cluster, cause.Error())
}

// rollBackInterrupted undoes an adoption from the state that the hosts have saved.
func (p *pairAdoption) rollBackInterrupted(ctx context.Context) error {
	current, err := p.app.config(ctx)
	if err != nil {
		return err
	}
	p.before = current.Config
	p.primary, p.replica = p.hosts[0], p.hosts[1]
	for i, h := range p.hosts {
		response, err := h.call(ctx, pairproto.StepDiscover)
		if err != nil {
			return err
		}
		saved := response.Unfinished
		if saved == nil {
			continue
		}
		h.report.Name = saved.Member
		h.isPrepared = true
		h.isAgentStarted = saved.AgentStarted
		p.primary, p.replica = p.hosts[1-i], h
		if saved.WasPrimary {
			p.primary, p.replica = h, p.hosts[1-i]
		}
	}
	if err := p.checkUnfinished(ctx); err != nil {
		return err
	}
	if err := p.rollBack(ctx); err != nil {
		return p.incompleteRollback(err)
	}
	p.report.Result = pairRolledBack
	return p.app.print(p.report, func(w io.Writer) {
		fmt.Fprintf(w, "The adoption of %s was rolled back.\n", p.report.Cluster)
	})
}

// checkUnfinished keeps --rollback away from a cluster that is in use. The agent of such a cluster
// runs on a host that has no saved state, so a rollback could not stop it.
func (p *pairAdoption) checkUnfinished(ctx context.Context) error {
	name := p.report.Cluster
	if p.before.Cluster(name) == nil {
		if p.primary.isPrepared || p.replica.isPrepared {
			return nil
		}
		return fmt.Errorf("there is no interrupted adoption of %s on these hosts, so there is nothing to roll back", name)
	}
	view, err := p.queryCluster(ctx)
	if err != nil {
		return err
	}
	for _, m := range view.Members {
		isSaved := slices.ContainsFunc(p.hosts[:], func(h *pairHost) bool {
			return h.isPrepared && h.report.Name == m.Name
		})
		if !isSaved && m.Role != api.RoleAbsent {
			return fmt.Errorf("cannot roll back %s, because it is in use on %s. Nothing was changed. "+
				"--rollback can undo only an interrupted adoption, and none was found on that host",
				name, m.Name)
		}
	}
	return nil
}

// rollBack also runs after the command was interrupted.
func (p *pairAdoption) rollBack(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), rollbackTimeout)
	defer cancel()
	if p.primary.isAgentStarted {
		if err := p.preventFailover(ctx); err != nil {
			return err
		}
	}
	var failures []error
	for _, h := range []*pairHost{p.primary, p.replica} {
		if h.isPrepared {
			failures = append(failures, p.runStep(ctx, h, pairproto.StepRestore, "Restoring"))
		}
	}
	if err := errors.Join(failures...); err != nil {
		return err
	}
	return p.restoreWitnesses(ctx)
}

// preventFailover stops the replica's agent, and confirms that the replica was never promoted. The
// rollback reopens the original primary without a lease, which would cause split-brain otherwise.
func (p *pairAdoption) preventFailover(ctx context.Context) error {
	if err := p.checkNoFailover(ctx); err != nil {
		return err
	}
	if err := p.runStep(ctx, p.replica, pairproto.StepStopAgent, "Stopping the agent on"); err != nil {
		return err
	}
	if err := p.checkNoFailover(ctx); err != nil {
		return errors.Join(err, p.runStep(ctx, p.replica, pairproto.StepStartAgent, "Restarting the agent on"))
	}
	return nil
}

func (p *pairAdoption) checkNoFailover(ctx context.Context) error {
	view, err := p.queryCluster(ctx)
	if err != nil {
		return fmt.Errorf("the rollback stopped, because the witnesses cannot confirm which server is the primary. "+
			"Continuing could cause split-brain. The agents keep running. Cause: %w", err)
	}
	isFirstPrimary := view.Epoch == 1 && cmp.Or(view.Primary, view.LastPrimary) == p.primary.report.Name
	if view.Epoch == 0 || isFirstPrimary {
		return nil
	}
	return fmt.Errorf("the rollback stopped, because the cluster has failed over since the adoption began. "+
		"Continuing could lose writes. The agents keep running. Check the cluster with `witnessctl cluster show %s`", view.Name)
}

// restoreWitnesses removes the cluster, its principals, and the other objects that this run added.
func (p *pairAdoption) restoreWitnesses(ctx context.Context) error {
	current, err := p.app.config(ctx)
	if err != nil {
		return err
	}
	name := p.report.Cluster
	spec := current.Config.Cluster(name)
	if spec == nil {
		return nil
	}
	p.app.say("Removing %s from the witnesses.", name)
	access, err := p.app.access(ctx)
	if err != nil {
		return err
	}
	for _, m := range spec.Members {
		principal := pairPrincipal(name, m.Name)
		if !slices.ContainsFunc(access.Principals, func(v api.PrincipalView) bool { return v.Name == principal }) {
			continue
		}
		remove := call{method: http.MethodDelete, path: path("access", "principals", principal)}
		remove.query = query("by", p.app.by, "reason", "rollback of the adoption of "+name)
		if err := p.app.send(ctx, remove, nil); err != nil {
			return err
		}
	}
	added, changed := p.listAdditions(&current.Config)
	if len(changed) > 0 {
		restored := &witness.Config{Hosts: changed}
		if _, err := p.app.patch(ctx, restored, current.Version, query("by", p.app.by, "confirm", name)); err != nil {
			return err
		}
	}
	names := query("name", strings.Join(added, ","), "by", p.app.by, "confirm", name)
	return p.app.send(ctx, call{method: http.MethodDelete, path: "/v1/config", query: names}, nil)
}

// listAdditions returns the objects that this run has added, as KIND/NAME, and the earlier form of
// the hosts that it has changed.
func (p *pairAdoption) listAdditions(current *witness.Config) (added []string, changed []host.Host) {
	added = []string{"cluster/" + p.report.Cluster}
	if p.found == nil {
		return added, nil
	}
	for _, h := range p.found.Config.Hosts {
		isSame := func(other host.Host) bool { return other.Name == h.Name }
		before, now := slices.IndexFunc(p.before.Hosts, isSame), slices.IndexFunc(current.Hosts, isSame)
		if before < 0 {
			added = append(added, "host/"+h.Name)
		} else if now >= 0 && !reflect.DeepEqual(p.before.Hosts[before], current.Hosts[now]) {
			changed = append(changed, p.before.Hosts[before])
		}
	}
	for _, d := range p.found.Config.Devices {
		if !slices.ContainsFunc(p.before.Devices, func(other host.Device) bool { return other.Name == d.Name }) {
			added = append(added, "device/"+d.Name)
		}
	}
	for _, s := range newSites(p.found.Config.Sites, p.before.Sites) {
		added = append(added, "site/"+s.Name)
	}
	return added, changed
}
