package zone

import (
	"fmt"
	"iter"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// ExternalSpec configures an external record: a name in a zone at another DNS provider that points
// to the primary of a cluster or to the targets of a pool. The witnesses keep the record up to date
// at the provider.
type ExternalSpec struct {
	Name   string `json:"name" yaml:"name"`
	Zone   string `json:"zone" yaml:"zone"`
	Record string `json:"record" yaml:"record"` // Record is the name of the record, relative to Zone.
	// Provider names the configured provider that serves Zone.
	Provider string `json:"provider" yaml:"provider"`
	Cluster  string `json:"cluster,omitempty" yaml:"cluster,omitempty"`
	Pool     string `json:"pool,omitempty" yaml:"pool,omitempty"`
	// TTL is in seconds. The default is 30, or the minimum that the provider accepts.
	TTL uint32 `json:"ttl,omitempty" yaml:"ttl,omitempty"`
}

// ExternalRecord holds the addresses that an external record should have, and whether the provider
// has them yet. The leader first commits an [ExternalUpdate], then writes to the provider, and then
// commits an [ExternalUpdateResult].
type ExternalRecord struct {
	Name string        `json:"name"`
	Spec *ExternalSpec `json:"-"`
	// Managed is true if an update of the record was ever planned, possibly by witnesses that were
	// lost before a restore.
	Managed bool `json:"ours,omitempty"`
	// Index is the Raft log index of the planned update. Zero means that the record must be planned
	// and written again.
	Index  uint64   `json:"index,omitempty"`
	Values []string `json:"values,omitempty"` // Values are the planned addresses.
	// Written is true once the provider has the planned addresses.
	Written bool   `json:"done,omitempty"`
	Reason  string `json:"reason,omitempty"` // Reason is the last reported cause of a failed write.
}

type (
	// ExternalUpdate is the command that records the intent to write an external record.
	ExternalUpdate struct {
		Name      string   `json:"name"`
		BaseIndex uint64   `json:"parent"` // BaseIndex is the ExternalRecord.Index that the update replaces.
		Values    []string `json:"values,omitempty"`
	}
	// ExternalUpdateResult is the command that records the outcome of an [ExternalUpdate].
	ExternalUpdateResult struct {
		Name   string `json:"name"`
		Index  uint64 `json:"index"` // Index is the Raft log index of the ExternalUpdate.
		OK     bool   `json:"ok"`
		Reason string `json:"reason,omitempty"`
		By     string `json:"by"` // By names the witness that wrote to the provider.
	}
)

// CommandName returns the name of the command in the Raft log.
func (ExternalUpdate) CommandName() string { return "external-record-planned" }

// CommandName returns the name of the command in the Raft log.
func (ExternalUpdateResult) CommandName() string { return "external-record-written" }

// maxExternalRecords limits the number of configured external records.
const maxExternalRecords = 1000

// ExternalRecords iterates over the external records by their configured names.
func (s *Zones) ExternalRecords() iter.Seq2[string, *ExternalRecord] { return s.external.All() }

// ValidateExternal adds the errors in the external records to v. Providers, clusters and pools must
// be validated first, because the records refer to their names.
func ValidateExternal(v *host.Validator, list []ExternalSpec) {
	if len(list) > maxExternalRecords {
		v.Add("external_records", "%d external records are configured, but the limit is %d",
			len(list), maxExternalRecords)
	}
	seen, recordOwners := map[string]bool{}, map[string]string{}
	for i, spec := range list {
		path := fmt.Sprintf("external_records[%d]", i)
		v.CheckName(seen, path+".name", spec.Name, "external record")
		if !isValidDNSName(spec.Zone) {
			v.Add(path, "external record %q requires a valid `zone`, such as example.com", spec.Name)
		} else if spec.Record != "@" && !isValidDNSName(spec.Record) {
			v.Add(path, "external record %q requires a valid `record`. Use a name relative to the zone, such as db, "+
				"or @ for the zone apex",
				spec.Name)
		}
		fullName := textutil.FQDN(spec.Record) + textutil.FQDN(spec.Zone)
		if other := recordOwners[fullName]; other != "" {
			v.Add(path+".record", "external records %q and %q have the same DNS name. "+
				"They would overwrite each other",
				spec.Name, other)
		}
		recordOwners[fullName] = spec.Name
		if v.DefinedNames("zone")[textutil.FQDN(spec.Zone)] {
			v.Add(path+".zone",
				"an external record cannot be in zone %s, because that zone is served by the witnesses. Add a "+
					"static CNAME record to the zone's `records` instead", displayName(textutil.FQDN(spec.Zone)))
		}
		if !v.DefinedNames("provider")[spec.Provider] {
			v.AddMissing("provider", spec.Provider, path+".provider",
				"external record %q refers to provider %q, which is not configured", spec.Name, spec.Provider)
		}
		switch {
		case (spec.Cluster == "") == (spec.Pool == ""):
			v.Add(path, "external record %q must set exactly one of `cluster` and `pool`. "+
				"The record gets the addresses of that cluster or pool", spec.Name)
		case spec.Cluster != "" && !v.DefinedNames("cluster")[spec.Cluster]:
			v.AddMissing("cluster", spec.Cluster, path+".cluster", "cluster %q is not configured", spec.Cluster)
		case spec.Pool != "" && !v.DefinedNames("pool")[spec.Pool]:
			v.AddMissing("pool", spec.Pool, path+".pool", "pool %q is not configured", spec.Pool)
		}
	}
}

// isValidDNSName reports whether s consists of valid labels and has at most 253 bytes.
func isValidDNSName(s string) bool {
	for label := range strings.SplitSeq(strings.TrimSuffix(s, "."), ".") {
		if !textutil.IsValidName(label) {
			return false
		}
	}
	return len(s) <= 253
}

// rebindExternalRecords rebuilds the external records for a new configuration, and keeps the status
// of those that still exist. A record whose spec has changed, or whose provider now points to
// another server, is marked to be written again.
func (tx Tx) rebindExternalRecords(before Config, specs []ExternalSpec) {
	old := tx.State.external
	for name := range old.All() {
		tx.State.external = tx.State.external.Delete(name)
	}
	for i := range specs {
		spec := &specs[i]
		record := ExternalRecord{Name: spec.Name}
		if known, ok := old.Get(spec.Name); ok {
			record = *known
			sameServer := isSameServer(before.Provider(spec.Provider), tx.State.Config.Provider(spec.Provider))
			if *known.Spec != *spec || !sameServer {
				record.Index = 0
				record.Written = false
				// The record stays managed only if it is still the same name at the same server.
				sameProvider := sameServer && known.Spec.Provider == spec.Provider
				sameName := known.Spec.Zone == spec.Zone && known.Spec.Record == spec.Record
				record.Managed = record.Managed && sameProvider && sameName
			}
		}
		record.Spec = spec
		tx.State.external = tx.State.external.Set(record.Name, &record)
	}
}

// HasExternalRecords reports whether the state has any record at an external provider.
func (s *Zones) HasExternalRecords() bool { return s.external.Len() > 0 }

// DueExternalUpdates returns an update for each external record that must be written because the
// state has changed. A record that the witnesses have never managed is left alone until there is an
// address for it.
func (s *Zones) DueExternalUpdates() []ExternalUpdate {
	if s.external.Len() == 0 {
		return nil
	}
	var out []ExternalUpdate
	fenced := s.FencedAddresses()
	for _, record := range s.ExternalRecords() {
		want := s.desiredAddresses(record.Spec, fenced)
		var isDue bool
		if record.Index == 0 {
			isDue = record.Managed || len(want) > 0
		} else {
			isDue = !slices.Equal(want, record.Values)
		}
		if isDue {
			out = append(out, ExternalUpdate{Name: record.Name, BaseIndex: record.Index, Values: want})
		}
	}
	return out
}

// planExternalUpdate records the addresses that the leader is about to write to a provider. It
// rejects an update that is based on an outdated record. It also enforces that DNS never names a
// fenced host, that is, a host that is confirmed off.
func (tx Tx) planExternalUpdate(c ExternalUpdate) {
	old, ok := tx.State.external.Get(c.Name)
	if !ok || old.Index != c.BaseIndex {
		tx.Err = entry.Errorf(entry.CodeConflict,
			"an outdated update of external DNS record %s was skipped. "+
				"The record has changed in the meantime", c.Name)
		return
	}
	if !slices.Equal(c.Values, publishableAddresses(c.Values, tx.State.FencedAddresses())) {
		tx.Err = entry.Unsafef(
			"external DNS record %s was not updated. One of its new addresses is invalid or belongs to a fenced "+
				"host", c.Name,
		)
		return
	}
	record := *old
	record.Managed = true
	record.Index = tx.Entry.Index
	record.Values = c.Values
	record.Written = false
	record.Reason = ""
	tx.State.external = tx.State.external.Set(record.Name, &record)
	tx.ID = tx.Entry.Index
	tx.Emit(entry.Event{
		Kind: "external-record-planned", Cluster: record.Spec.Cluster,
		Message: message.New("dns.external-planned", "name", record.Name, "values", c.Values),
	})
}

// recordExternalResult stores the outcome of a write to a provider. It rejects the result of an
// update that is superseded or already complete. A failure causes an event only if its reason is
// new.
func (tx Tx) recordExternalResult(c ExternalUpdateResult) {
	old, ok := tx.State.external.Get(c.Name)
	if !ok || old.Index != c.Index {
		tx.Err = entry.Errorf(entry.CodeConflict, "the update of external record %s was superseded by a newer change",
			c.Name)
		return
	}
	if old.Written {
		tx.Err = entry.Errorf(entry.CodeConflict, "the update of external record %s is already complete", c.Name)
		return
	}
	record := *old
	record.Written = c.OK
	record.Reason = textutil.TruncateName(c.Reason)
	tx.State.external = tx.State.external.Set(record.Name, &record)
	switch {
	case c.OK:
		tx.Emit(entry.Event{
			Kind: "external-record-written", Cluster: record.Spec.Cluster,
			Message: message.New("dns.external-written",
				"name", record.Name, "values", record.Values, "witness", c.By),
		})
	case record.Reason != old.Reason:
		tx.Emit(entry.Event{
			Kind: "external-record-failed", Severity: entry.SeverityAlert, Cluster: record.Spec.Cluster,
			Message: message.New("dns.external-failed", "name", record.Name, "witness", c.By, "error", record.Reason),
		})
	}
}

// publishableAddresses returns the valid addresses in texts that do not belong to a fenced host.
// The result is normalized, sorted and free of duplicates.
func publishableAddresses(texts []string, fenced []netip.Addr) []string {
	var out []string
	for _, text := range texts {
		if addr, err := netip.ParseAddr(text); err == nil && !slices.Contains(fenced, addr.Unmap()) {
			out = append(out, addr.Unmap().String())
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// desiredAddresses returns the addresses that the witnesses' own DNS serves for the cluster or pool
// that an external record follows. If there are none, it returns the fallback addresses of the DNS
// policy. It never returns the address of a fenced host.
func (s *Zones) desiredAddresses(spec *ExternalSpec, fenced []netip.Addr) []string {
	current, fallback := s.Sources.PoolAddresses(spec.Pool)
	if spec.Cluster != "" {
		current, fallback = s.Sources.PrimaryAddresses(spec.Cluster)
	}
	if out := publishableAddresses(current, fenced); len(out) > 0 {
		return out
	}
	return publishableAddresses(fallback, fenced)
}

// Provider configures another DNS service that serves zones, with the settings that the witnesses
// need to write there. Its secrets are encrypted in the same way as those of fence devices.
type Provider struct {
	Name     string            `json:"name" yaml:"name"`
	Driver   string            `json:"driver" yaml:"driver"`
	Settings map[string]string `json:"settings,omitempty" yaml:"settings,omitempty"`
}

// SecretScope returns the scope that the provider's encrypted secrets are bound to. It cannot
// collide with the scope of a fence device, because device names contain no spaces.
func (p *Provider) SecretScope() string { return "provider " + p.Name }

// ValidateProviders adds the errors in the providers to v. It does not check their settings, which
// the drivers validate.
func ValidateProviders(v *host.Validator, list []Provider) {
	seen := v.DefinedNames("provider")
	for i, p := range list {
		path := fmt.Sprintf("providers[%d]", i)
		v.CheckName(seen, path+".name", p.Name, "provider")
		if p.Driver == "" {
			v.Add(path+".driver", "provider %q has no driver", p.Name)
		}
	}
}

// nonSecretSettings returns the settings that identify the provider's server: all settings that are
// not secrets, and the driver under the empty key. p may be nil.
func (p *Provider) nonSecretSettings() map[string]string {
	out := map[string]string{"": ""}
	if p != nil {
		out[""] = p.Driver
		for k, v := range p.Settings {
			if !entry.IsSecretSetting(k) {
				out[k] = v
			}
		}
	}
	return out
}

// isSameServer reports whether two versions of a provider point to the same server, which means
// that they differ at most in their secrets.
func isSameServer(a, b *Provider) bool {
	return maps.Equal(a.nonSecretSettings(), b.nonSecretSettings())
}
