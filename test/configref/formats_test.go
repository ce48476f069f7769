// Package configref generates the configuration reference and the JSON Schemas, and checks them
// against the code.
//
// The keys and their types come from the Go types that the programs decode. The settings of a
// driver come from the driver itself. The descriptions are in the directory keys. The package has
// only test files, so no program links it.
//
// After you add or change a key, describe it in keys/FORMAT.yaml and run `go test ./test/configref
// -update`.
package configref

import (
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/cmd/witnessctl/cli"
	"github.com/quorate/quorate/dnsfailover"
	appliance "github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/agent"
	"github.com/quorate/quorate/witness/agent/driver/ctdb"
	"github.com/quorate/quorate/witness/agent/driver/galera"
	"github.com/quorate/quorate/witness/agent/driver/mariadb"
	"github.com/quorate/quorate/witness/agent/driver/pacemaker"
	"github.com/quorate/quorate/witness/agent/driver/script"
	"github.com/quorate/quorate/witness/agent/driver/valkey"
	"github.com/quorate/quorate/witness/agent/task"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/daemon"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/host/drivers"
	"github.com/quorate/quorate/witness/manifest"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
)

const repository = "../../"

// format is one kind of configuration file.
type format struct {
	name         string // name is the name of the schema, and the prefix of the file names in examples/.
	title, intro string
	goType       reflect.Type

	// separate has the keys that the program decodes in a separate step, so that goType does not
	// show their types.
	separate map[string]reflect.Type
	// driverLists has the lists whose items have a driver and settings.
	driverLists map[string]driverList
	// defaults returns the defaults that the code exports. The descriptions must not repeat them.
	defaults func(keys map[string]*key) map[string]any
	// load reads a document with the program's own code. The result has the defaults filled in, or
	// is nil.
	load func(t *testing.T, document []byte) (any, error)
	// emptyResets is true if an empty value or 0 restores the default of any key.
	emptyResets bool
}

var formats = []*format{
	{
		name: "quorate", title: "Cluster configuration", goType: reflect.TypeFor[witness.Config](),
		intro: "The cluster configuration defines the hosts, fence devices and clusters. " +
			"You apply it with `witnessctl apply -f FILE`, and the witnesses replicate it. " +
			"It can be split over several files.",
		separate:    map[string]reflect.Type{"format": reflect.TypeFor[int]()},
		driverLists: driverLists, defaults: clusterDefaults, load: loadCluster,
	},
	{
		name: "witnessd", title: "Witness configuration", goType: reflect.TypeFor[daemon.Config](),
		intro: "Each witness reads `/etc/quorate/witnessd.yaml` when it starts. `witnessctl init` or `witnessctl " +
			"join` creates the file. Paths in the file are relative to its directory.",
		load: loadWitnessd,
	},
	{
		name: "agent", title: "Agent configuration", goType: reflect.TypeFor[agent.Config](),
		intro: "`witness-agent` reads `/etc/quorate/agent.yaml` on a database host when it starts. " +
			"To check the file, run `witness-agent run --check`.",
		separate: map[string]reflect.Type{
			"tasks":              reflect.TypeFor[[]task.Config](),
			"leases[].galera":    reflect.TypeFor[galera.Config](),
			"leases[].mariadb":   reflect.TypeFor[mariadb.Config](),
			"leases[].pacemaker": reflect.TypeFor[pacemaker.Config](),
			"leases[].ctdb":      reflect.TypeFor[ctdb.Config](),
			"leases[].redis":     reflect.TypeFor[valkey.Config](),
			"leases[].script":    reflect.TypeFor[script.Config](),
			"leases[].valkey":    reflect.TypeFor[valkey.Config](),
		},
		load: loadAgent,
	},
	{
		name: "appliance", title: "Appliance settings", goType: reflect.TypeFor[appliance.Settings](),
		intro: "The appliance reads `appliance.yaml` from its boot partition when it boots. " +
			"If you omit a key, its setting stays unchanged. " +
			"To reset a setting to its default, write the key without a value. " +
			"You can write a list either in YAML syntax or as one comma-separated string.",
		emptyResets: true,
		load:        func(_ *testing.T, document []byte) (any, error) { return appliance.Parse(document) },
	},
	{
		name: "client", title: "Client configuration", goType: reflect.TypeFor[cli.ClientFile](),
		intro: "`witnessctl` reads `~/.config/quorate/client.yaml`, or the file that `QUORATE_CONFIG` names. Flags " +
			"override the environment, and the environment overrides the file. Paths in the file are relative to " +
			"its directory.",
	},
}

