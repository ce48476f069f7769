package witness

import (
	"time"

	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/change"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/pool"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/routing"
	"github.com/quorate/quorate/witness/secret"
	"github.com/quorate/quorate/witness/service/availability"
	"github.com/quorate/quorate/witness/service/risklog"
	"github.com/quorate/quorate/witness/service/signoff"
	"github.com/quorate/quorate/witness/zone"
)

// AllKinds lists the supported kinds of cluster. To add a kind, create a package under
// witness/cluster and add an entry here.
var AllKinds = cluster.Kinds{
	patroni.Kind{},
	corosync.Kind{},
	lease.Kind{},
}

// feature connects one feature package, such as clusters or DNS zones, to the state machine. Every
// field is optional.
type feature struct {
	// commands are the handlers of the feature's commands.
	commands []entry.Handler[*applier]
	// configure adapts the feature's state after the configuration has been replaced.
	configure func(a *applier, before *Config)
	// restore adapts the feature's state after a restore from a backup.
	restore func(a *applier, c *Restore)
	// jobs are run periodically by the Raft leader.
	jobs []Job
}

// features lists all features in the order in which their configure and restore functions run. The
// order must never change, because it determines the order of their events, which are part of the
// replicated state.
//
// In a restore, LostWitnesses is nil if all witnesses are new, as after a restore from a backup.
// Otherwise a surviving witness continues without the listed ones.
var features = []feature{
	{commands: adaptHandlers(func(a *applier) *entry.Tx { return &a.Tx }, entry.Commands)},
	{
		configure: func(a *applier, before *Config) { a.hostTx().Configure(before) },
		restore:   func(a *applier, _ *Restore) { a.hostTx().Restore() },
	},
	{
		commands:  adaptHandlers((*applier).secretTx, secret.Commands),
		configure: func(a *applier, _ *Config) { a.SecretsResealed() },
		restore: func(a *applier, c *Restore) {
			if c.LostWitnesses == nil {
				a.State.Keyring.Load(c.DataKeys)
			}
		},
	},
	{
		commands:  adaptHandlers((*applier).auditTx, audit.Commands),
		configure: func(a *applier, _ *Config) { a.auditTx().Configure(a.State.Config.Collectors) },
		restore:   func(a *applier, c *Restore) { a.auditTx().Restore(c.LostWitnesses) },
	},
	{
		commands: adaptHandlers((*applier).membershipTx, membership.Commands),
		restore:  func(a *applier, c *Restore) { a.membershipTx().Restore(c.LostWitnesses, c.Node, c.PublicKey) },
	},
	{commands: adaptHandlers((*applier).accessTx, access.Commands)},
	{
		commands:  adaptHandlers((*applier).clusterTx, cluster.Commands),
		configure: func(a *applier, _ *Config) { a.clusterTx().Configure(a.State.Config.Clusters) },
		restore:   func(a *applier, c *Restore) { a.clusterTx().Restore(c.Source) },
	},
	{
		commands:  adaptHandlers((*applier).poolTx, pool.Commands),
		configure: func(a *applier, _ *Config) { a.poolTx().Configure(a.State.Config.Pools) },
		restore: func(a *applier, c *Restore) {
			a.poolTx().DropProbeResults(func(string) bool { return c.LostWitnesses == nil })
		},
		jobs: []Job{
			{
				Name:        "pools",
				Interval:    250 * time.Millisecond,
				RunOnChange: true,
				IsUnused:    func(s *State) bool { return len(s.Config.Pools) == 0 },
				DueCommands: func(v View) []entry.Command { return asCommands(DecidePools(v)) },
			},
		},
	},
	{
		commands:  adaptHandlers((*applier).zoneTx, zone.Commands),
		configure: func(a *applier, before *Config) { a.zoneTx().Configure(before, a.State.Config.ExternalRecords) },
		restore:   func(a *applier, _ *Restore) { a.zoneTx().Restore() },
		jobs: []Job{
			{
				Name:        "external records",
				Interval:    time.Second,
				RunOnChange: true,
				IsUnused:    func(s *State) bool { return !s.HasExternalRecords() },
				DueCommands: func(v View) []entry.Command { return asCommands(v.State.DueExternalUpdates()) },
			},
			{
				Name:        "zone keys",
				Interval:    time.Minute,
				DueCommands: func(v View) []entry.Command { return asCommands(v.State.DueZoneKeySteps(v.Now)) },
			},
		},
	},
	{
		// Recovery plans have no job here, because their due commands depend on the wall clock and
		// on reports from the databases. See recovery/runner.
		commands: adaptHandlers((*applier).recoveryTx, recovery.Commands),
		restore:  func(a *applier, _ *Restore) { a.recoveryTx().Restore() },
	},
	{
		// Drills have no job here for the same reason. See [View.Drills].
		commands:  adaptHandlers((*applier).drillTx, drill.Commands),
		configure: func(a *applier, _ *Config) { a.drillTx().Configure() },
	},
	// Alerts have no job here, because their due commands depend on memory outside the state. See
	// alert/watch.
	{commands: adaptHandlers((*applier).alertTx, alert.Commands)},
	// The same applies to the record of risks. See service/risk.
	{
		commands: adaptHandlers((*applier).riskTx, risklog.Commands),
		// The record of availability advances regularly, so it ends shortly before the backup.
		restore: func(a *applier, _ *Restore) { a.riskTx().Restore(a.State.Availability.Until) },
	},
	// The record of availability is unchanged by a restore. See service/availability/recorder.
	{commands: adaptHandlers((*applier).availabilityTx, availability.Commands)},
	{
		commands: adaptHandlers((*applier).changeTx, change.Commands),
		restore: func(a *applier, c *Restore) {
			if a.State.Config.ChangeReview.IsEnabled() {
				a.changeTx().RecordRestore(c.By, c.Source)
			}
		},
		jobs: []Job{
			{
				Name:     "pending changes",
				Interval: 10 * time.Second,
				DueCommands: func(v View) []entry.Command {
					return v.State.Changes.DueCommands(v.Now.Add(v.State.Leaderless))
				},
			},
		},
	},
	{
		commands:  adaptHandlers((*applier).signOffTx, signoff.Commands),
		configure: func(a *applier, _ *Config) { a.signOffTx().Configure() },
	},
	{
		configure: func(a *applier, _ *Config) { a.routingTx().Configure() },
		restore:   func(a *applier, _ *Restore) { a.routingTx().Restore(a.Entry.Index / zone.SerialsPerSecond) },
	},
}

