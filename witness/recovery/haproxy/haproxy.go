// Package haproxy drains the primary in HAProxy before a switchover, and routes clients to the new
// primary as soon as it is writable. It uses the runtime API. See
// docs/guides/connection-draining.md.
//
// The driver only anticipates what HAProxy's own checks would find a little later. It leaves no
// server in a state that those checks would not end, so HAProxy still follows a failover without a
// plan.
package haproxy

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/options"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drain"
)

// Driver runs the recovery plan steps "check" and "drain" on one or more HAProxy instances that
// have the same backends.
type Driver struct {
	dial         drain.Dial
	addresses    []string
	backends     []string
	drainTimeout time.Duration
}

// Open returns a driver for an endpoint's settings. It reports all invalid settings in one error,
// and does not connect to HAProxy.
func Open(dial drain.Dial, settings map[string]string) (*Driver, error) {
	d := &Driver{dial: dial, drainTimeout: time.Second}
	var address, backend string
	errs := &options.Errors{Driver: recovery.DriverHAProxy}
	errs.Parse(settings, options.Fields{"address": &address, "backend": &backend, "drain_timeout": &d.drainTimeout})
	d.addresses = drain.ParseAddresses(errs, address)
	d.backends = drain.ParseNames(errs, "backend", backend)
	return d, errs.Err()
}

// RunStep implements [recovery.Driver]. It runs a check, or begins or ends a drain, on all HAProxy
// instances in parallel. Errors other than drain.PermanentError are retried until ctx ends.
func (d *Driver) RunStep(ctx context.Context, input recovery.StepInput) recovery.Outcome {
	run := (*job).endDrain
	switch {
	case input.Step.Kind == recovery.StepCheck:
		run = (*job).checkConfiguration
	case input.Step.Kind != recovery.StepDrain:
		return recovery.Outcome{Text: "an HAProxy endpoint does not support steps of kind " + input.Step.Kind}
	case input.Step.Action == recovery.DrainBegin:
		run = (*job).beginDrain
	}
	step := drain.NewStep(input)
	return step.RunOnAll(ctx, "HAProxy", d.addresses, func(ctx context.Context, address string) (_ string, err error) {
		j := &job{Driver: d, step: step}
		if j.api, j.oldWorkers, err = (api{dial: d.dial, address: address}).listWorkers(ctx); err != nil {
			return "", err
		}
		return run(j, ctx)
	})
}

// job is one attempt to run a step on one HAProxy. api addresses the current HAProxy process.
// oldWorkers addresses the processes that a reload has replaced but that still have sessions. Only
// HAProxy's master CLI can reach those, and api.prefix is set only for that CLI.
type job struct {
	*Driver
	step       *drain.Step
	api        api
	oldWorkers []api
}

// listServers returns the servers of the configured backends in one HAProxy process. The field
// followsResolver means that a DNS resolver decides which member a server connects to. The method
// clears it for a server that stands for a fixed member although it has a resolver. That is the
// case if its name is that of a member's own host, or if it has a health check and its backend has
// a server for another member.
func (j *job) listServers(ctx context.Context, a api) ([]server, error) {
	servers, err := a.listServers(ctx, j.backends)
	for i, s := range servers {
		hasSibling := slices.ContainsFunc(servers, func(other server) bool {
			return other.backend == s.backend && j.memberOf(other) != "" && j.memberOf(other) != j.memberOf(s)
		})
		if j.step.MemberAt(s.fqdn, s.port).Member != "" || s.hasHealthCheck && hasSibling {
			servers[i].followsResolver = false
		}
	}
	return servers, err
}

// memberOf returns the member to which a server connects, or "". It matches by address first, and
// then by the server's name.
func (j *job) memberOf(s server) string {
	if m := j.step.MemberAt(s.address, s.port); m.Member != "" {
		return m.Member
	}
	if slices.ContainsFunc(j.step.Members, func(m recovery.MemberLocation) bool { return m.Member == s.name }) {
		return s.name
	}
	return ""
}

// isNonPrimary reports whether a server connects to a member other than the primary. It returns
// false if the member or the primary is unknown.
func (j *job) isNonPrimary(s server) bool {
	member, primary := j.memberOf(s), j.step.Primary.Member
	return member != "" && primary != "" && member != primary
}

// isPrimary reports whether a server connects to the current primary.
func (j *job) isPrimary(s server) bool {
	return j.step.Primary.Member != "" && j.memberOf(s) == j.step.Primary.Member
}

// filterServers returns a new slice with the servers for which keep returns true.
func filterServers(servers []server, keep func(server) bool) []server {
	return slices.DeleteFunc(slices.Clone(servers), func(s server) bool { return !keep(s) })
}

