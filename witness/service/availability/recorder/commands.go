package recorder

import (
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/service"
	"github.com/quorate/quorate/witness/service/availability"
)

const (
	// maxItems limits the spans and the changes of one service in one period. A command is full once
	// it has that many items, so that it does not delay the entries of a failover.
	maxItems = 500
	// measurementDelay is how long after a promotion its data loss is still added to the record.
	measurementDelay = 10 * time.Minute
)

// clusterObservation is what all witnesses together have observed about one cluster in a period.
type clusterObservation struct {
	availability.Timeline
	changes []availability.PrimaryChange
}

// commandBuilder holds the input of [buildCommands].
type commandBuilder struct {
	view      witness.View
	period    period
	byWitness map[string]map[string]availability.Timeline

	clients  map[string]string                // clients holds the driver of each cluster's synthetic client.
	losses   map[transitionKey]*recovery.Loss // losses holds the measurements of the stored executions.
	clusters map[string]*clusterObservation   // clusters caches the results of observeCluster.
}

// transitionKey identifies one change of primary.
type transitionKey struct {
	cluster string
	id      uint64
}

// buildCommands returns the commands that record a period for all services.
func buildCommands(
	v witness.View, p period, byWitness map[string]map[string]availability.Timeline,
) []availability.Record {
	b := &commandBuilder{
		view:      v,
		period:    p,
		byWitness: byWitness,
		clients:   map[string]string{},
		losses:    findLosses(v.State),
		clusters:  map[string]*clusterObservation{},
	}
	for _, endpoint := range v.State.Config.Endpoints {
		if endpoint.HasSyntheticClient() {
			b.clients[endpoint.Cluster] = endpoint.Driver
		}
	}
	empty := availability.Record{
		From:     p.From + p.offset,
		Until:    p.Until + p.offset,
		Previous: v.State.Availability.Elapsed,
		Elapsed:  p.Until,
	}
	var commands []availability.Record
	cmd, items := empty, 0
	for i := range v.State.Config.Services {
		if items >= maxItems {
			cmd.More = true
			commands = append(commands, cmd)
			cmd, items = empty, 0
		}
		o := b.observeService(&v.State.Config.Services[i])
		cmd.Services = append(cmd.Services, o)
		items += 1 + len(o.Spans) + len(o.Changes)
	}
	return append(commands, cmd)
}

// observeService combines the observations of all clusters that a service needs.
func (b *commandBuilder) observeService(spec *service.Spec) availability.Observation {
	graph := b.view.State.Config.ServiceGraph()
	dependencies := graph.Dependencies(service.KindService.Named(spec.Name))
	objectives := graph.Objectives(spec.Name)
	profile := availability.Profile{
		Owner:        spec.Owner,
		Tier:         spec.Tier,
		Target:       spec.AvailabilityTarget,
		RTO:          objectives.RTO.Milliseconds(),
		Clusters:     service.NamesOf(service.KindCluster, dependencies),
		ThirdParties: service.NamesOf(service.KindThirdParty, dependencies),
	}
	if objectives.RPO != nil {
		profile.RPO = new(objectives.RPO.Milliseconds())
	}
	o := availability.Observation{Service: spec.Name}
	byCluster := map[string][]availability.Span{}
	for _, name := range profile.Clusters {
		observed := b.observeCluster(name)
		byCluster[name] = observed.Spans
		o.Changes = append(o.Changes, observed.changes...)
		o.Interval = max(o.Interval, observed.Interval)
		o.ConnectsOnly = o.ConnectsOnly || b.clients[name] == recovery.DriverTCP
		if b.clients[name] == "" {
			profile.Unmeasured = append(profile.Unmeasured, name)
		}
	}
	o.Spans = availability.CombineClusters(byCluster)
	o.Spans = o.Spans[:min(len(o.Spans), maxItems)] // The rest of the period remains unobserved.
	o.Changes = o.Changes[:min(len(o.Changes), maxItems)]

	profile = profile.Truncated()
	stored := b.view.State.Availability.Service(availability.MonthOf(b.period.From+b.period.offset), spec.Name)
	if stored == nil || !stored.Profile.Equal(&profile) {
		o.Profile = &profile
	}
	return o
}

// observeCluster combines the observations of the witnesses about one cluster, in Unix time.
func (b *commandBuilder) observeCluster(name string) *clusterObservation {
	if cached := b.clusters[name]; cached != nil {
		return cached
	}
	observed := &clusterObservation{changes: b.findChanges(name)}
	spans := map[string][]availability.Span{}
	for witnessName, timelines := range b.byWitness {
		spans[witnessName] = availability.Clip(timelines[name].Spans, b.period.From, b.period.Until, b.period.offset)
		observed.Interval = max(observed.Interval, timelines[name].Interval)
	}
	observed.Spans = availability.CombineWitnesses(spans, len(b.view.Voters))
	b.clusters[name] = observed
	return observed
}

// findChanges returns the changes of a cluster's primary in the period and shortly before it.
func (b *commandBuilder) findChanges(name string) (out []availability.PrimaryChange) {
	c := b.view.State.Cluster(name)
	if c == nil {
		return nil
	}
	for _, transition := range c.Transitions {
		promotion := transition.Phase("promoted")
		if promotion == nil || transition.From == "" || transition.From == transition.To {
			continue
		}
		at := promotion.At.Sub(0).Milliseconds()
		if at < b.period.From-measurementDelay.Milliseconds() || at >= b.period.Until {
			continue
		}
		out = append(out, availability.PrimaryChange{
			Cluster:    name,
			Transition: transition.ID,
			Kind:       transition.Kind,
			From:       transition.From,
			To:         transition.To,
			At:         at + b.period.offset,
			Loss:       b.losses[transitionKey{name, transition.ID}],
		})
	}
	return out
}

// findLosses returns the data loss that the verify steps of the stored executions have measured.
func findLosses(s *witness.State) map[transitionKey]*recovery.Loss {
	losses := map[transitionKey]*recovery.Loss{}
	for _, execution := range s.Executions() {
		for _, step := range execution.Steps {
			m := step.Outcome.Measurement
			if m == nil {
				continue
			}
			if key := (transitionKey{step.Cluster, m.Transition}); losses[key] == nil {
				losses[key] = m.Loss
			}
		}
	}
	return losses
}
