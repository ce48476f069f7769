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
)

// Env is what drivers need of their witness. It is zero where settings are only checked.
type Env = synthetic.Env

// Opener returns the driver of an endpoint, or all faults of its settings, joined. It touches nothing.
type Opener func(env Env, spec *recovery.EndpointSpec, settings map[string]string) (recovery.Driver, error)

// Drivers are all that there are, by name.
var Drivers = map[string]Opener{
	recovery.DriverPostgres: func(env Env, spec *recovery.EndpointSpec, settings map[string]string) (recovery.Driver, error) {
		return postgres.Open(env, spec, settings)
	},
	recovery.DriverMariaDB: func(env Env, spec *recovery.EndpointSpec, settings map[string]string) (recovery.Driver, error) {
		return mariadb.Open(env, spec, settings)
	},
	recovery.DriverRedis: func(env Env, spec *recovery.EndpointSpec, settings map[string]string) (recovery.Driver, error) {
		return redis.Open(env, spec, settings)
	},
	recovery.DriverTCP: func(env Env, spec *recovery.EndpointSpec, settings map[string]string) (recovery.Driver, error) {
		return synthetic.OpenTCP(env, spec, settings)
	},
	recovery.DriverHAProxy: func(env Env, _ *recovery.EndpointSpec, settings map[string]string) (recovery.Driver, error) {
		return haproxy.Open(env.Dial, settings)
	},
	recovery.DriverPgBouncer: func(env Env, _ *recovery.EndpointSpec, settings map[string]string) (recovery.Driver, error) {
		return pgbouncer.Open(env.Dial, settings)
	},
	recovery.DriverWebhook: func(env Env, _ *recovery.EndpointSpec, settings map[string]string) (recovery.Driver, error) {
		return webhook.Open(env.Dial, settings)
	},
	recovery.DriverBackup: func(_ Env, _ *recovery.EndpointSpec, settings map[string]string) (_ recovery.Driver, faults error) { // agents do its steps
		for _, name := range textutil.SortedKeys(settings) {
			if name != "host" {
				faults = errors.Join(faults, fmt.Errorf("unknown setting %q. The only valid setting is host", name))
			}
		}
		return nil, faults
	},
}

// endpoint is one that is open on this witness.
type endpoint struct {
	spec   recovery.EndpointSpec // with its secrets in clear
	driver recovery.Driver
	err    error // why there is no driver
	close  context.CancelFunc
	turn   chan struct{} // of drains: an end must not overtake its beginning
}

// open follows the configuration. A driver whose settings stay is kept, and with it what its client has seen.
func (r *Runner) open(ctx context.Context, s *witness.State) {
	if r.config == s.Config {
		return
	}
	r.config = s.Config
	next := map[string]*endpoint{}
	for _, spec := range s.Config.Endpoints {
		settings, err := r.DecryptSettings(spec.SecretScope(), spec.Settings)
		if err != nil { // the data key of a new witness may be on its way
			r.config = nil
		}
		if old := r.endpoint(spec.Name); old != nil && old.err == nil && err == nil && old.spec.Driver == spec.Driver && old.spec.Cluster == spec.Cluster && maps.Equal(old.spec.Settings, settings) {
			next[spec.Name] = old
			continue
		}
		spec.Settings = settings
		ectx, stop := context.WithCancel(ctx)
		e := &endpoint{spec: spec, err: err, close: stop, turn: make(chan struct{}, 1)}
		if next[spec.Name] = e; err == nil {
			e.err = panics.Try(func() (err error) {
				e.driver, err = r.Drivers[spec.Driver](r.Env, &e.spec, settings)
				return err
			})
		}
		if client, ok := e.driver.(interface{ Run(context.Context) }); ok && e.err == nil {
			r.wg.Loop(ectx, func() { client.Run(ectx) })
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, old := range r.endpoints {
		if next[name] != old {
			old.close()
		}
	}
	r.endpoints = next
}

func (r *Runner) endpoint(name string) *endpoint {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.endpoints[name]
}

// database returns the driver of a cluster's PostgreSQL endpoint, or nil.
func (r *Runner) database(cluster string) *postgres.Driver {
	for _, spec := range r.Node.State().Config.RecoveryConfig().EndpointsOf(cluster, recovery.DriverPostgres) {
		if e := r.endpoint(spec.Name); e != nil && e.err == nil {
			db, _ := e.driver.(*postgres.Driver)
			return db
		}
	}
	return nil
}

// StandbyLags implements the field of [recovery.View].
func (r *Runner) StandbyLags(cluster string) []recovery.StandbyLag {
	if db := r.database(cluster); db != nil {
		return db.StandbyLags()
	}
	return nil
}

func (r *Runner) isReadOnly(cluster, member string) bool {
	db := r.database(cluster)
	return db != nil && db.IsReadOnly(member)
}

// checkSecondaries runs a step that lowers the TTL of a cluster's names.
func (r *Runner) checkSecondaries(ctx context.Context, w recovery.StepInput) recovery.Outcome {
	config := r.Node.State().Config
	spec := config.Cluster(w.Step.Cluster)
	if spec == nil {
		return recovery.Outcome{Text: w.Step.Cluster + " is no longer configured"}
	}
	_, low := config.PrimaryTTLs(spec)
	name := "primary." + spec.Name + "." + textutil.FQDN(spec.Zone)
	return secondary.Check{Secondaries: r.Secondaries, Name: name, LowTTL: low}.RunStep(ctx, w)
}

// do has the driver of its endpoint do some work.
func (r *Runner) do(ctx context.Context, w recovery.StepInput) recovery.Outcome {
	if w.Step.Kind == recovery.StepDNS {
		return r.checkSecondaries(ctx, w)
	}
	e := r.endpoint(w.Step.Endpoint)
	switch {
	case e == nil || e.err == nil && e.driver == nil:
		return recovery.Outcome{Text: "endpoint " + w.Step.Endpoint + " is no longer configured"}
	case e.err != nil:
		return recovery.Outcome{Text: fmt.Sprintf("witness %s cannot use endpoint %s: %v", r.Node.Name(), w.Step.Endpoint, e.err)}
	case w.Step.Kind == recovery.StepDrain:
		select {
		case e.turn <- struct{}{}:
			defer func() { <-e.turn }()
		case <-ctx.Done():
		}
	}
	if ctx.Err() != nil {
		return recovery.Outcome{Text: "the step timed out before endpoint " + w.Step.Endpoint + " could be contacted"}
	}
	var outcome recovery.Outcome
	if err := panics.Catch(func() { outcome = e.driver.RunStep(ctx, w) }); err != nil {
		return recovery.Outcome{Text: fmt.Sprintf("the driver of endpoint %s crashed: %v", w.Step.Endpoint, err)}
	}
	return outcome
}
