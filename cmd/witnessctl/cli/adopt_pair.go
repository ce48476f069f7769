package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/agent/pairproto"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/adopt"
	"github.com/quorate/quorate/witness/health"
)

const adoptPairHelp = `With --mariadb, --redis or --valkey, the command adopts a running primary and its replica
without interrupting writes. Install witness-agent on both hosts first. The command logs
in to the hosts with ssh and checks both servers. If the checks find problems, the command
lists them, changes nothing and exits with 2.

If both servers pass the checks, the command lists the planned changes and asks for
confirmation. It then configures the servers, removes the pair from every Sentinel, and
starts the agents. Finally, it checks that the same server is still the primary and that
the replica is replicating. If this check fails, the command undoes its changes. See
docs/guides/mariadb.md and docs/guides/redis.md.

`

const adoptPairExamples = `  witnessctl cluster adopt --mariadb db1,db2 --name shop --dry-run
  witnessctl cluster adopt --mariadb db1,db2 --name shop --bmc db1=https://fence@10.0.1.121,db2=https://fence@10.0.2.121
  witnessctl cluster adopt --redis db1,db2 --name cache --site db1=north,db2=south --fencing self --yes`

// pairOptions has the flags of `cluster adopt` that apply only to MariaDB and Redis pairs.
type pairOptions struct {
	mariadb, redis, valkey []string // ssh destinations

	replicaClients       []string
	name, unit, ssh      string
	login, sentinelLogin string
	replication          string
	yes, rollback        bool
	timeout              time.Duration
}

func (o *pairOptions) addFlags(c *cobra.Command) {
	f := c.Flags()
	f.StringSliceVar(&o.mariadb, "mariadb", nil, "the two hosts of a MariaDB pair, as [USER@]HOST (USER needs sudo)")
	f.StringSliceVar(&o.redis, "redis", nil, "the two hosts of a Redis pair, as [USER@]HOST (USER needs sudo)")
	f.StringSliceVar(&o.valkey, "valkey", nil, "the two hosts of a Valkey pair, as [USER@]HOST (USER needs sudo)")
	f.StringVar(&o.name, "name", "", "name of the new cluster (only for MariaDB, Redis and Valkey)")
	f.StringVar(&o.unit, "unit", "",
		"systemd unit of the MariaDB, Redis or Valkey server. Set this flag if you do not use the unit from the "+
			"server's package")
	f.StringVar(&o.ssh, "ssh", "ssh", "ssh command and options for reaching the MariaDB, Redis or Valkey hosts")
	f.StringVar(&o.login, "login", "", "user with which the agent logs in to MariaDB, "+
		"Redis or Valkey (prompts for the password)")
	f.StringVar(&o.sentinelLogin, "sentinel-login", "",
		"user for logging in to the Redis or Valkey Sentinels (prompts for the password)")
	f.StringVar(&o.replication, "replication", "",
		"replication mode of a MariaDB, Redis or Valkey pair: sync or async (default: the current mode)")
	f.StringSliceVar(&o.replicaClients, "replica-clients", nil,
		"addresses and networks that may connect to the replica (only for MariaDB)")
	f.BoolVar(&o.yes, "yes", false, "accept the changes and the warnings without a prompt (only for MariaDB, "+
		"Redis and Valkey)")
	f.BoolVar(&o.rollback, "rollback", false, "undo an interrupted adoption (only for MariaDB, Redis and Valkey)")
	f.DurationVar(&o.timeout, "timeout", 2*time.Minute,
		"how long to wait for the agent on each host to become ready (only for MariaDB, Redis and Valkey). "+
			"After this time, the adoption is rolled back")
	c.MarkFlagsMutuallyExclusive("corosync", "mariadb", "redis", "valkey")
	c.MarkFlagsMutuallyExclusive("dry-run", "rollback")
}

func (o *pairOptions) sshDestinations() []string { return slices.Concat(o.mariadb, o.redis, o.valkey) }

func (o *pairOptions) isSelected() bool { return len(o.sshDestinations()) > 0 }