// checkConfiguration runs the step "check". It returns an error if HAProxy does not accept
// commands, or if its clients would not follow a change of the primary.
func (j *job) checkConfiguration(ctx context.Context) (string, error) {
	level, err := j.api.query(ctx, "show cli level")
	if err != nil {
		return "", err
	}
	if level != "admin" {
		return "", drain.PermanentError(fmt.Sprintf("the stats socket has level %.20q and does not accept changes. "+
			"Set `level admin` on the socket in haproxy.cfg", level))
	}
	servers, err := j.listServers(ctx, j.api)
	if err != nil {
		return "", err
	}
	for _, s := range servers {
		if err := j.checkServer(s); err != nil {
			return "", err
		}
	}
	for _, backend := range j.backends {
		backendServers := filterServers(servers, func(s server) bool { return s.backend == backend })
		if err := j.checkBackend(backend, backendServers); err != nil {
			return "", err
		}
	}
	// An unplanned step follows the loss of a primary, and is not blocked for this reason.
	if j.mayMissOldSessions(servers, j.step.Primary.Member) && !j.step.IsUnplanned() {
		return "", drain.PermanentError(oldSessionsWarning)
	}
	return "is ready to redirect clients to a new primary", j.checkReachable(ctx, servers, j.step.Target.Member)
}

const oldSessionsWarning = "some clients could stay connected to the former primary. Quorate uses the stats socket, " +
	"which cannot close sessions from before an HAProxy reload. Set the endpoint's `address` to HAProxy's master CLI " +
	"instead. If HAProxy forwards to PgBouncer, you can also add a pgbouncer endpoint. See " +
	"docs/guides/connection-draining.md"

// mayMissOldSessions reports whether nothing would end the sessions of a replaced HAProxy process
// on a member. PostgreSQL ends its own sessions when it is demoted, but a pooler keeps its clients.
func (j *job) mayMissOldSessions(servers []server, member string) bool {
	if isMasterCLI := j.api.prefix != ""; isMasterCLI || !j.step.IsPatroni {
		return false
	}
	return slices.ContainsFunc(servers, func(s server) bool {
		m := j.step.MemberAt(s.address, s.port)
		// A server without a port uses the port to which the client has connected.
		leadsToPooler := m.Port != 0 && s.port != "0" && s.port != strconv.Itoa(int(m.Port))
		isCovered := m.Fenced || j.step.HasPooler(m)
		return m.Member == member && leadsToPooler && !isCovered
	})
}

// checkReachable returns an error if HAProxy's health check cannot connect to a member. HAProxy
// would mark the server down again soon after `health up`. This applies only to Patroni, because
// other services may close their port on a standby.
func (j *job) checkReachable(ctx context.Context, servers []server, member string) error {
	if !j.step.IsPatroni || member == "" {
		return nil
	}
	connectionErrors := []string{"SOCKERR", "L4TOUT", "L4CON", "L6TOUT", "L6RSP"} // See management.txt, section 9.1.
	isCheckedServerOfMember := func(s server) bool {
		return s.hasHealthCheck && !s.followsResolver && j.memberOf(s) == member
	}
	for _, s := range filterServers(servers, isCheckedServerOfMember) {
		status, err := j.api.readStatistic(ctx, s, "check_status")
		if err != nil {
			return err
		}
		if status = strings.TrimPrefix(status, "* "); slices.Contains(connectionErrors, status) {
			return fmt.Errorf("the health check cannot connect to member %[1]s (%[2]s). That member would receive no "+
				"clients. Check the port and TLS settings of server %[3]s in haproxy.cfg. Also check for a firewall "+
				"between HAProxy and %[1]s", member, status, s)
		}
	}
	return nil
}

// checkServer returns an error if the server of a member would not receive clients exactly while
// that member is the primary. Servers that an agent check or a resolver controls are not examined.
func (j *job) checkServer(s server) error {
	member := j.memberOf(s)
	switch {
	case member == "" || s.hasAgentCheck || s.followsResolver:
	case !s.hasHealthCheck && s.fqdn != "" && j.step.MemberAt(s.fqdn, s.port).Member == "":
		return drain.PermanentError(fmt.Sprintf("server %[1]s resolves its DNS name only at startup. The name is "+
			"%[3]s. After a change of primary, clients would still go to %[2]s. Add `resolvers` to that server line "+
			"in haproxy.cfg. See docs/guides/client-routing.md", s, member, s.fqdn))
	case !s.hasHealthCheck:
		return drain.PermanentError(fmt.Sprintf("server %s has no health check, so it could receive writes while it "+
			"is a replica. Add a health check that passes only on the primary. See docs/guides/client-routing.md", s))
	case s.inMaintenance && member == j.step.Target.Member:
		return drain.PermanentError(fmt.Sprintf("server %s is in maintenance mode and would receive no clients. "+
			"Run `set server %[1]s state ready` on HAProxy's stats socket", s))
	case s.usable && j.isNonPrimary(s) && !j.step.IsUnplanned():
		// This is retried, because all servers count as up between a reload and their first check.
		return fmt.Errorf("server %s is marked up, although member %s is not the primary. Writes could go to a "+
			"replica. Configure a health check that passes only on the primary, for example with `option httpchk GET "+
			"/primary`", s, member)
	}
	return nil
}

