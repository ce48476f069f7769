// Package pairhost is the part of `witnessctl cluster adopt` that runs on the hosts of a MariaDB or
// Redis pair, inside witness-agent. Start at [Run]. docs/guides/database-pairs.md lists the
// changes.
//
// Before the first change, the present state of the host is saved in a journal. A rollback restores
// that state, so it works after a failure at any point and may be repeated.
package pairhost

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"

	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/agent/pairproto"
)

// engine is the part of an adoption that depends on the database.
type engine interface {
	// describeServer returns the server's version, role and settings. It returns an
	// unsupportedError if the server cannot be adopted.
	describeServer(ctx context.Context, f *pairproto.Findings) (*pairproto.Server, error)
	// planChanges adds the server's problems, warnings and changes to the plan. It changes nothing.
	planChanges(ctx context.Context, p *plan) error
	// saveState records in the journal the state of the server that the plan or the agent may
	// change.
	saveState(ctx context.Context, j *journal) error
	// runDriverChecks runs the checks of the agent's driver. It changes nothing.
	runDriverChecks(ctx context.Context, d driver.Driver, cluster driver.Cluster) (driver.Status, error)
	// checkPeer logs in to the other server in the way that the agent will.
	checkPeer(ctx context.Context) error
	// restoreState returns the server to the saved state. The files have been restored by then.
	restoreState(ctx context.Context, j *journal, f *pairproto.Findings) error
	close()
}

// plan is what the adoption will do on this host.
type plan struct {
	pairproto.Findings
	// files are written first, and then the actions run in order.
	files   []file
	actions []func(context.Context) error
	// touched lists other files that the actions or the agent change. A rollback restores them too.
	touched []string
	// driver is the driver's section in agent.yaml.
	driver map[string]any
	// sentinelNames has the master names under which Sentinels monitor the pair.
	sentinelNames []string
}

// addChange adds a change to the plan, with a description for the operator. The action may be nil
// if the change only writes files or is made by a later step.
func (p *plan) addChange(action func(context.Context) error, format string, args ...any) {
	p.Changes = append(p.Changes, fmt.Sprintf(format, args...))
	if action != nil {
		p.actions = append(p.actions, action)
	}
}

// reportOtherReplicas reports that the primary has more replicas than the one that is adopted. That
// is a problem if such a replica can acknowledge synchronous writes, and a warning otherwise.
func (p *plan) reportOtherReplicas(canAcknowledge bool) {
	if canAcknowledge {
		p.Problemf("The primary has a replica outside the pair. That replica can acknowledge synchronous writes but " +
			"is never promoted, so a failover could lose acknowledged writes. Disconnect that replica, or use " +
			"--replication async.")
		return
	}
	p.Warnf("The primary has replicas outside the pair. " +
		"After a failover, you must point them to the new primary yourself.")
}

// host holds the request and the response of one adoption step on this machine.
type host struct {
	request  *pairproto.Request
	response pairproto.Response
}

// Run runs one step of an adoption on this host, and must be called as root. A failure is returned
// in the Error field of the response.
func Run(ctx context.Context, step pairproto.Step, request *pairproto.Request) *pairproto.Response {
	h := &host{request: request}
	if err := h.run(ctx, step); err != nil {
		h.response.Error = err.Error()
	}
	return &h.response
}

// run dispatches a step. All steps except discovery and planning take the journal lock. The steps
// after the preparation use the request that is saved in the journal.
func (h *host) run(ctx context.Context, step pairproto.Step) error {
	switch {
	case os.Geteuid() != 0:
		return errors.New("witness-agent must run as root")
	case step == pairproto.StepDiscover:
		return h.discoverServer(ctx)
	case step == pairproto.StepPlan:
		return h.withEngine(ctx, func(e engine, u *unit) error {
			p, err := h.buildPlan(ctx, e, u)
			h.response.Findings = p.Findings
			h.response.SentinelNames = p.sentinelNames
			return err
		})
	}
	// A step whose ssh connection was lost may still be running.
	unlock, err := lockJournal()
	if err != nil {
		return err
	}
	defer unlock()
	if step == pairproto.StepPrepare {
		return h.withEngine(ctx, func(e engine, u *unit) error { return h.applyPlan(ctx, e, u) })
	}
	j, err := readJournal()
	if err != nil {
		return err
	}
	if j == nil || j.Request.Cluster != h.request.Cluster {
		if step == pairproto.StepRestore {
			return nil // The adoption failed before it changed anything here.
		}
		return fmt.Errorf("the adoption of cluster %s cannot continue, because this host has no record "+
			"of starting it", h.request.Cluster)
	}
	h.request = &j.Request
	return h.runPrepared(ctx, step, j)
}