// checkPairFlags rejects flags that are missing or invalid for a MariaDB or Redis pair. A host that
// starts with "-" is rejected, because ssh would read it as an option.
func (o *adoptOptions) checkPairFlags() error {
	p := &o.pair
	isOption := func(destination string) bool { return destination == "" || strings.HasPrefix(destination, "-") }
	switch {
	case len(p.sshDestinations()) != 2 || slices.ContainsFunc(p.sshDestinations(), isOption):
		return errors.New("exactly two hosts are required. " +
			"Give the primary and its replica in any order, for example db1,db2")
	case p.name == "":
		return errors.New("--name is required. It sets the name of the cluster on the witnesses")
	case strings.TrimSpace(p.ssh) == "":
		return errors.New("--ssh must not be empty")
	case !slices.Contains([]string{"", "sync", "async"}, p.replication):
		return fmt.Errorf("invalid --replication %q. Use sync or async", p.replication)
	case len(p.replicaClients) > 0 && len(p.mariadb) == 0:
		return errors.New("--replica-clients is for MariaDB only. " +
			"Quorate does not limit connections to a Redis or Valkey replica. Remove the flag")
	case o.siteFailover != "":
		return errors.New("--site-failover is for Patroni only. " +
			"MariaDB and Redis pairs rely on a watchdog to fail over after a site failure. " +
			"Remove the flag")
	}
	if err := pki.CheckName("--name", p.name); err != nil {
		return err
	}
	return o.checkFencingFlags()
}

// These constants are the values of pairReport.Result.
const (
	pairPlanned        = "planned"
	pairRefused        = "refused"
	pairAdopted        = "adopted"
	pairRolledBack     = "rolled-back"
	pairRollbackFailed = "rollback-failed"
)

// pairReport is the output of `cluster adopt` for a pair.
type pairReport struct {
	Cluster     string            `json:"cluster"`
	Result      string            `json:"result"`
	Replication string            `json:"replication,omitempty"`
	Hosts       []*pairHostReport `json:"hosts"`
	// Findings has the problems and warnings that concern the whole pair.
	pairproto.Findings
	// Error is the failure that caused a rollback.
	Error string `json:"error,omitempty"`
	// Config is the configuration for the witnesses. It is set only in a dry run.
	Config *witness.Config `json:"config,omitempty"`
	// Health is the status that the witnesses reported after the adoption.
	Health *health.Health `json:"health,omitempty"`
}

type pairHostReport struct {
	Name    string `json:"name"`
	Role    string `json:"role,omitempty"`
	Address string `json:"address,omitempty"`
	Version string `json:"version,omitempty"`
	pairproto.Findings
}

// pairAdoption is one run of `cluster adopt` for a pair, which is a running MariaDB or Redis
// primary and its replica.
type pairAdoption struct {
	app     *app
	options *adoptOptions

	hosts            [2]*pairHost // hosts is in the order of the command line.
	primary, replica *pairHost
	report           pairReport
	sentinelNames    []string // sentinelNames has the master names under which Sentinels monitor the pair.

	found  *adopt.Cluster
	before witness.Config // before is the configuration of the witnesses before the adoption.
}

// adoptPair puts a running primary and its replica under the control of the witnesses. It checks
// both hosts, shows the plan, asks for confirmation, and executes the plan. If the execution fails,
// it rolls the changes back.
func (a *app) adoptPair(ctx context.Context, o *adoptOptions) error {
	if err := o.checkPairFlags(); err != nil {
		return err
	}
	p, err := a.newPairAdoption(o)
	if err != nil {
		return err
	}
	if o.pair.rollback {
		return p.rollBackInterrupted(ctx)
	}
	if err := p.planAdoption(ctx); err != nil {
		return err
	}
	if problems := p.report.countProblems(); problems > 0 {
		p.report.Result = pairRefused
		refusal := fmt.Errorf("cluster %s cannot be adopted yet, and nothing was changed. Fix the %s above, and run "+
			"the command again", o.pair.name, formatCount(problems, "problem"))
		return errors.Join(a.print(p.report, p.report.writePlan), &exitError{ExitRefused, refusal})
	}
	if o.dryRun {
		if err := a.previewDevices(ctx, p.found, o); err != nil {
			return err
		}
		p.report.Config = &p.found.Config
		return a.print(p.report, func(w io.Writer) {
			p.report.writePlan(w)
			fmt.Fprintln(w, "Configuration for the witnesses:")
			writeAdopted(w, p.found)
			fmt.Fprintln(w, "\nThis was a dry run. Nothing was changed.")
		})
	}
	if err := a.assignVMs(ctx, p.found, o); err != nil {
		return err
	}
	if err := p.confirmPlan(); err != nil {
		return err
	}
	if err := p.executePlan(ctx); exitCode(err) == ExitApprovalPending {
		return err // The configuration is the first step, so there is nothing to roll back yet.
	} else if err != nil {
		return p.rollBackAfterFailure(ctx, err)
	}
	p.report.Result = pairAdopted
	return a.print(p.report, p.writeSuccess)
}