// checkBackend returns an error if a backend has no server for the target of the switchover or for
// the current primary. A backend with a server that follows a resolver needs neither.
func (j *job) checkBackend(backend string, servers []server) error {
	if slices.ContainsFunc(servers, func(s server) bool { return s.followsResolver }) {
		return nil
	}
	// Without a server for the primary, the driver could not end the sessions on it.
	for _, m := range []recovery.MemberLocation{j.step.Target, j.step.Primary} {
		if m.Member != "" && !slices.ContainsFunc(servers, func(s server) bool { return j.memberOf(s) == m.Member }) {
			return drain.PermanentError(fmt.Sprintf("backend %[1]s has no server for member %[3]s. Quorate looked "+
				"for a server with the address %[2]s or the name %[3]s. If the server is missing, add it to that "+
				"backend. If it uses another address, add that address to host %[4]s in Quorate's configuration. See "+
				"docs/guides/connection-draining.md",
				backend, m.Address, m.Member, m.Host))
		}
	}
	return nil
}

// beginDrain stops new sessions to the primary, and gives the open ones a moment to end. It does
// not require that they end, because connection pools keep their sessions.
func (j *job) beginDrain(ctx context.Context) (string, error) {
	isDrainable := func(s server) bool { return j.isPrimary(s) && !s.inMaintenance } // "drain" would end a maintenance.
	servers, err := j.listServers(ctx, j.api)
	servers = filterServers(servers, isDrainable)
	if err != nil || len(servers) == 0 {
		return "has nothing to drain. Its server entry for the primary is in maintenance or missing. If you did not " +
			"expect that, check the backend", err
	}
	for _, s := range servers {
		if err := j.api.runCommands(ctx, "set server "+s.String()+" state drain"); err != nil {
			return "", err
		}
	}
	after, err := j.listServers(ctx, j.api)
	if err != nil {
		return "", err
	}
	// A server with an agent check is exempt, because the agent's next response ends the drain.
	acceptsSessions := func(s server) bool { return j.isPrimary(s) && s.usable && !s.hasAgentCheck }
	if open := filterServers(after, acceptsSessions); len(open) > 0 {
		return "", fmt.Errorf("server %s still receives new sessions after `set server %[1]s state drain`", open[0])
	}
	return j.waitForSessions(ctx, servers)
}

// waitForSessions waits for the sessions on drained servers to end, but only while their number
// keeps changing. New clients are rejected in the meantime, so waiting for the idle sessions of a
// connection pool would prolong their outage for nothing.
func (j *job) waitForSessions(ctx context.Context, servers []server) (string, error) {
	const idle = 4 * drain.PollInterval
	deadline := time.Now().Add(j.step.DrainTimeout(j.drainTimeout))
	last, changed := -1, time.Now()
	for {
		open, err := j.api.countSessions(ctx, servers)
		if err != nil {
			return "", err
		}
		if open != last {
			last = open
			changed = time.Now()
		}
		isOver := open == 0 || time.Since(changed) > idle || time.Now().After(deadline)
		if isOver || !retry.Sleep(ctx, drain.PollInterval) {
			return fmt.Sprintf("sends no new sessions to %s. That member still has %s",
				j.step.Primary.Member, textutil.FormatCount(open, "open session")), nil
		}
	}
}