// runPrepared runs the steps that need the journal.
func (h *host) runPrepared(ctx context.Context, step pairproto.Step, j *journal) error {
	switch step {
	case pairproto.StepVerify:
		return h.withEngine(ctx, func(e engine, _ *unit) error { return h.verifyAgentConfig(ctx, e) })
	case pairproto.StepLeaveSentinels:
		return h.withEngine(ctx, func(e engine, _ *unit) error {
			if server, ok := e.(*redisServer); ok {
				return server.leaveSentinels(ctx, j)
			}
			return nil
		})
	case pairproto.StepStartAgent:
		return startAgent(ctx, j)
	case pairproto.StepStopAgent:
		return stopAgent(ctx, j)
	case pairproto.StepRestore:
		return h.rollBack(ctx, j)
	case pairproto.StepFinish:
		return removeJournal()
	}
	return fmt.Errorf("unknown adoption step %q. Check that witnessctl and witness-agent have the same version", step)
}

// unsupportedError is a condition of the host that an operator has to change. It is reported as a
// problem, together with those of the other host. Its text consists of full sentences.
type unsupportedError string

func (e unsupportedError) Error() string { return string(e) }

func unsupportedf(format string, args ...any) error {
	return unsupportedError(fmt.Sprintf(format, args...))
}

// withEngine finds the running database server, logs in, and calls use with the connection and the
// server's systemd unit.
func (h *host) withEngine(ctx context.Context, use func(engine, *unit) error) error {
	var open func(context.Context, *pairproto.Request, *unit) (engine, error)
	var units []string
	switch h.request.Engine {
	case pairproto.MariaDB:
		open = openMariaDB
		units = mariadbUnits
	case pairproto.Redis:
		open = openRedis
		units = redisUnits
	default:
		return fmt.Errorf("unknown database engine %q", h.request.Engine)
	}
	if h.request.Unit != "" {
		units = []string{h.request.Unit}
	}
	u, err := findRunningUnit(ctx, units)
	if err != nil {
		return err
	}
	e, err := open(ctx, h.request, u)
	if err != nil {
		return err
	}
	defer e.close()
	return use(e, u)
}

// discoverServer adds a description of the server and its host to the response. An unsupported
// server, or an earlier adoption that was interrupted, is recorded as a problem instead.
func (h *host) discoverServer(ctx context.Context) error {
	j, err := readJournal()
	if err != nil {
		return err
	}
	if j != nil {
		h.response.Problemf("An adoption of cluster %s was interrupted on this host. Undo it first: run your "+
			"`witnessctl cluster adopt` command again with `--name %[1]s --rollback`.", j.Request.Cluster)
		if self := &j.Request.Self; j.Request.Cluster == h.request.Cluster {
			h.response.Unfinished = &pairproto.Unfinished{
				Member: self.Name, WasPrimary: self.IsPrimary(), AgentStarted: j.AgentStarted,
			}
		}
		return nil
	}
	err = h.withEngine(ctx, func(e engine, _ *unit) error {
		server, err := e.describeServer(ctx, &h.response.Findings)
		if err != nil || server == nil {
			return err
		}
		h.response.Server = server
		return describeHost(ctx, server)
	})
	if problem, ok := errors.AsType[unsupportedError](err); ok {
		h.response.Problemf("%s", problem)
		return nil
	}
	return err
}

// describeHost adds the host's name and addresses, and resolves the name of the replication source.
func describeHost(ctx context.Context, server *pairproto.Server) (err error) {
	if server.Name, err = os.Hostname(); err != nil {
		return err
	}
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		return err
	}
	for _, address := range addresses {
		if network, ok := address.(*net.IPNet); ok && !network.IP.IsLoopback() {
			server.Interfaces = append(server.Interfaces, network.IP.String())
		}
	}
	if source := server.Source; source != nil {
		if source.Addresses, err = net.DefaultResolver.LookupHost(ctx, source.Host); err != nil {
			return fmt.Errorf("cannot resolve the host name of the replication source: %w", err)
		}
	}
	return nil
}