// newPairAdoption prompts for the passwords of the given logins and prepares the request for each
// host. It contacts no host yet.
func (a *app) newPairAdoption(o *adoptOptions) (*pairAdoption, error) {
	request := pairproto.Request{Engine: pairproto.Redis, Cluster: o.pair.name, Unit: o.pair.unit}
	request.RequireWatchdog = o.fencing == cluster.FencingSelf
	if len(o.pair.mariadb) > 0 {
		request.Engine = pairproto.MariaDB
		request.ReplicaClients = o.pair.replicaClients
	}
	var err error
	if request.Login, err = a.askLogin(o.pair.login, "database"); err != nil {
		return nil, err
	}
	if request.SentinelLogin, err = a.askLogin(o.pair.sentinelLogin, "Sentinel"); err != nil {
		return nil, err
	}
	p := &pairAdoption{app: a, options: o, report: pairReport{Cluster: o.pair.name, Result: pairPlanned}}
	for i, destination := range o.pair.sshDestinations() {
		p.hosts[i] = newPairHost(o.pair.ssh, destination, request)
		p.report.Hosts = append(p.report.Hosts, &p.hosts[i].report)
	}
	if o.vm.platformFile != "" {
		p.report.Warnf("This pair uses VMs, and by default a failover does not rely on a VM's watchdog. A watchdog " +
			"cannot reset a paused VM, which could later resume as a second primary (split-brain). To rely on the " +
			"watchdog despite this risk, set `guest_watchdog: assume` for the cluster " +
			"(docs/guides/virtual-machines.md).")
	}
	return p, nil
}

// askLogin prompts for the password of a user of a service, such as "database". It returns an empty
// login if no user is given.
func (a *app) askLogin(user, service string) (pairproto.Login, error) {
	if user == "" {
		return pairproto.Login{}, nil
	}
	password, err := a.promptLine(fmt.Sprintf("Password of the %s user %s: ", service, user), true)
	return pairproto.Login{User: user, Password: password}, err
}

// planAdoption checks the witnesses and both hosts, and changes nothing. It records problems in the
// report, so that an operator sees all of them at once.
func (p *pairAdoption) planAdoption(ctx context.Context) error {
	if err := p.checkWitnesses(ctx); err != nil {
		return err
	}
	var servers [2]*pairproto.Server
	for i, h := range p.hosts {
		p.app.printProgress("Checking %s.", h.report.Name)
		if err := h.discoverServer(ctx); err != nil {
			return err
		}
		servers[i] = h.server
	}
	// A host without a supported server has already recorded its problem in the report.
	if slices.Contains(servers[:], nil) {
		return nil
	}
	index, err := pairproto.FindPrimary(servers)
	if err != nil {
		p.report.Problemf("The servers cannot be adopted: %s.", err)
		return nil
	}
	p.primary, p.replica = p.hosts[index], p.hosts[1-index]
	if err := p.planHosts(ctx); err != nil {
		return err
	}
	p.found = adopt.PairCluster(p.options.pair.name, servers)
	p.found.Config.Clusters[0].Fencing = p.options.fencing
	p.keepSentinelName()
	// Hosts that are already configured keep their fence devices, unless --bmc names a new one.
	keepFenceDevices(p.found, p.before.Hosts, p.options.bmcs)
	for _, s := range servers {
		if err := pki.CheckName("principal", pairPrincipal(p.report.Cluster, s.Name)); err != nil {
			p.report.Problemf("The agent on %s would get an invalid account name. The account name contains the "+
				"cluster name and the host name. Shorten or change one of them. Cause: %s.", s.Name, err)
		}
	}
	return applySites(p.found, p.options.sites)
}