// loadCluster validates a cluster configuration offline. The first result is always nil.
func loadCluster(_ *testing.T, document []byte) (any, error) {
	_, problems := manifest.Read(manifest.Source{Raw: document}).Validate(nil,
		drivers.ManifestChecks(drivers.ValidateOffline))
	var errs []error
	for _, problem := range problems {
		errs = append(errs, errors.New(problem.String()))
	}
	return nil, errors.Join(errs...)
}

// loadWitnessd returns a witness configuration with its defaults, and the error with which the
// daemon would reject the document.
func loadWitnessd(t *testing.T, document []byte) (any, error) {
	// LoadConfig returns no result if a certificate file is missing, so the defaults come from a
	// second copy.
	config := &daemon.Config{}
	must.NoError(t, yaml.Unmarshal(document, config))
	config.SetDefaults()

	dir := t.TempDir()
	if _, err := daemon.LoadConfig(must.WriteFile(t, filepath.Join(dir, "witnessd.yaml"), document)); err != nil {
		return config, errors.New(strings.ReplaceAll(err.Error(), dir, ""))
	}
	return config, nil
}

// loadAgent parses and validates an agent configuration. It returns the configuration and its
// tasks.
func loadAgent(t *testing.T, document []byte) (any, error) {
	var file struct{ Tasks []*task.Config }
	must.NoError(t, yaml.Unmarshal(document, &file))
	config, err := agent.ParseConfig(document)
	return []any{config, file.Tasks}, errors.Join(err, task.ValidateConfigs(file.Tasks))
}

// prose is a default that is explained in words.
type prose string

// clusterDefaults returns the defaults of the cluster configuration that the code exports, by the
// path of the key.
func clusterDefaults(keys map[string]*key) map[string]any {
	backup := &witness.BackupSpec{}
	stepTimeout := func(kind string) time.Duration { return (&recovery.StepSpec{Kind: kind}).EffectiveTimeout() }
	drillTimeout := func(kind string) time.Duration { return (&drill.Spec{Kind: kind}).EffectiveTimeout() }
	checkInterval := func(driver string) time.Duration { return (&alert.Check{Driver: driver}).EffectiveInterval() }
	return map[string]any{
		"backup.interval":              shortDuration(backup.EffectiveInterval()),
		"backup.keep":                  backup.EffectiveKeep(),
		"checks[].interval":            describeDurationsByKind(alert.CheckDrivers, checkInterval),
		"clusters[].ttl":               shortDuration(lease.TTL(&cluster.ClusterSpec{})),
		"drills[].timeout":             describeDurationsByKind(keys["drills[].kind"].Values, drillTimeout),
		"plans[].steps[].timeout":      describeDurationsByKind(keys["plans[].steps[].kind"].Values, stepTimeout),
		"pools[].dns_policy.max_stale": shortDuration(dnsfailover.DefaultPoolMaxStale),
		"tiers[].approval":             cluster.ApprovalNone,
		"tiers[].approval_timeout":     shortDuration(cluster.DefaultApprovalTimeout),
		"zones[].negative_ttl":         dnsfailover.DefaultNegativeTTL,
		"zones[].ttl":                  host.DefaultTTL,
	}
}

// describeDurationsByKind explains a default duration that depends on a kind or a driver. Kinds
// with the same duration are listed together.
func describeDurationsByKind(kinds []string, durationOf func(kind string) time.Duration) prose {
	var order []time.Duration
	groups := map[time.Duration][]string{}
	for _, kind := range kinds {
		d := durationOf(kind)
		if groups[d] == nil {
			order = append(order, d)
		}
		groups[d] = append(groups[d], kind)
	}
	var parts []string
	for _, d := range order {
		parts = append(parts, fmt.Sprintf("`%s` for %s", shortDuration(d), strings.Join(groups[d], ", ")))
	}
	return prose(strings.Join(parts, "; "))
}

// shortDuration formats a duration without trailing zero units, for example as 1h instead of
// 1h0m0s.
func shortDuration(d time.Duration) string {
	return strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(d.String())
}
