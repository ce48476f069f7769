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
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/agent/pairproto"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/host"
)

// rollbackTimeout is long enough for a replica to restart.
const rollbackTimeout = 20 * time.Minute

// rollBackAfterFailure rolls back an adoption that failed with cause. It returns an error that
// describes the state of the pair and has the exit code of cause.
func (p *pairAdoption) rollBackAfterFailure(ctx context.Context, cause error) error {
	p.app.printProgress("The adoption failed: %s\nRolling back.", escape.Lines(cause.Error()))
	code := ExitError
	if exit, ok := errors.AsType[*exitError](cause); ok {
		code = exit.code
	} else {
		code = cmp.Or(exitCodes[apiErrorCode(cause)], code)
	}
	p.report.Error = cause.Error()
	p.report.Result = pairRolledBack
	outcome := fmt.Errorf("cluster %s was not adopted, and the changes were rolled back. The cause is above",
		p.report.Cluster)
	if err := p.rollBack(ctx); err != nil {
		p.report.Result = pairRollbackFailed
		outcome = p.incompleteRollbackError(err)
	}
	return errors.Join(p.app.print(p.report, func(io.Writer) {}), &exitError{code, outcome})
}

// incompleteRollbackError returns the error for a rollback that failed. It does not wrap cause,
// because a wrapped API error would replace the exit code.
func (p *pairAdoption) incompleteRollbackError(cause error) error {
	if errors.Is(cause, errFailedOver) {
		return fmt.Errorf("cannot undo the adoption of %s, because %s.\nThe pair is only partly adopted, so "+
			"automatic failover may not work.\nTo see the current primary and any remaining problems, run "+
			"`witnessctl cluster show %[1]s`",
			p.report.Cluster, strings.TrimSuffix(cause.Error(), "."))
	}
	return fmt.Errorf("cannot undo the adoption of %s. The pair may be left without automatic failover.\nThe "+
		"rollback stopped: %s.\nAfter you have fixed this problem, run the same command with --rollback to finish "+
		"the rollback", p.report.Cluster, strings.TrimSuffix(cause.Error(), "."))
}

// rollBackInterrupted runs `cluster adopt --rollback`. It undoes an interrupted adoption from the
// state that the hosts have saved.
func (p *pairAdoption) rollBackInterrupted(ctx context.Context) error {
	current, err := p.app.fetchConfig(ctx)
	if err != nil {
		return err
	}
	p.before = current.Config
	p.primary, p.replica = p.hosts[0], p.hosts[1]
	for i, h := range p.hosts {
		response, err := h.callAgent(ctx, pairproto.StepDiscover)
		if err != nil {
			return err
		}
		// Unfinished is the state that the agent has saved on a host whose adoption was
		// interrupted. It is nil if the adoption has not changed that host.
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
		return p.incompleteRollbackError(err)
	}
	p.report.Result = pairRolledBack
	return p.app.print(p.report, func(w io.Writer) {
		fmt.Fprintf(w, "The adoption of %s was rolled back.\n", p.report.Cluster)
	})
}

// checkUnfinished returns an error unless there is an interrupted adoption to roll back. It keeps
// --rollback from removing a cluster that is in use. The agent of such a cluster runs on a host
// that has no saved state, so a rollback could not stop it.
func (p *pairAdoption) checkUnfinished(ctx context.Context) error {
	name := p.report.Cluster
	if p.before.Cluster(name) == nil {
		if p.primary.isPrepared || p.replica.isPrepared {
			return nil
		}
		return fmt.Errorf("there is no interrupted adoption of %s on these hosts. There is nothing to roll back",
			name)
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
			return fmt.Errorf("cannot roll back the adoption of %s, because the cluster is in use. "+
				"Its member %s is connected to the witnesses. Nothing was "+
				"changed. Use --rollback only to undo an unfinished adoption",
				name, m.Name)
		}
	}
	return nil
}

// rollBack restores the hosts that were changed (isPrepared), and then the configuration of the
// witnesses. If the primary's agent was started, a failover has become possible, so it rules that
// out first. It ignores the cancellation of ctx, so that it also runs after the command was
// interrupted.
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

// checkNoFailover returns an error unless the witnesses confirm that no server other than the
// original primary has ever been primary. The epoch counts promotions: it is 0 before the first
// primary, and 1 for the first primary.
func (p *pairAdoption) checkNoFailover(ctx context.Context) error {
	view, err := p.queryCluster(ctx)
	if err != nil {
		return fmt.Errorf("the witnesses cannot confirm which server is the primary.\nA rollback could cause "+
			"split-brain, so the Quorate agents were left running.\nError: %w",
			withoutServerAdvice(err))
	}
	isFirstPrimary := view.Epoch == 1 && cmp.Or(view.Primary, view.LastPrimary) == p.primary.report.Name
	if view.Epoch == 0 || isFirstPrimary {
		return nil
	}
	return errFailedOver
}

// errFailedOver stops a rollback that a second attempt could not finish either.
var errFailedOver = errors.New("the pair has already failed over.\nA rollback to the original primary could lose " +
	"writes, so the Quorate agents were left running")

// restoreWitnesses removes the cluster, its principals, and the other objects that this run added.
func (p *pairAdoption) restoreWitnesses(ctx context.Context) error {
	current, err := p.app.fetchConfig(ctx)
	if err != nil {
		return err
	}
	name := p.report.Cluster
	spec := current.Config.Cluster(name)
	if spec == nil {
		return nil
	}
	p.app.printProgress("Removing cluster %s from the witnesses.", name)
	access, err := p.app.fetchAccess(ctx)
	if err != nil {
		return err
	}
	for _, m := range spec.Members {
		principal := pairPrincipal(name, m.Name)
		if !slices.ContainsFunc(access.Principals, func(v api.PrincipalView) bool { return v.Name == principal }) {
			continue
		}
		remove := apiCall{method: http.MethodDelete, path: apiPath("access", "principals", principal)}
		remove.query = buildQuery("by", p.app.by, "reason", "rollback of the adoption of "+name)
		if err := p.app.send(ctx, remove, nil); err != nil {
			return err
		}
	}
	added, changed := p.listAdditions(&current.Config)
	if len(changed) > 0 {
		restored := &witness.Config{Hosts: changed}
		// Passing the cluster's name as "confirm" confirms the change, which the witnesses would
		// otherwise refuse as disruptive.
		params := buildQuery("by", p.app.by, "confirm", name)
		if _, err := p.app.patchConfig(ctx, restored, current.Version, params); err != nil {
			return err
		}
	}
	names := buildQuery("name", strings.Join(added, ","), "by", p.app.by, "confirm", name)
	p.app.markEmergency(names)
	var result adminapi.ConfigApplyResponse
	remove := apiCall{method: http.MethodDelete, path: "/v1/config", query: names}
	if err := p.app.send(ctx, remove, &result); err != nil {
		return err
	}
	return pendingChangeError(&result)
}

// listAdditions returns the objects that this run has added, as KIND/NAME, and the previous
// configuration of the hosts that it has changed. It compares the discovered cluster (p.found) with
// the configuration from before the adoption (p.before). With --rollback, nothing was discovered,
// so only the cluster is listed.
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
	for _, s := range unconfiguredSites(p.found.Config.Sites, p.before.Sites) {
		added = append(added, "site/"+s.Name)
	}
	return added, changed
}