// keepSentinelName publishes the new cluster under the master name that its clients already use.
func (p *pairAdoption) keepSentinelName() {
	if len(p.sentinelNames) == 0 {
		return
	}
	name, spec := p.sentinelNames[0], &p.found.Config.Clusters[0]
	if !textutil.IsValidName(name) {
		p.report.Warnf("The Sentinel master name %q is not valid in Quorate. Sentinel clients cannot find this pair "+
			"until you choose a new name. Use at most 63 letters, digits, '-', '_' and '.'. Set the new name as the "+
			"`sentinel_name` of cluster %s, and configure the clients to use it.", name, spec.Name)
		return
	}
	for _, other := range p.before.Clusters {
		if other.SentinelName == name && other.Name != spec.Name {
			p.report.Warnf("Cluster %s already has the Sentinel master name %s. This pair needs a new name, or its "+
				"clients would reach the wrong servers. Set the new name as the `sentinel_name` of cluster %s, and "+
				"configure the clients to use it.",
				other.Name, name, spec.Name)
			return
		}
	}
	spec.SentinelName = name
	p.report.Changes = append(p.report.Changes,
		fmt.Sprintf("Publish the pair under the master name %s on the Sentinel ports of the witnesses.", name))
	for _, other := range p.sentinelNames[1:] {
		p.report.Warnf("This pair has several Sentinel master names, but the witnesses publish only one. Clients "+
			"that use the master name %q must switch to the name %q.",
			other, name)
	}
}

// checkWitnesses records a problem unless the cluster name is unused and has never had a primary.
// It also requires that the witnesses have a CA.
//
// The epoch of a cluster counts its promotions. An agent leaves a running primary alone only before
// the first epoch, and would demote it otherwise.
func (p *pairAdoption) checkWitnesses(ctx context.Context) error {
	name := p.report.Cluster
	current, err := p.app.fetchConfig(ctx)
	if err != nil {
		return err
	}
	p.before = current.Config
	if p.before.Cluster(name) != nil && !p.resumesAfterApproval(ctx) {
		p.report.Problemf("The cluster %s already exists on the witnesses. "+
			"If this is a different cluster, choose another --name. "+
			"If an earlier adoption of this cluster was interrupted, add --rollback to undo it.", name)
		return nil
	}
	var history api.ClusterHistory
	err = p.app.get(ctx, apiPath("clusters", name, "history"), nil, &history)
	if err != nil && apiErrorCode(err) != api.CodeNotFound {
		return err
	}
	if history.Removed != nil && history.Removed.Epoch > 0 {
		p.report.Problemf("The name %s belonged to a removed cluster and cannot be reused. Choose another "+
			"--name.", name)
	}
	return p.app.requireCA(ctx)
}

// planHosts selects the replication mode, and runs the plan step on both hosts to learn their
// addresses and the changes that they need.
//
// The replica goes first. Its route to its replication source gives the replica's address, and the
// primary's route back gives the primary's own address rather than a virtual IP.
func (p *pairAdoption) planHosts(ctx context.Context) error {
	p.report.Replication = p.options.pair.replication
	if p.report.Replication == "" {
		p.report.Replication = "async"
		if p.primary.server.Synchronous {
			p.report.Replication = "sync"
		}
	}
	p.primary.report.Role = api.RolePrimary
	p.replica.report.Role = api.RoleReplica
	for _, h := range []*pairHost{p.replica, p.primary} {
		h.request.Synchronous = p.report.Replication == "sync"
		p.updatePeerDescriptions()
		response, err := h.callAgent(ctx, pairproto.StepPlan)
		if err != nil {
			return err
		}
		h.report.Add(response.Findings)
		h.report.Address = response.Address
		h.server.Address = response.Address
		p.sentinelNames = append(p.sentinelNames, response.SentinelNames...)
	}
	p.updatePeerDescriptions()
	return nil
}

// updatePeerDescriptions copies the latest description of both servers into the request of each
// host.
func (p *pairAdoption) updatePeerDescriptions() {
	for i, h := range p.hosts {
		h.request.Self = *h.server
		h.request.Peer = *p.hosts[1-i].server
	}
}

// pairPrincipal returns the name under which the agent of a member authenticates.
func pairPrincipal(cluster, member string) string { return "agent-" + cluster + "-" + member }

