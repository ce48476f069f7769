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

// ExternalSpec declares a name in the zone of another name server that follows a cluster or a
// pool. The witnesses write it there.
type ExternalSpec struct {
	Name     string `json:"name" yaml:"name"`
	Zone     string `json:"zone" yaml:"zone"`
	Record   string `json:"record" yaml:"record"`     // its name in the zone
	Provider string `json:"provider" yaml:"provider"` // declared one that serves the zone
	Cluster  string `json:"cluster,omitempty" yaml:"cluster,omitempty"`
	Pool     string `json:"pool,omitempty" yaml:"pool,omitempty"`
	TTL      uint32 `json:"ttl,omitempty" yaml:"ttl,omitempty"` // seconds; default 30, or the least that the provider takes
}

// ExternalRecord is what shall stand at an external record, and whether it does.
type ExternalRecord struct {
	Name    string        `json:"name"`
	Spec    *ExternalSpec `json:"-"`
	Managed bool          `json:"ours,omitempty"`   // it was planned once, perhaps by witnesses that are lost
	Index   uint64        `json:"index,omitempty"`  // of the entry that planned it; 0 = it has to be written anew
	Values  []string      `json:"values,omitempty"` // addresses
	Written bool          `json:"done,omitempty"`
	Reason  string        `json:"reason,omitempty"` // why not, as last reported
}

type (
	// ExternalUpdate is the intent to write an external record.
	ExternalUpdate struct {
		Name      string   `json:"name"`
		BaseIndex uint64   `json:"parent"` // ExternalRecord.Index that it was made for
		Values    []string `json:"values,omitempty"`
	}
	// ExternalUpdateResult says how that went.
	ExternalUpdateResult struct {
		Name   string `json:"name"`
		Index  uint64 `json:"index"` // of the plan
		OK     bool   `json:"ok"`
		Reason string `json:"reason,omitempty"`
		By     string `json:"by"` // the witness that did it
	}
)

func (ExternalUpdate) CommandName() string       { return "external-record-planned" }
func (ExternalUpdateResult) CommandName() string { return "external-record-written" }

// maxExternal bounds the external records.
const maxExternal = 1000

// ExternalRecords returns the external records by their declared names.
func (s *Zones) ExternalRecords() iter.Seq2[string, *ExternalRecord] { return s.external.All() }

// ValidateExternal checks the external records. Providers, clusters and pools come before.
func ValidateExternal(v *host.Validator, list []ExternalSpec) {
	if len(list) > maxExternal {
		v.Add("external_records", "%d external records are configured, but the limit is %d", len(list), maxExternal)
	}
	seen, written := map[string]bool{}, map[string]string{}
	for i, f := range list {
		p := fmt.Sprintf("external_records[%d]", i)
		v.CheckName(seen, p+".name", f.Name, "external record")
		if !dnsName(f.Zone) {
			v.Add(p, "external record %q requires a valid `zone`, such as example.com", f.Name)
		} else if f.Record != "@" && !dnsName(f.Record) {
			v.Add(p, "external record %q requires a valid `record`. Use a name relative to the zone, or @", f.Name)
		}
		whole := textutil.FQDN(f.Record) + textutil.FQDN(f.Zone)
		if other := written[whole]; other != "" {
			v.Add(p+".record", "external record %q is the same record as %q, so they would overwrite each other", f.Name, other)
		}
		written[whole] = f.Name
		if v.DefinedNames("zone")[textutil.FQDN(f.Zone)] {
			v.Add(p+".zone", "zone %s is served by the witnesses. External records are only for zones at other DNS providers. "+
				"Use a static CNAME record in the zone instead", textutil.FQDN(f.Zone))
		}
		if !v.DefinedNames("provider")[f.Provider] {
			v.AddMissing("provider", f.Provider, p+".provider", "external record %q refers to provider %q, which is not configured", f.Name, f.Provider)
		}
		switch {
		case (f.Cluster == "") == (f.Pool == ""):
			v.Add(p, "external record %q must set exactly one of `cluster` and `pool`, to define whose addresses the record gets", f.Name)
		case f.Cluster != "" && !v.DefinedNames("cluster")[f.Cluster]:
			v.AddMissing("cluster", f.Cluster, p+".cluster", "cluster %q is not configured", f.Cluster)
		case f.Pool != "" && !v.DefinedNames("pool")[f.Pool]:
			v.AddMissing("pool", f.Pool, p+".pool", "pool %q is not configured", f.Pool)
		}
	}
}

// dnsName says whether a text is a plain name of labels.
func dnsName(s string) bool {
	for label := range strings.SplitSeq(strings.TrimSuffix(s, "."), ".") {
		if !textutil.IsValidName(label) {
			return false
		}
	}
	return len(s) <= 253
}

