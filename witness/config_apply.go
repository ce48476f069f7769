package witness

import (
	"cmp"
	"maps"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
	"github.com/quorate/quorate/witness/secret"
)

// Configure replaces the declared configuration. Base is the version that
// the author saw; zero means "whatever is there". Confirmed has the names of
// everything that loses something by it while it runs: see State.ConfigLosses.
type Configure struct {
	Config          Config   `json:"config"`
	BaseVersion     uint64   `json:"base,omitempty"`
	By              string   `json:"by,omitempty"`
	ConfirmedLosses []string `json:"confirmed,omitempty"`

	// LastPart ends an edit that stands for the long lists of Config: see State.ConfigCommands.
	LastPart *ConfigPart `json:"last,omitempty"`
}

func (Configure) CommandName() string { return "configure" }

func (c Configure) Requester() (by string, what message.Message) {
	return c.By, message.New("command.configure",
		"clusters", len(c.Config.Clusters), "hosts", len(c.Config.Hosts))
}

var (
	_ entry.Attributable = Configure{}
	_ entry.Attributable = cluster.RequestCmd{}
	_ entry.Attributable = cluster.Approve{}
	_ entry.Attributable = secret.DataKey{}
)

// configure replaces the configuration as a whole, or changes nothing.
func (tx *applier) configure(cmd Configure) {
	if cmd.LastPart != nil {
		tx.configureEdited(cmd)
	} else {
		tx.replaceConfig(cmd)
	}
}

func (tx *applier) replaceConfig(cmd Configure) {
	if cmd.BaseVersion != 0 && cmd.BaseVersion != tx.State.ConfigVersion {
		tx.Err = tx.State.staleBase(cmd.BaseVersion)
		return
	}
	cfg := cmd.Config.Indexed()
	if faults := cfg.Validate(nil); len(faults) > 0 {
		text := faults[0].String()
		if more := len(faults) - 1; more > 0 {
			text += " (and " + textutil.FormatCount(more, "more error") + ")"
		}
		tx.Err = entry.Errorf(entry.CodeInvalid, "%s", text)
		return
	}
	if err := cmp.Or(tx.clusters().CheckReconfigure(cfg, cfg.Clusters), tx.State.State.CheckConfigChange(cfg)); err != nil {
		tx.Err = err
		return
	}
	if names := host.UnconfirmedLosses(tx.State.ConfigLosses(cfg), cmd.ConfirmedLosses); len(names) > 0 {
		tx.Err = entry.Refusedf(api.RuleConfigConfirm,
			"the configuration was not applied. It would disrupt these services or weaken their protection: %s. "+
				"To apply it anyway, confirm each service by name",
			strings.Join(names, ", "))
		return
	}
	before := tx.State.Config
	tx.PruneRateLimits()
	tx.State.ConfigVersion, tx.State.DNSIndex = tx.Entry.Index, tx.Entry.Index
	tx.State.declare(cfg)
	for _, s := range subjects {
		if s.configure != nil {
			s.configure(tx, before)
		}
	}
	tx.ID = tx.Entry.Index
	tx.Emit(entry.Event{
		Kind: "configured",
		Message: message.New("config.applied",
			"version", tx.Entry.Index, "clusters", len(cfg.Clusters), "hosts", len(cfg.Hosts), "by", cmd.By,
			"reason", tx.ReasonSuffix("")),
	})
}

// ConfigLosses returns what services that run now would lose by a configuration, clusters first. It
// looks at nothing else that changes, nor at what [State.Apply] would refuse in any case.
func (s *State) ConfigLosses(next *Config) []host.Loss {
	var l host.LossCollector
	next = next.Indexed()
	s.Registry.Losses(&l, next, next.Clusters)
	s.AddZoneRemovals(&l, s.Config.Zones, next.Zones)
	s.Table.AddPoolRemovals(&l, next.Pools)
	s.AddExternalRemovals(&l, next.ExternalRecords)
	return l.Losses
}

// setConfig makes a new version of a copy of the configuration whose hosts and clusters are where they were.
func (tx *applier) setConfig(cfg *Config) {
	tx.State.Config, tx.State.ConfigVersion = cfg.Indexed(), tx.Entry.Index
	tx.State.wire()
}

func (tx *applier) reseal(c secret.Reseal) {
	if c.BaseVersion != tx.State.ConfigVersion {
		tx.Err = entry.Errorf(entry.CodeConflict, "the device secrets were not re-encrypted. "+
			"The configuration has changed in the meantime, and is now at version %d",
			tx.State.ConfigVersion)
		return
	}
	changed := make(map[string]bool, len(c.Settings))
	for _, item := range c.Settings {
		changed[item.Device] = true
	}
	cfg := tx.State.Config.WithSettings(func(place string, settings map[string]string) map[string]string {
		if changed[place] {
			return maps.Clone(settings)
		}
		return settings
	})
	at := maps.Collect(cfg.Settings())
	for _, item := range c.Settings {
		settings, ok := at[item.Device]
		if !ok || entry.SealedVersion(item.Value) != tx.State.DataKeyVersion() || tx.State.DataKeyVersion() == 0 {
			tx.Err = entry.Errorf(entry.CodeInvalid,
				"setting %s of device %s is not encrypted with the latest data key", item.Setting, item.Device)
			return
		}
		if _, has := settings[item.Setting]; !has {
			tx.Err = entry.Errorf(entry.CodeInvalid, "device %s has no setting %s", item.Device, item.Setting)
			return
		}
		settings[item.Setting] = item.Value
	}
	if len(c.Settings) == 0 {
		return
	}
	tx.setConfig(&cfg)
	tx.Hooks.SecretsResealed()
	tx.ID = tx.Entry.Index
	tx.Emit(entry.Event{
		Kind: "resealed",
		Message: message.New("config.resealed",
			"version", tx.Entry.Index, "secrets", len(c.Settings), "key", tx.State.DataKeyVersion()),
	})
}