// confirmPlan shows the plan on the error output, so that standard output holds only the final
// report. It returns an error unless --yes was given or the operator types the name of the cluster.
func (p *pairAdoption) confirmPlan() error {
	progress := *p.app
	progress.out = p.app.err
	progress.format = formatTable
	if err := progress.print(nil, p.report.writePlan); err != nil || p.options.pair.yes {
		return err
	}
	if !isTerminal(p.app.stdin) {
		return errors.New("nothing was changed. Read the changes and the warnings above, and confirm them with --yes")
	}
	answer, err := p.app.promptLine("Type the name of the cluster to accept these changes and warnings: ", false)
	if err != nil || strings.TrimSpace(answer) != p.report.Cluster {
		return errors.New("the adoption was not confirmed, and nothing was changed")
	}
	return nil
}

// countProblems returns the number of problems. A problem that both hosts have counts once, because
// it is printed once.
func (r *pairReport) countProblems() int {
	var all pairproto.Findings
	for _, h := range r.Hosts {
		all.Add(h.Findings)
	}
	return len(r.Problems) + len(all.Problems)
}

// writePlan prints the hosts, the planned changes, the warnings and the problems.
func (r *pairReport) writePlan(w io.Writer) {
	t := &table{head: []string{"Host", "Role", "Address", "Server"}}
	for _, h := range r.Hosts {
		t.add(h.Name, orDash(h.Role), orDash(h.Address), orDash(h.Version))
	}
	t.write(w)
	if r.Replication != "" {
		fmt.Fprintf(w, "Replication: %s\n", r.Replication)
	}
	r.writeFindings(w, "Planned changes", func(f *pairproto.Findings) []string { return f.Changes })
	r.writeFindings(w, "Warnings", func(f *pairproto.Findings) []string { return f.Warnings })
	r.writeFindings(w, "Problems that you must fix first", func(f *pairproto.Findings) []string { return f.Problems })
	fmt.Fprintln(w)
}

// writeFindings prints one kind of findings. A text that applies to both hosts is printed once.
func (r *pairReport) writeFindings(w io.Writer, title string, pick func(*pairproto.Findings) []string) {
	lines := slices.Clone(pick(&r.Findings))
	for i, h := range r.Hosts {
		for _, text := range pick(&h.Findings) {
			switch {
			case !slices.Contains(pick(&r.Hosts[1-i].Findings), text):
				lines = append(lines, h.Name+": "+text)
			case i == 0:
				lines = append(lines, "both hosts: "+text)
			}
		}
	}
	if len(lines) > 0 {
		fmt.Fprintf(w, "\n%s:\n", title)
	}
	for _, line := range lines {
		fmt.Fprintf(w, "  - %s\n", escape.Line(line))
	}
}

// writeSuccess prints the result of a successful adoption and the next steps.
func (p *pairAdoption) writeSuccess(w io.Writer) {
	r := &p.report
	fmt.Fprintf(w, "Adopted %s. %s is the primary, and %s replicates from it.\n",
		r.Cluster, p.primary.report.Name, p.replica.report.Name)
	writeLinesf(w, "Status: %s. %s\n", r.Health.Status, r.Health.Reason)
	if p.options.fencing != cluster.FencingSelf {
		fmt.Fprintln(w,
			"Next, test fencing in a maintenance window. The cluster is not protected until this test passes:")
		fmt.Fprintf(w, "  witnessctl cluster test-fencing %s\n", r.Cluster)
	}
	if name := p.found.Config.Clusters[0].SentinelName; name != "" {
		writeLinesf(w, "Point your Sentinel clients at the witnesses, which replace the Sentinels. Use the "+
			"`sentinel.listen` address from each witness's witnessd.yaml (docs/guides/client-routing.md). The master "+
			"name is still %s.\n", name)
	}
	for _, note := range p.found.Notes {
		writeLinesf(w, "Note: %s.\n", note)
	}
}

// shortName returns the first label of a host name, or "" for an IP address. The result is the name
// of a host in an adopted pair.
func shortName(host string) string {
	if net.ParseIP(host) != nil {
		return ""
	}
	name, _, _ := strings.Cut(host, ".")
	return name
}

// resumesAfterApproval reports whether the configured cluster can be the result of an earlier run that
// stopped to wait for the approval of its change. Such a cluster has never had a primary.
func (p *pairAdoption) resumesAfterApproval(ctx context.Context) bool {
	if !p.before.ChangeReview.RequiresApproval() {
		return false
	}
	view, err := p.queryCluster(ctx)
	return err == nil && view.Epoch == 0
}
