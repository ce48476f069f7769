package cli

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/agent/pairproto"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/health"
)

const pairPollInterval = 250 * time.Millisecond

// executePlan configures the witnesses and both hosts, and then starts the agents, the replica's
// first.
//
// Everything that can be checked without an agent is checked before the primary's agent starts,
// because from then on the primary depends on the witnesses.
func (p *pairAdoption) executePlan(ctx context.Context) error {
	p.app.printProgress("Configuring cluster %s on the witnesses.", p.report.Cluster)
	if _, err := p.app.registerCluster(ctx, p.found, p.options.bmcs, false); err != nil {
		return err
	}
	if err := p.issueCredentials(ctx); err != nil {
		return err
	}
	replicaFirst := []*pairHost{p.replica, p.primary}
	for _, h := range replicaFirst {
		// The flag is set before the step, so that a rollback also restores a host on which the
		// step fails halfway.
		h.isPrepared = true
		if err := p.runStep(ctx, h, pairproto.StepPrepare, "Configuring"); err != nil {
			return err
		}
	}
	for _, h := range replicaFirst {
		if err := p.runStep(ctx, h, pairproto.StepVerify, "Verifying"); err != nil {
			return err
		}
	}
	if err := p.startAgent(ctx, p.replica, p.checkReplicaReports); err != nil {
		return err
	}
	if p.primary.request.Engine == pairproto.Redis {
		const progress = "Telling any Sentinels to stop monitoring"
		if err := p.runStep(ctx, p.primary, pairproto.StepLeaveSentinels, progress); err != nil {
			return err
		}
	}
	if err := p.startAgent(ctx, p.primary, p.checkAdopted); err != nil {
		return err
	}
	p.deleteRollbackState(ctx)
	return nil
}

// deleteRollbackState deletes the state that the hosts have saved for a rollback. A failure is not
// a reason to undo an adoption that works.
func (p *pairAdoption) deleteRollbackState(ctx context.Context) {
	for _, h := range p.hosts {
		if _, err := h.callAgent(ctx, pairproto.StepFinish); err != nil {
			p.app.printProgress("Warning: the adoption succeeded, but the rollback data on %s could not be deleted. "+
				"Cause: %s",
				h.report.Name, err)
		}
	}
}

// runStep runs one adoption step on a host, and returns an error if the step finds a problem. It
// prints activity as a progress message, and any warnings that the plan did not include.
func (p *pairAdoption) runStep(ctx context.Context, h *pairHost, step pairproto.Step, activity string) error {
	p.app.printProgress("%s %s.", activity, h.report.Name)
	response, err := h.callAgent(ctx, step)
	if err != nil {
		return err
	}
	for _, warning := range response.Warnings {
		if !slices.Contains(h.report.Warnings, warning) {
			writeLinesf(newEscapingWriter(p.app.err), "Warning for host %s: %s\n", h.report.Name, warning)
		}
	}
	h.report.Add(pairproto.Findings{Problems: response.Problems, Warnings: response.Warnings})
	var problems []error
	for _, problem := range response.Problems {
		problems = append(problems, fmt.Errorf("host %s reports a problem.\n  %s", h.report.Name, problem))
	}
	return errors.Join(problems...)
}

// issueCredentials puts a certificate and a new shared replication password into the request of
// each host. Each certificate is valid only for the host's own member.
func (p *pairAdoption) issueCredentials(ctx context.Context) error {
	// The suffix satisfies password policies that require every class of characters.
	replicationPassword := rand.Text() + "qr-47"
	for _, h := range p.hosts {
		principal := pairPrincipal(p.report.Cluster, h.report.Name)
		if err := p.app.ensureMemberPrincipal(ctx, principal, p.report.Cluster, h.report.Name); err != nil {
			return err
		}
		key, answer, err := p.app.requestCertificate(ctx, api.CertRequest{Name: principal, By: p.app.by})
		if err != nil {
			return err
		}
		secret, err := pki.EncodeKey(key)
		if err != nil {
			return err
		}
		h.request.Witnesses = answer.Servers
		h.request.CA = answer.CA
		h.request.Credential = pairproto.Credential{Certificate: answer.Cert, Key: string(secret)}
		h.request.ReplicationPassword = replicationPassword
	}
	return nil
}

