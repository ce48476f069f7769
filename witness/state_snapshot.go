package witness

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/quorate/quorate/internal/jsonstream"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/change"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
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

// snapshot is the stored form of a State. Its fields have a fixed order and its lists are sorted by
// key, so equal states are encoded as equal bytes. The key-value store is by far the largest part,
// and is encoded separately from the fields around it.
type snapshot struct {
	fieldsBeforeKV
	KV *kv.Store `json:"kv"`
	fieldsAfterKV
}

type fieldsBeforeKV struct {
	Format          int                         `json:"format"`
	Index           uint64                      `json:"index"`
	Term            uint64                      `json:"term"`
	Now             entry.Time                  `json:"now"`
	Wall            int64                       `json:"wall"`
	ClusterID       uint64                      `json:"cluster_id"`
	Level           int                         `json:"level,omitempty"`
	Digest          uint64                      `json:"digest"`
	EventSeq        uint64                      `json:"event_seq"`
	ConfigVersion   uint64                      `json:"config_version"`
	DNSIndex        uint64                      `json:"dns_index"`
	DNSWall         int64                       `json:"dns_wall,omitempty"`
	Config          *Config                     `json:"config"`
	Clusters        []*cluster.Cluster          `json:"clusters,omitempty"`
	Hosts           []*host.HostState           `json:"hosts,omitempty"`
	Actions         []*cluster.Action           `json:"actions,omitempty"`
	Requests        []*cluster.Request          `json:"requests,omitempty"`
	Events          []*entry.Event              `json:"events,omitempty"`
	GrantedAt       []cluster.LeaseGrantedAt    `json:"granted_at,omitempty"`
	Remaining       []cluster.RemainingTTL      `json:"remaining,omitempty"`
	Retired         []*cluster.RemovedCluster   `json:"retired,omitempty"`
	NodeKeys        []membership.NodeKey        `json:"node_keys,omitempty"`
	DataKeys        []secret.DataKey            `json:"data_keys,omitempty"`
	Former          []membership.FormerAddress  `json:"former,omitempty"`
	Removed         []membership.RemovedWitness `json:"removed,omitempty"`
	Incarnation     int                         `json:"incarnation,omitempty"`
	Signers         []*audit.Signer             `json:"signers,omitempty"`
	Pools           []*pool.Pool                `json:"pools,omitempty"`
	ZoneKeys        []zone.ZoneKey              `json:"zone_keys,omitempty"`
	Written         []zone.DynamicRecords       `json:"written,omitempty"`
	ExternalRecords []*zone.ExternalRecord      `json:"external_records,omitempty"`
	Head            string                      `json:"head,omitempty"`
	Base            string                      `json:"base,omitempty"`
	Forwards        []*audit.ForwardProgress    `json:"forwards,omitempty"`
	CA              *membership.CA              `json:"authority,omitempty"`
	Invites         []*membership.Invitation    `json:"invites,omitempty"`
	Certs           []*membership.Certificate   `json:"certificates,omitempty"`
}

type fieldsAfterKV struct {
	Principals    []*access.Principal     `json:"principals,omitempty"`
	BreakGlass    []access.BreakGlassCode `json:"break_glass,omitempty"`
	OpenClusters  []string                `json:"open_clusters,omitempty"`
	AccessReports []access.ReportPosition `json:"access_reports,omitempty"`
	Leaderless    time.Duration           `json:"leaderless,omitempty"`
	RateLimits    []entry.TokenBucket     `json:"budgets,omitempty"`
	zone.Serials
	UnreachableWitnesses []membership.UnreachableWitness `json:"silent_witnesses,omitempty"`
	Majority             entry.Time                      `json:"majority,omitempty"`
	Blackout             *entry.Blackout                 `json:"blackout,omitempty"`
	RiskyChange          *membership.RiskyChange         `json:"risky_change,omitempty"`
	configChanges
	Executions []*recovery.Execution `json:"executions,omitempty"`
	Followed   map[string]uint64     `json:"followed,omitempty"`
	Drills     *drill.Snapshot       `json:"drills,omitempty"`
	Alerts     []*alert.Alert        `json:"alerts,omitempty"`
	SignedOut  []access.SignOut      `json:"signed_out,omitempty"`
	Changes    []*change.Change      `json:"changes,omitempty"`
	Risks      *risklog.Snapshot     `json:"risks,omitempty"`

	Availability *availability.Snapshot `json:"availability,omitempty"`
	SignOffs     []*signoff.Record      `json:"sign_offs,omitempty"`
	Routing      *routing.Snapshot      `json:"routing,omitempty"`

	WitnessLocations []host.WitnessLocation `json:"witness_locations,omitempty"`
	LocationIndex    uint64                 `json:"location_index,omitempty"`
}

