// Package pgbouncer makes the clients of PgBouncer wait during a switchover instead of seeing
// errors. It uses PAUSE and RESUME on the admin console. See docs/guides/connection-draining.md.
package pgbouncer

import (
	"cmp"
	"context"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/clienttls"
	"github.com/quorate/quorate/internal/options"
	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drain"
)

// Driver runs the recovery plan steps "check" and "drain" on one or more PgBouncer instances that
// have the same databases.
type Driver struct {
	addresses, databases []string
	instances            map[string]*instance // The key is the address.
	// drainTimeout is how long a pause waits for open transactions.
	drainTimeout time.Duration
	// dnsWait is the minimum wait for PgBouncer to forget a cached address of the former primary.
	dnsWait time.Duration
	// terminateOnTimeout lets the switchover proceed if transactions outlast drainTimeout.
	terminateOnTimeout bool
	// reload makes PgBouncer read its configuration again before it is resumed.
	reload bool
}

// Open returns a driver for an endpoint's settings. It reports all invalid settings in one error,
// and does not connect to PgBouncer.
func Open(dial drain.Dial, settings map[string]string) (*Driver, error) {
	d := &Driver{
		instances:    map[string]*instance{},
		drainTimeout: 5 * time.Second,
		dnsWait:      (host.DefaultTTL + 1) * time.Second,
	}
	login := &account{dial: dial}
	login.config.User = "quorate"
	var address, database string
	onDrainTimeout := "abort"
	fields := options.Fields{
		"address":          &address,
		"database":         &database,
		"user":             &login.config.User,
		"password":         &login.config.Password,
		"drain_timeout":    &d.drainTimeout,
		"dns_wait":         &d.dnsWait,
		"on_drain_timeout": &onDrainTimeout,
		"reload":           &d.reload,
	}
	for _, key := range clienttls.SettingKeys {
		fields[key] = new(string)
	}
	errs := &options.Errors{Driver: recovery.DriverPgBouncer}
	errs.Parse(settings, fields)
	d.addresses = drain.ParseAddresses(errs, address)
	d.databases = drain.ParseNames(errs, "database", database)
	d.terminateOnTimeout = onDrainTimeout == "terminate"
	if !d.terminateOnTimeout && onDrainTimeout != "abort" {
		errs.Add("on_drain_timeout: must be abort or terminate")
	}
	if strings.Contains(login.config.User+login.config.Password, "\x00") {
		errs.Add("the settings `user` and `password` must not contain a zero byte")
	}
	var err error
	if login.config.TLS, err = clienttls.Parse(settings); err != nil {
		errs.Add("%w", err)
	}
	for _, address := range d.addresses {
		d.instances[address] = &instance{account: login, address: address, lock: make(chan struct{}, 1)}
	}
	return d, errs.Err()
}

// Run keeps a console session on every PgBouncer process until ctx ends. Every witness does this,
// because any of them may have to end a pause.
func (d *Driver) Run(ctx context.Context) {
	const keepalive, retryDelay = 5 * time.Second, 30 * time.Second
	var group panics.Jobs
	for _, in := range d.instances {
		group.Loop(ctx, func() {
			defer in.close()
			for interval := time.Duration(0); retry.Sleep(ctx, interval); {
				interval = keepalive
				// The next check reports any error.
				if in.withLock(ctx, func() error { return in.discoverProcesses(ctx, math.MaxInt64, 0) }) != nil {
					interval = retryDelay
				}
			}
		})
	}
	group.Wait()
}

// RunStep implements [recovery.Driver]. It runs a check, or begins or ends a drain, on all
// PgBouncer instances in parallel. Errors other than drain.PermanentError are retried until ctx
// ends.
func (d *Driver) RunStep(ctx context.Context, input recovery.StepInput) recovery.Outcome {
	run := (*job).endDrain
	switch {
	case input.Step.Kind == recovery.StepCheck:
		run = (*job).checkConfiguration
	case input.Step.Kind != recovery.StepDrain:
		return recovery.Outcome{Text: "a PgBouncer endpoint does not support steps of kind " + input.Step.Kind}
	case input.Step.Action == recovery.DrainBegin:
		run = (*job).beginDrain
	}
	step := drain.NewStep(input)
	return step.RunOnAll(ctx, "PgBouncer", d.addresses,
		func(ctx context.Context, address string) (text string, err error) {
			j := &job{Driver: d, instance: d.instances[address], step: step}
			err = j.withLock(ctx, func() error {
				text, err = run(j, ctx)
				return err
			})
			return text, err
		})
}

// job is one attempt to run a step on one instance.
type job struct {
	*Driver
	*instance
	step *drain.Step
}

// showRows runs "SHOW list" on a process, and returns the rows in which column names one of the
// configured databases.
func (j *job) showRows(ctx context.Context, p *process, list, column string) ([]row, error) {
	return p.queryRows(ctx, "SHOW "+list, func(r row) bool { return slices.Contains(j.databases, r[column]) })
}

// ownerOf returns the member on whose host a process runs, or the zero value.
func (j *job) ownerOf(p *process) recovery.MemberLocation {
	return j.step.MemberAt(p.remoteHost, "")
}

// portOf returns the port of a member's PostgreSQL, which is 5432 by default.
func portOf(m recovery.MemberLocation) string { return strconv.Itoa(int(cmp.Or(m.Port, 5432))) }

// serverAt returns the member whose PostgreSQL listens at a host and port, or "". Another port on a
// member's host belongs to a load balancer.
func (j *job) serverAt(host, port string) string {
	if m := j.step.MemberAt(host, port); m.Member != "" && portOf(m) == port {
		return m.Member
	}
	return ""
}

// isSocket reports whether a database's host setting selects a Unix socket.
func isSocket(host string) bool { return host == "" || host[0] == '/' || host[0] == '@' }

func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// isLocal reports whether a database connects to the PostgreSQL on the pooler's own host. Such a
// database never follows the primary. Clients have to reconnect to another pooler instead, so a
// pause would only delay them.
func (j *job) isLocal(p *process, db row) bool {
	owner := j.ownerOf(p)
	if owner.Member == "" {
		return false
	}
	if isSocket(db["host"]) {
		return true
	}
	if isLoopback(db["host"]) {
		return db["port"] == portOf(owner)
	}
	return j.serverAt(db["host"], db["port"]) == owner.Member
}

// hostsOf returns the hosts of a database. PgBouncer uses the hosts of a list in turn.
func hostsOf(db row) []string { return options.SplitList(db["host"]) }
