package runner

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/haproxy"
	"github.com/quorate/quorate/witness/recovery/mariadb"
	"github.com/quorate/quorate/witness/recovery/pgbouncer"
	"github.com/quorate/quorate/witness/recovery/postgres"
	"github.com/quorate/quorate/witness/recovery/redis"
	"github.com/quorate/quorate/witness/recovery/secondary"
	"github.com/quorate/quorate/witness/recovery/synthetic"
	"github.com/quorate/quorate/witness/recovery/webhook"
	"github.com/quorate/quorate/witness/service/availability"
)

// Env is what drivers need from their witness. It is the zero value when settings are only
// validated.
type Env = synthetic.Env

// Opener returns the driver of an endpoint, or all validation errors of its settings, joined. It
// contacts nothing.
type Opener func(env Env, spec *recovery.EndpointSpec, settings map[string]string) (recovery.Driver, error)

// Drivers maps the name of each endpoint driver to its [Opener].
var Drivers = map[string]Opener{
	recovery.DriverPostgres: func(
		env Env, spec *recovery.EndpointSpec, settings map[string]string,
	) (recovery.Driver, error) {
		return postgres.Open(env, spec, settings)
	},
	recovery.DriverMariaDB: func(
		env Env, spec *recovery.EndpointSpec, settings map[string]string,
	) (recovery.Driver, error) {
		return mariadb.Open(env, spec, settings)
	},
	recovery.DriverRedis: func(
		env Env, spec *recovery.EndpointSpec, settings map[string]string,
	) (recovery.Driver, error) {
		return redis.Open(env, spec, settings)
	},
	recovery.DriverTCP: func(
		env Env, spec *recovery.EndpointSpec, settings map[string]string,
	) (recovery.Driver, error) {
		return synthetic.OpenTCP(env, spec, settings)
	},
	recovery.DriverHAProxy: func(
		env Env, _ *recovery.EndpointSpec, settings map[string]string,
	) (recovery.Driver, error) {
		return haproxy.Open(env.Dial, settings)
	},
	recovery.DriverPgBouncer: func(
		env Env, _ *recovery.EndpointSpec, settings map[string]string,
	) (recovery.Driver, error) {
		return pgbouncer.Open(env.Dial, settings)
	},
	recovery.DriverWebhook: func(
		env Env, _ *recovery.EndpointSpec, settings map[string]string,
	) (recovery.Driver, error) {
		return webhook.Open(env.Dial, settings)
	},
	// A backup endpoint has no driver on the witness, because agents run its steps.
	recovery.DriverBackup: func(
		_ Env, _ *recovery.EndpointSpec, settings map[string]string,
	) (_ recovery.Driver, errs error) {
		for _, name := range textutil.SortedKeys(settings) {
			if name != "host" {
				errs = errors.Join(errs, fmt.Errorf("unknown setting %q. The only valid setting is `host`", name))
			}
		}
		return nil, errs
	},
}

// endpoint is an external system, such as a database or a load balancer, whose driver is open on
// this witness.
type endpoint struct {
	spec   recovery.EndpointSpec // The secrets in spec are decrypted.
	driver recovery.Driver
	err    error // Why the driver could not be opened.
	// Stops the driver's synthetic client.
	cancel context.CancelFunc
	// drainLock serializes drain steps, so that the end of a drain cannot overtake its beginning.
	drainLock chan struct{}
}