// queryCluster returns the current state of the cluster. The read is consistent, so it requires a
// quorum.
func (p *pairAdoption) queryCluster(ctx context.Context) (*adminapi.ClusterView, error) {
	var body adminapi.ClusterOverview
	err := p.app.get(ctx, apiPath("clusters", p.report.Cluster, "overview"), buildQuery("consistent", "1"), &body)
	return &body.Cluster, err
}

// startAgent starts an agent and waits until the witnesses' view of the cluster passes a check.
func (p *pairAdoption) startAgent(ctx context.Context, h *pairHost, check func(*adminapi.ClusterView) error) error {
	// The flag is set first, so that a rollback assumes a running agent even if the step fails.
	h.isAgentStarted = true
	if err := p.runStep(ctx, h, pairproto.StepStartAgent, "Starting the agent on"); err != nil {
		return err
	}
	timeout := p.options.pair.timeout
	for deadline := time.Now().Add(timeout); ; {
		view, err := p.queryCluster(ctx)
		if err == nil {
			err = check(view)
		}
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("the pair did not become ready within %s after the agent on %s was started.\n  %w\n"+
				"  For details, run `journalctl -u witness-agent` on both hosts",
				timeout, h.report.Name, withoutServerAdvice(err))
		}
		if !retry.Sleep(ctx, pairPollInterval) {
			return errors.New("the command was interrupted")
		}
	}
}

// findMemberView returns the named member of a cluster, or a member with the role "absent" if the
// cluster has no such member.
func findMemberView(view *adminapi.ClusterView, name string) api.MemberView {
	for _, m := range view.Members {
		if m.Name == name {
			return m
		}
	}
	return api.MemberView{Name: name, Role: api.RoleAbsent}
}

// checkReplicaReports returns an error until the replica's agent has reported a replication
// position to the witnesses.
func (p *pairAdoption) checkReplicaReports(view *adminapi.ClusterView) error {
	replica := findMemberView(view, p.replica.report.Name)
	if replica.Role == api.RoleAbsent || len(replica.Position) == 0 {
		return fmt.Errorf("replica %s has not reported its replication position yet. Current state: %s",
			replica.Name, cmp.Or(replica.IneligibleReason, view.Health.Reason))
	}
	return nil
}

// checkAdopted returns an error unless the original primary holds the cluster's first lease (epoch
// 1) and the replica could take over. The witnesses accept a replica only after it has followed the
// primary in this epoch. On success, checkAdopted records the health status in the report.
func (p *pairAdoption) checkAdopted(view *adminapi.ClusterView) error {
	primary, replica := p.primary.report.Name, findMemberView(view, p.replica.report.Name)
	switch {
	case view.Primary != primary || view.Epoch != 1:
		return fmt.Errorf("the witnesses have not registered %s as the initial primary. Current state: %s",
			primary, view.Health.Reason)
	case !replica.Ready:
		return fmt.Errorf("replica %s is not ready to take over as the primary: %s",
			replica.Name, cmp.Or(replica.IneligibleReason, view.Health.Reason))
	case !isSteady(view.Health):
		return fmt.Errorf("%s (health status %q)", view.Health.Reason, view.Health.Status)
	case p.report.Replication == "sync" && view.Mode != api.ModeSync:
		return fmt.Errorf("%s does not replicate synchronously yet, although the replication mode is `sync`", primary)
	}
	p.report.Health = &view.Health
	return nil
}

// isSteady reports whether the primary is serving, and the cluster would survive the failure of its
// host. Full protection is not required, because the fence devices of a new cluster are still
// untested.
func isSteady(h health.Health) bool {
	return h.Status == health.Protected || h.Status == health.Partial
}
