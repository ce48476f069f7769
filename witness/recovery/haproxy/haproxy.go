// Package haproxy drains the primary in HAProxy before a switchover, and routes clients to the new
// primary as soon as it is writable. It uses the runtime API. See docs/guides/connection-draining.md.
//
// The driver only anticipates what HAProxy's own checks would find a little later. It leaves no server
// in a state that those checks would not end, so HAProxy still follows a failover without a plan.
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

// Driver runs the steps check and drain on one or more HAProxies that have the same backends.
type Driver struct {
	dial      drain.Dial
	addresses []string
	backends  []string
	wait      time.Duration
}

// Open returns all errors in the settings at once, and connects to nothing.
func Open(dial drain.Dial, settings map[string]string) (*Driver, error) {
	d := &Driver{dial: dial, wait: time.Second}
	var address, backend string
	faults := &options.Errors{Driver: recovery.DriverHAProxy}
	faults.Parse(settings, options.Fields{"address": &address, "backend": &backend, "drain_timeout": &d.wait})
	d.addresses = drain.ParseAddresses(faults, address)
	d.backends = drain.ParseNames(faults, "backend", backend)
	return d, faults.Err()
}

// RunStep implements [recovery.Driver].
func (d *Driver) RunStep(ctx context.Context, w recovery.StepInput) recovery.Outcome {
	run := (*job).end
	switch {
	case w.Step.Kind == recovery.StepCheck:
		run = (*job).check
	case w.Step.Kind != recovery.StepDrain:
		return recovery.Outcome{Text: "an HAProxy endpoint does not support steps of kind " + w.Step.Kind}
	case w.Step.Action == recovery.DrainBegin:
		run = (*job).begin
	}
	step := drain.NewStep(w)
	return step.RunOnAll(ctx, "HAProxy", d.addresses, func(ctx context.Context, address string) (_ string, err error) {
		j := &job{Driver: d, step: step}
		if j.api, j.oldWorkers, err = (api{dial: d.dial, address: address}).workers(ctx); err != nil {
			return "", err
		}
		return run(j, ctx)
	})
}

// job is one attempt to run a step on one HAProxy.
type job struct {
	*Driver
	step       *drain.Step
	api        api
	oldWorkers []api
}

// servers lists the servers of a process. A name that a resolver looks up does not make a server
// floating if it is the name of a member's own host.
func (j *job) servers(ctx context.Context, a api) ([]server, error) {
	servers, err := a.servers(ctx, j.backends)
	for i, s := range servers {
		hasSibling := slices.ContainsFunc(servers, func(other server) bool {
			return other.backend == s.backend && j.memberOf(other) != "" && j.memberOf(other) != j.memberOf(s)
		})
		if j.step.MemberAt(s.fqdn, s.port).Member != "" || s.checked && hasSibling {
			servers[i].floating = false
		}
	}
	return servers, err
}

// memberOf returns the member that a server connects to, by its address or else by its name, or "".
func (j *job) memberOf(s server) string {
	if m := j.step.MemberAt(s.address, s.port); m.Member != "" {
		return m.Member
	}
	if slices.ContainsFunc(j.step.Members, func(m recovery.MemberLocation) bool { return m.Member == s.name }) {
		return s.name
	}
	return ""
}

// isOther reports whether a server connects to a member that is not the primary.
func (j *job) isOther(s server) bool {
	member, holder := j.memberOf(s), j.step.Primary.Member
	return member != "" && holder != "" && member != holder
}

func (j *job) isHolder(s server) bool {
	return j.step.Primary.Member != "" && j.memberOf(s) == j.step.Primary.Member
}

func filter(servers []server, keep func(server) bool) []server {
	return slices.DeleteFunc(slices.Clone(servers), func(s server) bool { return !keep(s) })
}

// check refuses a configuration in which clients would not follow the primary.
func (j *job) check(ctx context.Context) (string, error) {
	level, err := j.api.query(ctx, "show cli level")
	if err != nil {
		return "", err
	}
	if level != "admin" {
		return "", drain.PermanentError(fmt.Sprintf("the stats socket has level %.20q and does not accept changes. Set `level admin` on the socket in haproxy.cfg", level))
	}
	servers, err := j.servers(ctx, j.api)
	if err != nil {
		return "", err
	}
	for _, s := range servers {
		if err := j.checkServer(s); err != nil {
			return "", err
		}
	}
	for _, backend := range j.backends {
		if err := j.checkBackend(backend, filter(servers, func(s server) bool { return s.backend == backend })); err != nil {
			return "", err
		}
	}
	if j.mayMissOldSessions(servers, j.step.Primary.Member) && !j.step.IsUnplanned() {
		return "", drain.PermanentError(oldSessionsWarning)
	}
	return "is ready to redirect clients to a new primary", j.checkReachable(ctx, servers, j.step.Target.Member)
}

