// Package pgbouncer makes the clients of PgBouncer wait during a switchover instead of seeing errors.
// It uses PAUSE and RESUME on the admin console. See docs/guides/connection-draining.md.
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

// Driver runs the steps check and drain on one or more PgBouncers that have the same databases.
type Driver struct {
	addresses, databases []string
	instances            map[string]*instance // By address.
	wait, dnsWait        time.Duration
	cut, reload          bool
}

// Open returns all errors in the settings at once, and connects to nothing.
func Open(dial drain.Dial, settings map[string]string) (*Driver, error) {
	d := &Driver{instances: map[string]*instance{}, wait: 5 * time.Second, dnsWait: (host.DefaultTTL + 1) * time.Second}
	a := &account{dial: dial}
	a.config.User = "quorate"
	var address, database string
	busy := "abort"
	fields := options.Fields{
		"address": &address, "database": &database, "user": &a.config.User, "password": &a.config.Password,
		"drain_timeout": &d.wait, "dns_wait": &d.dnsWait, "on_drain_timeout": &busy, "reload": &d.reload,
	}
	for _, key := range clienttls.SettingKeys {
		fields[key] = new(string)
	}
	faults := &options.Errors{Driver: recovery.DriverPgBouncer}
	faults.Parse(settings, fields)
	d.addresses = drain.ParseAddresses(faults, address)
	d.databases = drain.ParseNames(faults, "database", database)
	if d.cut = busy == "terminate"; !d.cut && busy != "abort" {
		faults.Add("on_drain_timeout: must be abort or terminate")
	}
	if strings.Contains(a.config.User+a.config.Password, "\x00") {
		faults.Add("user and password must not contain a zero byte")
	}
	var err error
	if a.config.TLS, err = clienttls.Parse(settings); err != nil {
		faults.Add("%w", err)
	}
	for _, address := range d.addresses {
		d.instances[address] = &instance{account: a, address: address, lock: make(chan struct{}, 1)}
	}
	return d, faults.Err()
}

// Run keeps a session on every process until the context ends. Every witness does that, because any
// of them may have to end a pause.
func (d *Driver) Run(ctx context.Context) {
	const keepalive, retryDelay = 5 * time.Second, 30 * time.Second
	var group panics.Jobs
	for _, in := range d.instances {
		group.Loop(ctx, func() {
			defer in.close()
			for interval := time.Duration(0); retry.Sleep(ctx, interval); {
				interval = keepalive
				// The next check reports any error.
				if in.with(ctx, func() error { return in.search(ctx, math.MaxInt64, 0) }) != nil {
					interval = retryDelay
				}
			}
		})
	}
	group.Wait()
}

// RunStep implements [recovery.Driver].
func (d *Driver) RunStep(ctx context.Context, w recovery.StepInput) recovery.Outcome {
	run := (*job).end
	switch {
	case w.Step.Kind == recovery.StepCheck:
		run = (*job).check
	case w.Step.Kind != recovery.StepDrain:
		return recovery.Outcome{Text: "a PgBouncer endpoint does not support steps of kind " + w.Step.Kind}
	case w.Step.Action == recovery.DrainBegin:
		run = (*job).begin
	}
	step := drain.NewStep(w)
	return step.RunOnAll(ctx, "PgBouncer", d.addresses, func(ctx context.Context, address string) (text string, err error) {
		j := &job{Driver: d, instance: d.instances[address], step: step}
		err = j.with(ctx, func() error {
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

// show returns the rows of a SHOW command in which a column names one of the configured databases.
func (j *job) show(ctx context.Context, p *process, list, column string) ([]row, error) {
	return p.run(ctx, "SHOW "+list, func(r row) bool { return slices.Contains(j.databases, r[column]) })
}

// owner returns the member on whose host a process runs, or the zero value.
func (j *job) owner(p *process) recovery.MemberLocation {
	return j.step.MemberAt(p.remoteHost, "")
}

func portOf(m recovery.MemberLocation) string { return strconv.Itoa(int(cmp.Or(m.Port, 5432))) }

// serverAt returns the member whose PostgreSQL listens at a host and port, or "". Another port on a
// member's host belongs to a load balancer.
func (j *job) serverAt(host, port string) string {
	if m := j.step.MemberAt(host, port); m.Member != "" && portOf(m) == port {
		return m.Member
	}
	return ""
}

func isSocket(host string) bool { return host == "" || host[0] == '/' || host[0] == '@' }

func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// isLocal reports whether a database connects to the PostgreSQL on the pooler's own host. Such a
// database never follows the primary. Clients have to reconnect to another pooler instead, so a pause
// would only delay them.
func (j *job) isLocal(p *process, db row) bool {
	owner := j.owner(p)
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