// rebindExternal gives every external record its new spec. One that is declared in another way, or
// whose provider is elsewhere now, is written anew.
func (tx Tx) rebindExternal(before Config, specs []ExternalSpec) {
	old := tx.State.external
	for name := range old.All() {
		tx.State.external = tx.State.external.Delete(name)
	}
	for i := range specs {
		spec := &specs[i]
		f := ExternalRecord{Name: spec.Name}
		if known, ok := old.Get(spec.Name); ok {
			f = *known
			same := sameServer(before.Provider(spec.Provider), tx.State.Config.Provider(spec.Provider))
			if *known.Spec != *spec || !same {
				f.Index, f.Written = 0, false
				f.Managed = f.Managed && same && known.Spec.Provider == spec.Provider && known.Spec.Zone == spec.Zone && known.Spec.Record == spec.Record
			}
		}
		f.Spec = spec
		tx.State.external = tx.State.external.Set(f.Name, &f)
	}
}

// DueExternalUpdates returns what has to be written because the state has moved on. A name that was never
// written stays as it is until there is an address for it.
func (s *Zones) DueExternalUpdates() []ExternalUpdate {
	if s.external.Len() == 0 {
		return nil
	}
	var out []ExternalUpdate
	off := s.FencedAddresses()
	for _, f := range s.ExternalRecords() {
		want := s.addressesFor(f.Spec, off)
		if f.Index == 0 && (f.Managed || len(want) > 0) || f.Index != 0 && !slices.Equal(want, f.Values) {
			out = append(out, ExternalUpdate{Name: f.Name, BaseIndex: f.Index, Values: want})
		}
	}
	return out
}

func (tx Tx) planExternal(c ExternalUpdate) {
	old, ok := tx.State.external.Get(c.Name)
	if !ok || old.Index != c.BaseIndex {
		tx.Err = entry.Errorf(entry.CodeConflict, "the planned update of external record %s was discarded. The record has changed in the meantime", c.Name)
		return
	}
	if !slices.Equal(c.Values, named(c.Values, tx.State.FencedAddresses())) {
		tx.Err = entry.Unsafef("external record %s cannot be set to an invalid address or to the address of a fenced host", c.Name)
		return
	}
	f := *old
	f.Managed, f.Index, f.Values, f.Written, f.Reason = true, tx.Entry.Index, c.Values, false, ""
	tx.State.external = tx.State.external.Set(f.Name, &f)
	tx.ID = tx.Entry.Index
	tx.Emit(entry.Event{
		Kind: "external-record-planned", Cluster: f.Spec.Cluster,
		Message: message.New("dns.external-planned", "name", f.Name, "values", c.Values),
	})
}

func (tx Tx) externalDone(c ExternalUpdateResult) {
	old, ok := tx.State.external.Get(c.Name)
	if !ok || old.Index != c.Index {
		tx.Err = entry.Errorf(entry.CodeConflict, "the update of external record %s was superseded by a newer change", c.Name)
		return
	}
	if old.Written {
		tx.Err = entry.Errorf(entry.CodeConflict, "the update of external record %s is already complete", c.Name)
		return
	}
	f := *old
	f.Written, f.Reason = c.OK, textutil.TruncateName(c.Reason)
	tx.State.external = tx.State.external.Set(f.Name, &f)
	switch {
	case c.OK:
		tx.Emit(entry.Event{
			Kind: "external-record-written", Cluster: f.Spec.Cluster,
			Message: message.New("dns.external-written",
				"name", f.Name, "values", f.Values, "witness", c.By),
		})
	case f.Reason != old.Reason:
		tx.Emit(entry.Event{
			Kind: "external-record-failed", Severity: entry.SeverityAlert, Cluster: f.Spec.Cluster,
			Message: message.New("dns.external-failed", "name", f.Name, "witness", c.By, "error", f.Reason),
		})
	}
}

// named returns the addresses that may be named, each once and in one writing.
func named(texts []string, off []netip.Addr) []string {
	var out []string
	for _, text := range texts {
		if addr, err := netip.ParseAddr(text); err == nil && !slices.Contains(off, addr.Unmap()) {
			out = append(out, addr.Unmap().String())
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// addressesFor returns the addresses that the witnesses' own DNS gives for what an external record
// follows, and those of its policy when there are none.
func (s *Zones) addressesFor(spec *ExternalSpec, off []netip.Addr) []string {
	now, otherwise := s.Sources.PoolAddresses(spec.Pool)
	if spec.Cluster != "" {
		now, otherwise = s.Sources.PrimaryAddresses(spec.Cluster)
	}
	if out := named(now, off); len(out) > 0 {
		return out
	}
	return named(otherwise, off)
}

// Provider is somebody else who serves zones, and what the witnesses need to write there. Its
// secrets are sealed as those of devices are.
type Provider struct {
	Name     string            `json:"name" yaml:"name"`
	Driver   string            `json:"driver" yaml:"driver"`
	Settings map[string]string `json:"settings,omitempty" yaml:"settings,omitempty"`
}

// SecretScope is what the secrets of a provider are sealed for. No device has a name with a space.
func (p *Provider) SecretScope() string { return "provider " + p.Name }

// ValidateProviders checks the providers, but not their settings: those are for their drivers.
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

// openly returns the settings of a provider that are no secrets, and its driver: where it is.
func (p *Provider) openly() map[string]string {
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

// sameServer says whether a provider has not moved between two configurations.
func sameServer(a, b *Provider) bool { return maps.Equal(a.openly(), b.openly()) }