const oldSessionsWarning = "sessions from before an HAProxy reload can stay on the former primary. HAProxy connects to " +
	"connection poolers, which keep these sessions open. Configure a pgbouncer endpoint for the poolers, " +
	"or set this endpoint's `address` to HAProxy's master CLI. " +
	"See docs/guides/connection-draining.md"

// mayMissOldSessions reports whether nothing would end the sessions of a replaced HAProxy process on
// a member. PostgreSQL ends its own sessions when it is demoted, but a pooler keeps its clients.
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

// checkReachable returns an error if HAProxy's health check cannot connect to a member. HAProxy would
// mark the server down again soon after `health up`. This applies only to Patroni, because other
// services may close their port on a standby.
func (j *job) checkReachable(ctx context.Context, servers []server, member string) error {
	if !j.step.IsPatroni || member == "" {
		return nil
	}
	connectionErrors := []string{"SOCKERR", "L4TOUT", "L4CON", "L6TOUT", "L6RSP"} // See management.txt, section 9.1.
	for _, s := range filter(servers, func(s server) bool { return s.checked && !s.floating && j.memberOf(s) == member }) {
		status, err := j.api.statistic(ctx, s, "check_status")
		if err != nil {
			return err
		}
		if status = strings.TrimPrefix(status, "* "); slices.Contains(connectionErrors, status) {
			return fmt.Errorf("server %s cannot serve clients, because its health check fails to connect (%s). "+
				"Check the port, the TLS settings and any firewall between HAProxy and %s", s, status, member)
		}
	}
	return nil
}

func (j *job) checkServer(s server) error {
	member := j.memberOf(s)
	switch {
	case member == "" || s.agent || s.floating:
	case !s.checked && s.fqdn != "" && j.step.MemberAt(s.fqdn, s.port).Member == "":
		return drain.PermanentError(fmt.Sprintf("server %s would keep pointing to %s, because HAProxy resolves %s only at startup. "+
			"Add `resolvers` to that server line in haproxy.cfg. See docs/guides/client-routing.md", s, member, s.fqdn))
	case !s.checked:
		return drain.PermanentError(fmt.Sprintf("HAProxy cannot tell whether server %s is the primary. "+
			"Add a health check that passes only on the primary. See docs/guides/client-routing.md", s))
	case s.maintained && member == j.step.Target.Member:
		return drain.PermanentError(fmt.Sprintf("server %s is in maintenance mode and would receive no clients. Run `set server %[1]s state ready` on HAProxy's stats socket", s))
	case s.usable && j.isOther(s) && !j.step.IsUnplanned():
		// This is retried, because all servers count as up between a reload and their first check.
		return fmt.Errorf("server %s is up although %s is not the primary. Its health check must pass only on the primary, "+
			"for example with `option httpchk GET /primary`", s, member)
	}
	return nil
}

func (j *job) checkBackend(backend string, servers []server) error {
	if slices.ContainsFunc(servers, func(s server) bool { return s.floating }) {
		return nil
	}
	// Without a server for the primary, the driver could not end the sessions on it.
	for _, m := range []recovery.MemberLocation{j.step.Target, j.step.Primary} {
		if m.Member != "" && !slices.ContainsFunc(servers, func(s server) bool { return j.memberOf(s) == m.Member }) {
			return drain.PermanentError(fmt.Sprintf("no server in backend %s has the address %s or the name %s. A drain requires one backend with a server for "+
				"each member (see docs/guides/connection-draining.md). "+
				"If the server exists under another address, add that address to host %s in the Quorate configuration",
				backend, m.Address, m.Member, m.Host))
		}
	}
	return nil
}

// begin stops new sessions to the primary, and gives the open ones a moment to end. It does not
// require that they end, because connection pools keep theirs.
func (j *job) begin(ctx context.Context) (string, error) {
	isDrainable := func(s server) bool { return j.isHolder(s) && !s.maintained } // "drain" would end a maintenance.
	servers, err := j.servers(ctx, j.api)
	if servers = filter(servers, isDrainable); err != nil || len(servers) == 0 {
		return "has no server to drain", err
	}
	for _, s := range servers {
		if err := j.api.exec(ctx, "set server "+s.String()+" state drain"); err != nil {
			return "", err
		}
	}
	after, err := j.servers(ctx, j.api)
	if err != nil {
		return "", err
	}
	// An agent ends a drain with its next response.
	if open := filter(after, func(s server) bool { return j.isHolder(s) && s.usable && !s.agent }); len(open) > 0 {
		return "", fmt.Errorf("server %s still receives new sessions after `set server %[1]s state drain`", open[0])
	}
	return j.waitForSessions(ctx, servers)
}