// syncEndpoints opens the drivers of the configured endpoints, starts their synthetic clients, and
// closes the drivers that are no longer needed. It keeps a driver whose settings have not changed,
// so that the attempts that its client has recorded survive.
func (r *Runner) syncEndpoints(ctx context.Context, state *witness.State) {
	if r.config == state.Config {
		return
	}
	r.config = state.Config
	next := map[string]*endpoint{}
	for _, spec := range state.Config.Endpoints {
		settings, err := r.DecryptSettings(spec.SecretScope(), spec.Settings)
		if err != nil { // Try again in the next call. A new witness may not have received the data key yet.
			r.config = nil
		}
		if old := r.endpointNamed(spec.Name); err == nil && old.isReusableFor(spec, settings) {
			next[spec.Name] = old
			continue
		}
		spec.Settings = settings
		endpointCtx, stop := context.WithCancel(ctx)
		opened := &endpoint{spec: spec, err: err, cancel: stop, drainLock: make(chan struct{}, 1)}
		next[spec.Name] = opened
		if err == nil {
			opened.err = panics.Try(func() (err error) {
				opened.driver, err = r.Drivers[spec.Driver](r.Env, &opened.spec, settings)
				return err
			})
		}
		if client, ok := opened.driver.(interface{ Run(context.Context) }); ok && opened.err == nil {
			r.wg.Loop(endpointCtx, func() {
				// PgBouncer's driver must not wait, because it needs its sessions to end a drain.
				if _, isSynthetic := client.(syntheticClient); !isSynthetic || r.awaitFirstQuorum(endpointCtx) {
					client.Run(endpointCtx)
				}
			})
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, old := range r.endpoints {
		if next[name] != old {
			old.cancel()
		}
	}
	r.endpoints = next
}

// syntheticClient is a driver that sends test requests to the primary of its cluster.
type syntheticClient interface {
	Timeline() availability.Timeline
}

// awaitFirstQuorum waits until this witness has had a quorum. It returns false if ctx has ended.
func (r *Runner) awaitFirstQuorum(ctx context.Context) bool {
	select {
	case <-r.firstQuorum:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// isReusableFor reports whether e exists, was opened successfully, and has the driver and cluster
// of spec as well as the given decrypted settings.
func (e *endpoint) isReusableFor(spec recovery.EndpointSpec, settings map[string]string) bool {
	if e == nil || e.err != nil {
		return false
	}
	return e.spec.Driver == spec.Driver && e.spec.Cluster == spec.Cluster && maps.Equal(e.spec.Settings, settings)
}

// endpointNamed returns the open endpoint with this name, or nil.
func (r *Runner) endpointNamed(name string) *endpoint {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.endpoints[name]
}

// Timelines returns what the synthetic clients of this witness have recently observed, by cluster.
func (r *Runner) Timelines() map[string]availability.Timeline {
	r.mu.Lock()
	endpoints := r.endpoints // The map is replaced, and never modified.
	r.mu.Unlock()
	out := map[string]availability.Timeline{}
	for _, e := range endpoints {
		if client, ok := e.driver.(syntheticClient); ok && e.err == nil {
			out[e.spec.Cluster] = client.Timeline()
		}
	}
	return out
}

// postgresDriver returns the driver of a cluster's PostgreSQL endpoint, or nil.
func (r *Runner) postgresDriver(cluster string) *postgres.Driver {
	for _, spec := range r.Node.State().Config.RecoveryConfig().EndpointsOf(cluster, recovery.DriverPostgres) {
		if e := r.endpointNamed(spec.Name); e != nil && e.err == nil {
			db, _ := e.driver.(*postgres.Driver)
			return db
		}
	}
	return nil
}

// StandbyLags returns the replication lag of a cluster's standbys as its PostgreSQL endpoint knows
// it, or nil without such an endpoint. It provides the field of the same name in [recovery.View].
func (r *Runner) StandbyLags(cluster string) []recovery.StandbyLag {
	if db := r.postgresDriver(cluster); db != nil {
		return db.StandbyLags()
	}
	return nil
}

// isReadOnly reports whether the cluster's PostgreSQL endpoint knows a member to be read-only.
func (r *Runner) isReadOnly(cluster, member string) bool {
	db := r.postgresDriver(cluster)
	return db != nil && db.IsReadOnly(member)
}

// checkSecondaries runs a step that lowers the DNS TTL of a cluster's names. It waits until the DNS
// secondaries serve the low TTL.
func (r *Runner) checkSecondaries(ctx context.Context, input recovery.StepInput) recovery.Outcome {
	config := r.Node.State().Config
	spec := config.Cluster(input.Step.Cluster)
	if spec == nil {
		return recovery.Outcome{Text: input.Step.Cluster + " is no longer configured"}
	}
	_, low := config.PrimaryTTLs(spec)
	name := "primary." + spec.Name + "." + textutil.FQDN(spec.Zone)
	return secondary.Check{Secondaries: r.Secondaries, Name: name, LowTTL: low}.RunStep(ctx, input)
}

// runStep runs a step with the driver of its endpoint, and returns the outcome. A DNS step needs no
// endpoint. The drain steps of one endpoint run one at a time. A missing driver or a panic in the
// driver becomes a failed outcome.
func (r *Runner) runStep(ctx context.Context, input recovery.StepInput) recovery.Outcome {
	if input.Step.Kind == recovery.StepDNS {
		return r.checkSecondaries(ctx, input)
	}
	e := r.endpointNamed(input.Step.Endpoint)
	switch {
	case e == nil || e.err == nil && e.driver == nil:
		return recovery.Outcome{Text: "endpoint " + input.Step.Endpoint + " is no longer configured"}
	case e.err != nil:
		return recovery.Outcome{
			Text: fmt.Sprintf("witness %s cannot use endpoint %s: %v", r.Node.Name(), input.Step.Endpoint, e.err),
		}
	case input.Step.Kind == recovery.StepDrain:
		select {
		case e.drainLock <- struct{}{}:
			defer func() { <-e.drainLock }()
		case <-ctx.Done():
		}
	}
	if ctx.Err() != nil {
		return recovery.Outcome{
			Text: "the step timed out before endpoint " + input.Step.Endpoint + " could be contacted",
		}
	}
	var outcome recovery.Outcome
	if err := panics.Catch(func() { outcome = e.driver.RunStep(ctx, input) }); err != nil {
		return recovery.Outcome{Text: fmt.Sprintf("the driver of endpoint %s crashed: %v", input.Step.Endpoint, err)}
	}
	return outcome
}