// commands maps the name of each command in the Raft log to its handler. It contains the commands
// that span several features, and those of each feature and each kind of cluster.
var commands = func() map[string]entry.Handler[*applier] {
	handlers := []entry.Handler[*applier]{
		entry.NewHandler((*applier).applyConfigure),
		entry.NewHandler((*applier).applyConfigPart),
		entry.NewHandler((*applier).applyApproveChange),
		entry.NewHandler((*applier).applyReseal),
		entry.NewHandler((*applier).applyObservations),
		entry.NewHandler((*applier).applyRestore),
		// Apply unwraps an AttributedCommand before it looks up the handler, so this handler is
		// needed only for decoding.
		entry.NewHandler(func(*applier, AttributedCommand) {
			panic("witness: internal error: a Raft log command has more than one author record")
		}),
	}
	for _, f := range features {
		handlers = append(handlers, f.commands...)
	}
	for _, k := range AllKinds {
		handlers = append(handlers, adaptHandlers((*applier).clusterTx, k.Commands())...)
	}
	byName := map[string]entry.Handler[*applier]{}
	for _, handler := range handlers {
		if _, exists := byName[handler.Name]; exists {
			panic("witness: internal error: duplicate command name " + handler.Name)
		}
		byName[handler.Name] = handler
	}
	return byName
}()

// adaptHandlers converts the handlers of one feature into handlers for the whole state. featureTx
// derives the feature's own transaction type from the transaction of the whole state.
func adaptHandlers[T any](featureTx func(*applier) T, handlers []entry.Handler[T]) (out []entry.Handler[*applier]) {
	for _, handler := range handlers {
		apply := func(a *applier, c entry.Command) { handler.Apply(featureTx(a), c) }
		out = append(out, entry.Handler[*applier]{Name: handler.Name, Decode: handler.Decode, Apply: apply})
	}
	return out
}

// hostTx returns the current transaction, limited to the state of the hosts. The methods below do
// the same for the other features.
func (tx *applier) hostTx() host.Tx { return host.Tx{Tx: &tx.Tx, State: &tx.State.Inventory} }

func (tx *applier) clusterTx() cluster.Tx {
	return cluster.Tx{Tx: tx.hostTx(), State: &tx.State.Registry}
}

func (tx *applier) recoveryTx() recovery.Tx {
	return recovery.Tx{Tx: tx.clusterTx(), State: &tx.State.State}
}
func (tx *applier) poolTx() pool.Tx { return pool.Tx{Tx: tx.hostTx(), State: &tx.State.Table} }
func (tx *applier) zoneTx() zone.Tx { return zone.Tx{Tx: tx.hostTx(), State: &tx.State.Zones} }
func (tx *applier) accessTx() access.Tx {
	return access.Tx{Tx: tx.hostTx(), State: &tx.State.Directory}
}

func (tx *applier) membershipTx() membership.Tx {
	return membership.Tx{Tx: &tx.Tx, State: &tx.State.Roster}
}
func (tx *applier) secretTx() secret.Tx { return secret.Tx{Tx: &tx.Tx, State: &tx.State.Keyring} }
func (tx *applier) auditTx() audit.Tx   { return audit.Tx{Tx: &tx.Tx, State: &tx.State.Trail} }

func (tx *applier) availabilityTx() availability.Tx {
	return availability.Tx{Tx: &tx.Tx, Availability: &tx.State.Availability}
}

func (tx *applier) drillTx() drill.Tx { return drill.Tx{Tx: tx.recoveryTx(), State: &tx.State.Drills} }

func (tx *applier) riskTx() risklog.Tx { return risklog.Tx{Tx: &tx.Tx, Risks: &tx.State.Risks} }

func (tx *applier) changeTx() change.Tx {
	return change.Tx{Tx: &tx.Tx, State: &tx.State.Changes, Access: &tx.State.Directory}
}

func (tx *applier) signOffTx() signoff.Tx {
	hasService := func(name string) bool { return tx.State.Config.Service(name) != nil }
	return signoff.Tx{Tx: &tx.Tx, SignOffs: &tx.State.SignOffs, HasService: hasService}
}

func (tx *applier) routingTx() routing.Tx {
	return routing.Tx{Tx: &tx.Tx, Routing: &tx.State.Routing, Clusters: &tx.State.Registry}
}

func (tx *applier) alertTx() alert.Tx {
	return alert.Tx{Tx: &tx.Tx, Alerts: &tx.State.Alerts, Drills: tx.drillTx()}
}
