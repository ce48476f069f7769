package witness

import (
	"time"

	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/audit"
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
	"github.com/quorate/quorate/witness/secret"
	"github.com/quorate/quorate/witness/zone"
)

// AllKinds are the kinds of cluster. A new one is a folder beside these, and a row here.
var AllKinds = cluster.Kinds{
	patroni.Kind{},
	corosync.Kind{},
	lease.Kind{},
}

// subject is one room, as far as something happens to all of them. Each part may be missing.
type subject struct {
	commands  []entry.Handler[*applier]
	configure func(a *applier, before *Config) // follows a new configuration
	restore   func(a *applier, c *Restore)     // follows a restore
	duties    []Job
}

// subjects are told in this order. It is that of their events, which are part of the state: it never changes.
var subjects = []subject{
	{commands: within(func(a *applier) *entry.Tx { return &a.Tx }, entry.Commands)},
	{
		configure: func(a *applier, before *Config) { a.hosts().Configure(before) },
		restore:   func(a *applier, _ *Restore) { a.hosts().Restore() },
	},
	{
		commands:  within((*applier).secrets, secret.Commands),
		configure: func(a *applier, _ *Config) { a.SecretsResealed() },
		restore: func(a *applier, c *Restore) {
			if c.LostWitnesses == nil {
				a.State.Keyring.Load(c.DataKeys)
			}
		},
	},
	{
		commands:  within((*applier).trail, audit.Commands),
		configure: func(a *applier, _ *Config) { a.trail().Configure(a.State.Config.Collectors) },
		restore:   func(a *applier, c *Restore) { a.trail().Restore(c.LostWitnesses) },
	},
	{
		commands: within((*applier).members, membership.Commands),
		restore:  func(a *applier, c *Restore) { a.members().Restore(c.LostWitnesses, c.Node, c.PublicKey) },
	},
	{commands: within((*applier).access, access.Commands)},
	{
		commands:  within((*applier).clusters, cluster.Commands),
		configure: func(a *applier, _ *Config) { a.clusters().Configure(a.State.Config.Clusters) },
		restore:   func(a *applier, c *Restore) { a.clusters().Restore(c.Source) },
	},
	{
		commands:  within((*applier).pools, pool.Commands),
		configure: func(a *applier, _ *Config) { a.pools().Configure(a.State.Config.Pools) },
		restore: func(a *applier, c *Restore) {
			a.pools().DropProbeResults(func(string) bool { return c.LostWitnesses == nil })
		},
		duties: []Job{{"pools", 250 * time.Millisecond, true, func(v View) []entry.Command { return asCommands(DecidePools(v)) }}},
	},
	{
		commands:  within((*applier).zones, zone.Commands),
		configure: func(a *applier, before *Config) { a.zones().Configure(before, a.State.Config.ExternalRecords) },
		restore:   func(a *applier, _ *Restore) { a.zones().Restore() },
		duties: []Job{
			{"external records", time.Second, true, func(v View) []entry.Command { return asCommands(v.State.DueExternalUpdates()) }},
			{"zone keys", time.Minute, false, func(v View) []entry.Command { return asCommands(v.State.DueZoneKeySteps(v.Now)) }},
		},
	},
	{ // what is due needs a wall clock and the databases' own word: see recovery/runner
		commands: within((*applier).plans, recovery.Commands),
		restore:  func(a *applier, _ *Restore) { a.plans().Restore() },
	},
	{ // likewise: see View.Drills
		commands:  within((*applier).drills, drill.Commands),
		configure: func(a *applier, _ *Config) { a.drills().Configure() },
	},
	{commands: within((*applier).alerts, alert.Commands)}, // what is due needs memory: see alert/watch
}

// commands has every command by its name in the log: those that reach into several rooms, and those of each room and kind.
var commands = func() map[string]entry.Handler[*applier] {
	rows := []entry.Handler[*applier]{
		entry.NewHandler((*applier).configure),
		entry.NewHandler((*applier).configPart),
		entry.NewHandler((*applier).reseal),
		entry.NewHandler((*applier).observe),
		entry.NewHandler((*applier).restore),
		entry.NewHandler(func(*applier, AttributedCommand) {
			panic("witness: an attributed command contains another attributed command")
		}), // Apply unwraps it
	}
	for _, s := range subjects {
		rows = append(rows, s.commands...)
	}
	for _, k := range AllKinds {
		rows = append(rows, within((*applier).clusters, k.Commands())...)
	}
	byName := map[string]entry.Handler[*applier]{}
	for _, row := range rows {
		if _, twice := byName[row.Name]; twice {
			panic("witness: duplicate command name " + row.Name)
		}
		byName[row.Name] = row
	}
	return byName
}()

// within lets the commands of a room be applied to the whole state.
func within[T any](room func(*applier) T, rows []entry.Handler[T]) (out []entry.Handler[*applier]) {
	for _, row := range rows {
		apply := func(a *applier, c entry.Command) { row.Apply(room(a), c) }
		out = append(out, entry.Handler[*applier]{Name: row.Name, Decode: row.Decode, Apply: apply})
	}
	return out
}

func (tx *applier) hosts() host.Tx { return host.Tx{Tx: &tx.Tx, State: &tx.State.Inventory} }
func (tx *applier) clusters() cluster.Tx {
	return cluster.Tx{Tx: tx.hosts(), State: &tx.State.Registry}
}

func (tx *applier) plans() recovery.Tx     { return recovery.Tx{Tx: tx.clusters(), State: &tx.State.State} }
func (tx *applier) pools() pool.Tx         { return pool.Tx{Tx: tx.hosts(), State: &tx.State.Table} }
func (tx *applier) zones() zone.Tx         { return zone.Tx{Tx: tx.hosts(), State: &tx.State.Zones} }
func (tx *applier) access() access.Tx      { return access.Tx{Tx: tx.hosts(), State: &tx.State.Directory} }
func (tx *applier) members() membership.Tx { return membership.Tx{Tx: &tx.Tx, State: &tx.State.Roster} }
func (tx *applier) secrets() secret.Tx     { return secret.Tx{Tx: &tx.Tx, State: &tx.State.Keyring} }
func (tx *applier) trail() audit.Tx        { return audit.Tx{Tx: &tx.Tx, State: &tx.State.Trail} }

func (tx *applier) drills() drill.Tx { return drill.Tx{Tx: tx.plans(), State: &tx.State.Drills} }

func (tx *applier) alerts() alert.Tx {
	return alert.Tx{Tx: &tx.Tx, Alerts: &tx.State.Alerts, Drills: tx.drills()}
}