// endDrain ends the drain, routes clients to the current primary, and closes the sessions on other
// members. It returns an error until only the primary has clients. The caller retries, because
// agent checks and resolvers need time to follow.
func (j *job) endDrain(ctx context.Context) (string, error) {
	servers, err := j.listServers(ctx, j.api)
	if err != nil {
		return "", err
	}
	if err := j.api.runCommands(ctx, j.routingCommands(servers)...); err != nil {
		return "", err
	}
	if servers, err = j.listServers(ctx, j.api); err != nil {
		return "", err
	}
	if drained := filterServers(servers, j.isDrainedMember); len(drained) > 0 {
		return "", fmt.Errorf("server %s is still draining after `set server %[1]s state ready`", drained[0])
	}
	primary := j.step.Primary.Member
	if primary == "" {
		return "is no longer draining any server", nil
	}
	if wrong := filterServers(servers, func(s server) bool { return s.usable && j.isNonPrimary(s) }); len(wrong) > 0 {
		return "", fmt.Errorf("server %s still receives clients although the primary is %s. "+
			"Check the server's health check or resolver",
			wrong[0], primary)
	}
	for _, backend := range j.backends {
		servesPrimary := func(s server) bool { return s.backend == backend && s.usable && j.isPrimary(s) }
		if !slices.ContainsFunc(servers, servesPrimary) {
			return "", fmt.Errorf("backend %s has no usable server entry for %s. "+
				"Run `show servers state` on HAProxy's stats socket to see why", backend, primary)
		}
	}
	j.step.RecordEffect()
	if err := j.endOtherSessions(ctx, servers); err != nil {
		return "", err
	}
	text := "sends clients to " + primary
	if j.mayMissOldSessions(servers, j.step.PreviousPrimary) {
		j.step.MarkUnconfirmed()
		text += ". However, " + oldSessionsWarning
	}
	return text, j.checkReachable(ctx, servers, primary)
}

// isDrainedMember reports whether a server is drained and leads to a member of the cluster. The
// driver leaves the drain of any other server alone.
func (j *job) isDrainedMember(s server) bool {
	return s.drained && (j.memberOf(s) != "" || s.followsResolver)
}

// routingCommands returns the commands that end a drain. The other servers go down first, before
// their drain ends and before the primary comes up.
func (j *job) routingCommands(servers []server) []string {
	var first, then []string
	for _, s := range servers {
		set := "set server " + s.String()
		if j.isNonPrimary(s) {
			if s.hasHealthCheck && s.running && !s.followsResolver {
				first = append(first, set+" health down")
			}
			first = append(first, "shutdown sessions server "+s.String())
		}
		// An agent uses maintenance to say "not the primary". Without an agent, an operator has set
		// it.
		isMaintainedByAgent := s.inMaintenance && s.hasAgentCheck
		if j.isDrainedMember(s) || j.isPrimary(s) && isMaintainedByAgent {
			then = append(then, set+" state ready")
		}
		if j.isPrimary(s) && s.hasHealthCheck && !s.running {
			then = append(then, set+" health up")
		}
	}
	return append(first, then...)
}

// endOtherSessions shuts down the sessions on members other than the primary that the routing
// commands do not reach: those of replaced workers, and those of servers that follow a resolver. It
// returns an error while any session on such a member is still in use.
func (j *job) endOtherSessions(ctx context.Context, servers []server) error {
	open, err := j.countClients(ctx, filterServers(servers, j.isNonPrimary))
	if err != nil {
		return err
	}
	workers := j.oldWorkers
	if slices.ContainsFunc(servers, func(s server) bool { return s.followsResolver }) {
		workers = append(slices.Clone(workers), j.api)
	}
	for _, worker := range workers {
		n, err := j.shutDownByAddress(ctx, worker)
		if err != nil {
			return err
		}
		open += n
	}
	if open > 0 {
		return fmt.Errorf("some clients are still connected to a member that is not the primary (%s). Run `show "+
			"sess` on HAProxy's stats socket to list the sessions", textutil.FormatCount(open, "session"))
	}
	return nil
}

// countClients returns the number of sessions on the given servers that a client can still use.
func (j *job) countClients(ctx context.Context, servers []server) (int, error) {
	open, err := j.api.countSessions(ctx, servers)
	if err != nil || open == 0 {
		return open, err
	}
	sessions, err := j.api.listSessions(ctx)
	for _, s := range sessions {
		isItsServer := func(candidate server) bool { return candidate.String() == s.server.String() }
		if !s.isInUse() && slices.ContainsFunc(servers, isItsServer) {
			open--
		}
	}
	return max(open, 0), err
}

// shutDownByAddress asks a worker to end its sessions on members other than the primary, and
// returns how many of them were in use.
func (j *job) shutDownByAddress(ctx context.Context, worker api) (inUse int, err error) {
	sessions, err := worker.listSessions(ctx)
	var commands []string
	for _, s := range sessions {
		if slices.Contains(j.backends, s.server.backend) && j.isNonPrimary(s.server) {
			commands = append(commands, "shutdown session "+s.id)
			if s.isInUse() {
				inUse++
			}
		}
	}
	const perConnection = 100 // A command line must fit into one buffer.
	for batch := range slices.Chunk(commands, perConnection) {
		if err == nil { // A session may have ended in the meantime, so the response is ignored.
			_, err = worker.query(ctx, strings.Join(batch, "; "+worker.prefix))
		}
	}
	return inUse, err
}