// waitForSessions waits only while sessions keep ending. New clients are rejected in the meantime,
// so waiting for the idle sessions of a connection pool would prolong their outage for nothing.
func (j *job) waitForSessions(ctx context.Context, servers []server) (string, error) {
	const idle = 4 * drain.PollInterval
	deadline := time.Now().Add(j.step.DrainTimeout(j.wait))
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
			return fmt.Sprintf("sends no new sessions to %s, which still has %s",
				j.step.Primary.Member, textutil.FormatCount(open, "open session")), nil
		}
	}
}

// end returns an error until only the primary has clients. Agents and resolvers need time for that.
func (j *job) end(ctx context.Context) (string, error) {
	servers, err := j.servers(ctx, j.api)
	if err != nil {
		return "", err
	}
	if err := j.api.exec(ctx, j.routingCommands(servers)...); err != nil {
		return "", err
	}
	if servers, err = j.servers(ctx, j.api); err != nil {
		return "", err
	}
	if drained := filter(servers, j.isDrainedMember); len(drained) > 0 {
		return "", fmt.Errorf("server %s is still draining after `set server %[1]s state ready`", drained[0])
	}
	holder := j.step.Primary.Member
	if holder == "" {
		return "is no longer draining any server", nil
	}
	if wrong := filter(servers, func(s server) bool { return s.usable && j.isOther(s) }); len(wrong) > 0 {
		return "", fmt.Errorf("server %s still receives clients although the primary is %s. Check the server's health check or resolver",
			wrong[0], holder)
	}
	for _, backend := range j.backends {
		if !slices.ContainsFunc(servers, func(s server) bool { return s.backend == backend && s.usable && j.isHolder(s) }) {
			return "", fmt.Errorf("no server in backend %s sends clients to %s. Run `show servers state` on HAProxy's stats socket to see why", backend, holder)
		}
	}
	j.step.RecordEffect()
	if err := j.endOtherSessions(ctx, servers); err != nil {
		return "", err
	}
	text := "sends clients to " + holder
	if j.mayMissOldSessions(servers, j.step.PreviousPrimary) {
		j.step.MarkUnconfirmed()
		text += ". However, " + oldSessionsWarning
	}
	return text, j.checkReachable(ctx, servers, holder)
}

func (j *job) isDrainedMember(s server) bool { return s.drained && (j.memberOf(s) != "" || s.floating) }

// routingCommands returns the commands that end a drain. The other servers go down first, before
// their drain ends and before the primary comes up.
func (j *job) routingCommands(servers []server) []string {
	var first, then []string
	for _, s := range servers {
		set := "set server " + s.String()
		if j.isOther(s) {
			if s.checked && s.running && !s.floating {
				first = append(first, set+" health down")
			}
			first = append(first, "shutdown sessions server "+s.String())
		}
		// An agent uses maintenance to say "not the primary". Without an agent, an operator has set it.
		isMaintainedByAgent := s.maintained && s.agent
		if j.isDrainedMember(s) || j.isHolder(s) && isMaintainedByAgent {
			then = append(then, set+" state ready")
		}
		if j.isHolder(s) && s.checked && !s.running {
			then = append(then, set+" health up")
		}
	}
	return append(first, then...)
}

// endOtherSessions returns an error until no worker has a session on another member than the primary.
func (j *job) endOtherSessions(ctx context.Context, servers []server) error {
	open, err := j.countClients(ctx, filter(servers, j.isOther))
	if err != nil {
		return err
	}
	workers := j.oldWorkers
	if slices.ContainsFunc(servers, func(s server) bool { return s.floating }) {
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
		return fmt.Errorf("members other than the primary still have %s. Run `show sess` on HAProxy's stats socket to list the sessions", textutil.FormatCount(open, "session"))
	}
	return nil
}

// countClients returns the number of sessions on some servers that are in use.
func (j *job) countClients(ctx context.Context, servers []server) (int, error) {
	open, err := j.api.countSessions(ctx, servers)
	if err != nil || open == 0 {
		return open, err
	}
	sessions, err := j.api.sessions(ctx)
	for _, s := range sessions {
		isItsServer := func(candidate server) bool { return candidate.String() == s.server.String() }
		if !s.isInUse() && slices.ContainsFunc(servers, isItsServer) {
			open--
		}
	}
	return max(open, 0), err
}

// shutDownByAddress asks a worker to end its sessions on other members, and counts those in use.
func (j *job) shutDownByAddress(ctx context.Context, worker api) (inUse int, err error) {
	sessions, err := worker.sessions(ctx)
	var commands []string
	for _, s := range sessions {
		if slices.Contains(j.backends, s.server.backend) && j.isOther(s.server) {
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
