package witness

import (
	"maps"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/change"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
	"github.com/quorate/quorate/witness/secret"
)

// Configure is the command that replaces the configuration.
type Configure struct {
	Config Config `json:"config"`
	// BaseVersion is the configuration version that the author saw. The command is refused if
	// another version is current. Zero skips this check.
	BaseVersion uint64 `json:"base,omitempty"`
	By          string `json:"by,omitempty"`
	// ConfirmedLosses names the running services whose disruption or weaker protection the author
	// accepts. See [State.ConfigLosses].
	ConfirmedLosses []string `json:"confirmed,omitempty"`
	// Review has the inputs of change review.
	Review change.Request `json:"review,omitzero"`

	// LastPart, if set, is the final part of an edit that replaces the long lists of Config. See
	// [State.ConfigCommands].
	LastPart *ConfigPart `json:"last,omitempty"`

	// isPreview skips change review. The field is not encoded, so no command in the Raft log has it.
	// See [State.WithConfig].
	isPreview bool
}

// CommandName implements [entry.Command].
func (Configure) CommandName() string { return "configure" }

// Requester implements [entry.Attributable]. It returns the author and a description of the
// command.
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

// applyConfigure applies a Configure command, which carries either the full configuration or the
// last part of an edit. The configuration is replaced as a whole or not at all.
func (tx *applier) applyConfigure(cmd Configure) {
	if cmd.LastPart != nil {
		tx.applyEditedConfig(cmd)
	} else {
		tx.replaceConfig(cmd, configUpload{Config: cmd.Config})
	}
}

// replaceConfig makes cmd.Config the current configuration, unless change review stores it as a
// pending change. upload is the form in which the configuration arrived. It sets tx.Err and changes
// nothing if the command is based on an outdated version, or fails checkConfig or the review.
func (tx *applier) replaceConfig(cmd Configure, upload configUpload) {
	if cmd.BaseVersion != 0 && cmd.BaseVersion != tx.State.ConfigVersion {
		tx.Err = tx.State.staleBaseError(cmd.BaseVersion)
		return
	}
	cfg := cmd.Config.Indexed()
	if tx.Err = tx.checkConfig(cfg, cmd.ConfirmedLosses); tx.Err != nil {
		return
	}
	upload.ConfirmedLosses = cmd.ConfirmedLosses
	if cmd.isPreview || tx.passesReview(cfg, cmd.Review, upload) {
		tx.activateConfig(cfg, cmd.By)
	}
}

// checkConfig returns an error if a configuration is invalid, is unsafe in the current state, or has
// unconfirmed losses.
func (tx *applier) checkConfig(cfg *Config, confirmedLosses []string) *entry.Error {
	if errs := cfg.Validate(nil); len(errs) > 0 {
		text := errs[0].String()
		if more := len(errs) - 1; more > 0 {
			text += " (and " + textutil.FormatCount(more, "more error") + ")"
		}
		return entry.Errorf(entry.CodeInvalid, "%s", text)
	}
	// This refuses a configuration that removes or changes something that a primary or a running
	// failover depends on.
	clusterErr := tx.clusterTx().CheckReconfigure(cfg, cfg.Clusters)
	// This refuses a configuration that removes or redirects an endpoint while a recovery plan is
	// draining it.
	recoveryErr := tx.State.State.CheckConfigChange(cfg)
	if clusterErr != nil {
		return clusterErr
	}
	if recoveryErr != nil {
		return recoveryErr
	}
	if names := host.UnconfirmedLosses(tx.State.ConfigLosses(cfg), confirmedLosses); len(names) > 0 {
		return entry.Refusedf(api.RuleConfigConfirm,
			"the configuration was not applied. It would disrupt these services or weaken their protection: %s. To "+
				"apply it anyway, confirm each service with `witnessctl apply --yes NAME`",
			strings.Join(names, ", "))
	}
	return nil
}