// findOwnAddress returns the source address of the route to the peer. Dialing UDP selects the route
// without sending a packet.
func (h *host) findOwnAddress() (string, error) {
	peer := h.request.Peer.Address
	if source := h.request.Self.Source; peer == "" && source != nil {
		peer = source.AddressOf(&h.request.Peer)
	}
	conn, err := net.Dial("udp", joinPort(peer, h.request.Peer.Port))
	if err != nil {
		return "", fmt.Errorf("cannot find a network route to %s: %w", h.request.Peer.Name, err)
	}
	defer conn.Close()
	address, _, err := net.SplitHostPort(conn.LocalAddr().String())
	return address, err
}

func joinPort(address string, port uint16) string {
	return net.JoinHostPort(address, strconv.Itoa(int(port)))
}

// buildPlan returns the changes, warnings and problems of adopting this host. It also determines
// the host's own address if the request has none. It changes nothing on the host, and returns a
// non-nil plan even with an error.
func (h *host) buildPlan(ctx context.Context, e engine, u *unit) (*plan, error) {
	p := &plan{}
	if h.request.Self.Address == "" {
		address, err := h.findOwnAddress()
		if err != nil {
			return p, err
		}
		h.request.Self.Address = address
	}
	h.response.Address = h.request.Self.Address
	if err := e.planChanges(ctx, p); err != nil {
		return p, err
	}
	if u.isEnabled {
		p.addChange(func(ctx context.Context) error { return systemctl(ctx, "disable", u.name) },
			"Disable %s so that it does not start at boot. The agent will start the server instead.", u.name)
	}
	warnOfOtherManagers(p)
	return p, planAgent(ctx, h.request, u, p)
}

// applyPlan builds the plan again and executes it, unless the plan has problems or the server's
// role has changed. It writes the journal before the first change, so that a rollback works after a
// failure at any point.
func (h *host) applyPlan(ctx context.Context, e engine, u *unit) error {
	if j, err := readJournal(); err != nil {
		return fmt.Errorf("cannot check whether another adoption is in progress on this host: %w", err)
	} else if j != nil {
		return errors.New("another adoption is in progress on this host")
	}
	current, err := e.describeServer(ctx, &h.response.Findings)
	if err != nil {
		return err
	}
	if current == nil || current.IsPrimary() != h.request.Self.IsPrimary() {
		return errors.New("the server's role (primary or replica) changed while the adoption was running")
	}
	p, err := h.buildPlan(ctx, e, u)
	h.response.Add(p.Findings)
	if err != nil || len(h.response.Problems) > 0 {
		return err
	}
	j := &journal{Request: *h.request, UnitWasEnabled: u.isEnabled}
	j.Request.Unit = u.name
	if err := errors.Join(j.saveFiles(p), e.saveState(ctx, j)); err != nil {
		return err
	}
	if err := j.write(); err != nil {
		return err
	}
	for _, f := range p.files {
		if err := f.write(); err != nil {
			return err
		}
	}
	if err := systemctl(ctx, "daemon-reload"); err != nil {
		return err
	}
	for _, action := range p.actions {
		if err := action(ctx); err != nil {
			return err
		}
	}
	return nil
}

// rollBack stops the agent, and restores the files, the systemd unit and the server's settings from
// the journal. It removes the journal last, so that a failed rollback can be repeated.
func (h *host) rollBack(ctx context.Context, j *journal) error {
	if err := stopAgent(ctx, j); err != nil {
		return err
	}
	if err := j.restoreFiles(); err != nil {
		return err
	}
	if err := systemctl(ctx, "daemon-reload"); err != nil {
		return err
	}
	if j.UnitWasEnabled {
		if err := systemctl(ctx, "enable", j.Request.Unit); err != nil {
			return err
		}
	}
	// A replica that the adoption restarted may have failed to start with the new settings.
	if !j.Request.Self.IsPrimary() {
		if err := systemctl(ctx, "start", j.Request.Unit); err != nil {
			return err
		}
	}
	err := h.withEngine(ctx, func(e engine, _ *unit) error { return e.restoreState(ctx, j, &h.response.Findings) })
	if err != nil {
		return err
	}
	return removeJournal()
}