const snapshotFormat = 2

// Marshal encodes the whole state as JSON. Equal states give equal bytes.
func (s *State) Marshal() ([]byte, error) {
	var out bytes.Buffer
	if err := s.writeJSON(&out); err != nil {
		return nil, err
	}
	return out.Bytes(), nil
}

func (s *State) writeJSON(w io.Writer) error {
	snap := s.toSnapshot()
	out := jsonstream.NewObject(w)
	out.LargeFields(snap.fieldsBeforeKV)
	out.Field("kv", snap.KV.WriteJSON)
	out.LargeFields(snap.fieldsAfterKV)
	return out.Close()
}

func (s *State) toSnapshot() *snapshot {
	snap := &snapshot{KV: s.KV}
	snap.fieldsBeforeKV = fieldsBeforeKV{
		Format:        snapshotFormat,
		Index:         s.Index,
		Term:          s.Term,
		Now:           s.Now,
		Wall:          s.Wall,
		ClusterID:     s.ClusterID,
		Incarnation:   s.Incarnation,
		Level:         s.FeatureLevel,
		Digest:        s.digest,
		ConfigVersion: s.ConfigVersion,
		DNSIndex:      s.DNSIndex,
		DNSWall:       s.DNSWall,
		Config:        s.Config,
	}
	snap.fieldsAfterKV = fieldsAfterKV{
		configChanges:        s.changes,
		Leaderless:           s.Leaderless,
		Blackout:             s.Blackout,
		UnreachableWitnesses: s.UnreachableWitnesses,
		Majority:             s.QuorumRestoredAt,
		RiskyChange:          s.RiskyChange,
		Serials:              s.Serials,
		WitnessLocations:     s.WitnessLocations,
		LocationIndex:        s.LocationIndex,
	}
	snap.Hosts = textutil.CollectValues(s.HostStates().All())
	snap.Pools = textutil.CollectValues(s.Pools())
	snap.DataKeys = s.DataKeys()
	snap.Signers = s.Signers()
	snap.Forwards = s.AllCollectorProgress()
	snap.Executions, snap.Followed = s.State.Save()
	snap.Availability = s.Availability.Save()
	snap.Drills = s.Drills.Save()
	snap.Alerts = s.Alerts.Save()
	snap.Changes = s.Changes.All()
	snap.Risks = s.Risks.Save()
	snap.SignOffs = s.SignOffs.Save()
	snap.Routing = s.Routing.Save()
	snap.Events, snap.EventSeq, snap.Head, snap.Base, snap.RateLimits = s.Log.Save()
	snap.Clusters, snap.Retired, snap.Actions, snap.Requests, snap.GrantedAt, snap.Remaining = s.Registry.Save()
	snap.ZoneKeys, snap.Written, snap.ExternalRecords = s.Zones.Save()
	snap.Principals, snap.BreakGlass, snap.OpenClusters, snap.AccessReports, snap.SignedOut = s.Directory.Save()
	snap.NodeKeys, snap.Former, snap.Removed, snap.CA, snap.Invites, snap.Certs = s.Roster.Save()
	return snap
}