// activateConfig makes cfg the current configuration, and lets every feature adapt to it.
func (tx *applier) activateConfig(cfg *Config, by string) {
	before := tx.State.Config
	tx.PruneRateLimits()
	tx.State.ConfigVersion = tx.Entry.Index
	tx.State.DNSIndex = tx.Entry.Index
	tx.State.installConfig(cfg)
	for _, f := range features {
		if f.configure != nil {
			f.configure(tx, before)
		}
	}
	tx.ID = tx.Entry.Index
	tx.Emit(entry.Event{
		Kind: "configured",
		Message: message.New("config.applied",
			"version", tx.Entry.Index, "clusters", len(cfg.Clusters), "hosts", len(cfg.Hosts), "by", by,
			"reason", tx.ReasonSuffix("")),
	})
}

// ConfigLosses returns the ways in which the configuration next would disrupt running services or
// weaken their protection, with clusters first. It ignores all other changes, and those that
// [State.Apply] would refuse anyway.
func (s *State) ConfigLosses(next *Config) []host.Loss {
	var l host.LossCollector
	next = next.Indexed()
	s.Registry.Losses(&l, next, next.Clusters, next.Residencies())
	s.AddZoneRemovals(&l, s.Config.Zones, next.Zones)
	s.Table.AddPoolRemovals(&l, next.Pools)
	s.AddExternalRemovals(&l, next.ExternalRecords)
	return l.Losses
}

// setConfig stores a modified copy of the configuration as a new version. The hosts and clusters
// must be at the same positions as before, because their lookup tables are not rebuilt.
func (tx *applier) setConfig(cfg *Config) {
	tx.State.Config = cfg.Indexed()
	tx.State.ConfigVersion = tx.Entry.Index
	tx.State.linkFeatures()
}

// applyReseal replaces secrets in the configuration with values that are encrypted with the latest
// data key, and creates a new configuration version. It sets tx.Err and changes nothing if the
// configuration has changed since the command was made, or if any item is invalid.
//
// The field Device of an item names the object that has the setting, which need not be a fence
// device. See [Config.Settings].
func (tx *applier) applyReseal(cmd secret.Reseal) {
	if cmd.BaseVersion != tx.State.ConfigVersion {
		tx.Err = entry.Errorf(entry.CodeConflict, "the device secrets were not re-encrypted, "+
			"because the configuration changed at the same time. The configuration is now at version %d. "+
			"The Raft leader retries automatically",
			tx.State.ConfigVersion)
		return
	}
	changed := make(map[string]bool, len(cmd.Settings))
	for _, item := range cmd.Settings {
		changed[item.Device] = true
	}
	// The maps that will be modified are cloned, because earlier states share them.
	cfg := tx.State.Config.WithSettings(func(scope string, settings map[string]string) map[string]string {
		if changed[scope] {
			return maps.Clone(settings)
		}
		return settings
	})
	settingsByScope := maps.Collect(cfg.Settings())
	for _, item := range cmd.Settings {
		settings, ok := settingsByScope[item.Device]
		if !ok || entry.SealedVersion(item.Value) != tx.State.DataKeyVersion() || tx.State.DataKeyVersion() == 0 {
			tx.Err = entry.Errorf(entry.CodeInvalid,
				"the device secrets were not re-encrypted. The new value for `%s` of device %s is outdated, probably "+
					"because the encryption key or the device has changed", item.Setting, item.Device)
			return
		}
		if _, has := settings[item.Setting]; !has {
			tx.Err = entry.Errorf(entry.CodeInvalid, "the device secrets were not re-encrypted, because of an "+
				"internal error. Device %s has no setting `%s`. Report this as a bug", item.Device, item.Setting)
			return
		}
		settings[item.Setting] = item.Value
	}
	if len(cmd.Settings) == 0 {
		return
	}
	tx.setConfig(&cfg)
	// This drops the old data keys that no secret is encrypted with anymore.
	tx.Hooks.SecretsResealed()
	tx.ID = tx.Entry.Index
	tx.Emit(entry.Event{
		Kind: "resealed",
		Message: message.New("config.resealed",
			"version", tx.Entry.Index, "secrets", len(cmd.Settings), "key", tx.State.DataKeyVersion()),
	})
}