// Unmarshal decodes the output of [State.Marshal]. It returns an error if the input is invalid, has
// another format, or needs a higher feature level than this version supports. It never panics.
func Unmarshal(raw []byte) (*State, error) {
	snap := snapshot{KV: kv.New()}
	if err := json.Unmarshal(raw, &snap); err != nil {
		return nil, fmt.Errorf("cannot read the witness's saved state. Cause: %w", err)
	}
	if snap.Format != snapshotFormat {
		return nil, fmt.Errorf("cannot read the witness's saved state. "+
			"The state has format %d, but this version of Quorate supports only format %d. "+
			"Use the version of Quorate that wrote the state",
			snap.Format, snapshotFormat)
	}
	if snap.Level > entry.MaxFeatureLevel {
		return nil, fmt.Errorf("cannot read the witness's saved state, because a newer version wrote it. "+
			"The state uses newer features (feature level %d) than this version supports (level %d). "+
			"Start the newer version of Quorate",
			snap.Level, entry.MaxFeatureLevel)
	}
	if snap.Config == nil || snap.KV == nil {
		return nil, fmt.Errorf("cannot read the witness's saved state, because it is incomplete. " +
			"The configuration or the key-value store is missing from it")
	}
	s := &State{digest: snap.Digest, changes: snap.configChanges, Log: entry.Log{
		Index:         snap.Index,
		Term:          snap.Term,
		Now:           snap.Now,
		Wall:          snap.Wall,
		ClusterID:     snap.ClusterID,
		Incarnation:   snap.Incarnation,
		FeatureLevel:  snap.Level,
		ConfigVersion: snap.ConfigVersion,
		DNSIndex:      snap.DNSIndex,
		DNSWall:       snap.DNSWall,
		Leaderless:    snap.Leaderless,
		Blackout:      snap.Blackout,
	}}
	s.KV = snap.KV
	s.Serials = snap.Serials
	s.UnreachableWitnesses = snap.UnreachableWitnesses
	s.QuorumRestoredAt = snap.Majority
	s.RiskyChange = snap.RiskyChange
	s.WitnessLocations = snap.WitnessLocations
	s.LocationIndex = snap.LocationIndex
	s.installConfig(snap.Config)
	s.Keyring.Load(snap.DataKeys)
	// All features are loaded in this order, even if one fails. The first error is reported.
	loadErrors := []error{
		s.Log.Load(snap.Events, snap.EventSeq, snap.Head, snap.Base, snap.RateLimits),
		s.Inventory.Load(snap.Hosts),
		s.Registry.Load(snap.Clusters, snap.Retired, snap.Actions, snap.Requests, snap.GrantedAt, snap.Remaining),
		s.Table.Load(snap.Pools),
		s.Zones.Load(snap.ZoneKeys, snap.Written, snap.ExternalRecords, s.Config.ExternalRecords),
		s.Directory.Load(snap.Principals, snap.BreakGlass, snap.OpenClusters, snap.AccessReports, snap.SignedOut),
		s.Roster.Load(snap.NodeKeys, snap.Former, snap.Removed, snap.CA, snap.Invites, snap.Certs),
		s.Trail.Load(snap.Signers, snap.Forwards),
		s.State.Load(snap.Executions, snap.Followed),
		s.Availability.Load(snap.Availability),
		s.Drills.Load(snap.Drills),
		s.Alerts.Load(snap.Alerts),
		s.Changes.Load(snap.Changes),
		s.Risks.Load(snap.Risks),
		s.SignOffs.Load(snap.SignOffs),
		s.Routing.Load(snap.Routing),
	}
	for _, err := range loadErrors {
		if err != nil {
			return nil, fmt.Errorf("cannot read the witness's saved state. Cause: %w", err)
		}
	}
	return s, nil
}

// Hash returns the SHA-256 of the output of [State.Marshal], in hexadecimal. It is equal on two
// witnesses that have applied the same log up to the same index. Every witness calls it
// regularly, so it does not hold the encoded state in memory.
func (s *State) Hash() string {
	hash, err := s.WriteAndHash(io.Discard)
	if err != nil {
		panic(fmt.Sprintf("witness: cannot encode the state: %v", err))
	}
	return hash
}

// WriteAndHash writes the output of [State.Marshal] to w in small parts, and returns [State.Hash].
func (s *State) WriteAndHash(w io.Writer) (string, error) {
	sum := sha256.New()
	buffered := bufio.NewWriter(io.MultiWriter(sum, w))
	if err := s.writeJSON(buffered); err != nil {
		return "", err
	}
	if err := buffered.Flush(); err != nil {
		return "", err
	}
	return hex.EncodeToString(sum.Sum(nil)), nil
}

// HashSnapshot returns the [State.Hash] of a state, given the output of its Marshal method.
func HashSnapshot(raw []byte) string {
	sum := sha256.Sum256(raw)
	return hex.EncodeToString(sum[:])
}
