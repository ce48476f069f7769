package availability

import (
	"errors"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/recovery"
)

// These constants limit the size of a [State].
const (
	// MaxMonths is the number of months that are kept. Months are counted instead of being expired
	// by date, so that a clock that jumps into the future does not erase the record.
	MaxMonths = 16
	// MaxNames is the maximum length of each list of clusters or third parties.
	MaxNames = 20

	// maxServicesPerMonth is above the limit of the configuration, because a month also keeps the
	// services that were removed.
	maxServicesPerMonth = 10000
	// All services of a month share listedPerMonth incidents, and as many changes of primary. The
	// share of one service is between minListed and maxListed. The sums include unlisted incidents.
	listedPerMonth = 2000
	minListed      = 2
	maxListed      = 100
)

// State is the replicated record of availability. The values that it returns must not be modified.
type State struct {
	// Until is the time up to which the observations have been recorded, or 0 at first.
	Until int64
	// Elapsed is the same moment on the scale of entry.Log.Elapsed. The next [Record] continues
	// there, so no observation is counted twice if a wall clock is set or the leader changes.
	Elapsed int64

	months kv.Map[string, kv.Map[string, *ServiceMonth]] // The keys are the month and the service.
}

// ServiceMonth is the record of one service in one calendar month, in UTC.
type ServiceMonth struct {
	Month   string `json:"month"`
	Service string `json:"service"`
	// Profile is the last configuration that the service had in the month.
	Profile Profile `json:"profile"`
	// ObjectivesChanged reports that the service had other objectives earlier in the month.
	ObjectivesChanged bool `json:"objectives_changed,omitempty"`
	Method

	// Until is the time before which no further observation is accepted.
	Until int64 `json:"until"`
	// AvailableUntil is the end of the last span in which the service was available.
	AvailableUntil int64 `json:"available_until,omitempty"`
	Available      int64 `json:"available,omitempty"`
	Downtime       int64 `json:"downtime,omitempty"`

	// Incidents lists the longest incidents and the latest one, in chronological order.
	Incidents       []Incident `json:"incidents,omitempty"`
	IncidentCount   int        `json:"incident_count,omitempty"`
	LongestIncident int64      `json:"longest_incident,omitempty"`
	// HasUnknownStart reports that an incident, listed or not, may have started in unobserved time
	// before this month. The record then gives no upper bound for the duration of that incident.
	HasUnknownStart bool `json:"unknown_start,omitempty"`
	// Changes lists the changes of primary with the greatest data loss, and the latest one.
	Changes     []PrimaryChange `json:"changes,omitempty"`
	ChangeCount int             `json:"change_count,omitempty"`
}

// Profile is the part of the configuration of a service that reports show. It is stored with each
// month, so that a later change of the configuration does not change the report of a past month.
type Profile struct {
	Owner string `json:"owner,omitempty"`
	Tier  string `json:"tier,omitempty"`
	// Target is the required availability in percent, or 0 for none.
	Target float64 `json:"target,omitempty"`
	RTO    int64   `json:"rto,omitempty"` // 0 sets no objective.
	// RPO is nil if there is no objective. 0 allows no loss.
	RPO *int64 `json:"rpo,omitempty"`

	// Clusters and ThirdParties name the direct and indirect dependencies of the service.
	Clusters     []string `json:"clusters,omitempty"`
	ThirdParties []string `json:"third_parties,omitempty"`
	// Unmeasured names the clusters that have no synthetic client.
	Unmeasured []string `json:"unmeasured,omitempty"`
}

// Method describes how precisely a service was observed.
type Method struct {
	// Interval is the longest time between two test writes in normal operation.
	Interval int64 `json:"interval,omitempty"`
	// ConnectsOnly reports that a synthetic client only opened connections, and tested no writes.
	ConnectsOnly bool `json:"connects_only,omitempty"`
}

// Incident is one outage of a service. An outage that crosses the end of a month is listed in both
// months. The second month has its true start.
type Incident struct {
	Start int64 `json:"start"`
	End   int64 `json:"end"`
	// Downtime is the part of the incident that counts as downtime in this month.
	Downtime   int64    `json:"downtime"`
	Resolution int64    `json:"resolution"`
	Clusters   []string `json:"clusters,omitempty"`
	// StartObserved and EndObserved report that the service was seen to be available directly before
	// and directly after the incident. The real outage may otherwise have been longer.
	StartObserved bool `json:"start_observed,omitempty"`
	EndObserved   bool `json:"end_observed,omitempty"`
}

// Duration returns the time from the start of the incident to its end.
func (i Incident) Duration() int64 { return i.End - i.Start }

// PrimaryChange is a failover, a switchover or a handover in a cluster that a service needs.
type PrimaryChange struct {
	Cluster    string `json:"cluster"`
	Transition uint64 `json:"transition"` // Transition is the ID in the history of the cluster.
	Kind       string `json:"kind"`
	From       string `json:"from"`
	To         string `json:"to"`
	At         int64  `json:"at"` // At is the time of the promotion.
	// Loss is nil if the data loss has not been measured.
	Loss *recovery.Loss `json:"loss,omitempty"`
}

const monthLayout = "2006-01"

// MonthOf returns the month that contains a time, in the form 2027-03.
func MonthOf(at int64) string { return time.UnixMilli(at).UTC().Format(monthLayout) }

// ParseMonth returns the start of a month such as 2027-03, and the start of the next month.
func ParseMonth(month string) (start, end int64, err error) {
	first, err := time.Parse(monthLayout, month)
	return first.UnixMilli(), first.AddDate(0, 1, 0).UnixMilli(), err
}

// Months returns the months that have a record, oldest first.
func (s *State) Months() (months []string) {
	for month := range s.months.All() {
		months = append(months, month)
	}
	return months
}

// HasMonth reports whether a month has a record.
func (s *State) HasMonth(month string) bool {
	_, exists := s.months.Get(month)
	return exists
}

// Services returns the records of a month, ordered by the name of the service.
func (s *State) Services(month string) []*ServiceMonth {
	services, _ := s.months.Get(month)
	return textutil.CollectValues(services.All())
}

// Service returns the record of a service in a month, or nil.
func (s *State) Service(month, service string) *ServiceMonth {
	services, _ := s.months.Get(month)
	record, _ := services.Get(service)
	return record
}

// storeRecord adds or replaces a record.
func (s *State) storeRecord(record *ServiceMonth) {
	services, _ := s.months.Get(record.Month)
	s.months = s.months.Set(record.Month, services.Set(record.Service, record))
}

// Equal reports whether two profiles have the same content.
func (p *Profile) Equal(other *Profile) bool {
	hasSameLabels := p.Owner == other.Owner && p.Tier == other.Tier
	hasSameClusters := slices.Equal(p.Clusters, other.Clusters) && slices.Equal(p.Unmeasured, other.Unmeasured)
	hasSameDependencies := hasSameClusters && slices.Equal(p.ThirdParties, other.ThirdParties)
	return hasSameLabels && hasSameDependencies && p.hasSameObjectives(other)
}

func (p *Profile) hasSameObjectives(other *Profile) bool {
	hasSameRPO := p.RPO == other.RPO
	if p.RPO != nil && other.RPO != nil {
		hasSameRPO = *p.RPO == *other.RPO
	}
	return p.Target == other.Target && p.RTO == other.RTO && hasSameRPO
}

// Truncated returns the profile as it is stored, with all fields within their size limits.
func (p Profile) Truncated() Profile {
	p.Owner = textutil.TruncateName(p.Owner)
	p.Tier = textutil.TruncateName(p.Tier)
	p.Clusters = truncateNames(p.Clusters)
	p.ThirdParties = truncateNames(p.ThirdParties)
	p.Unmeasured = truncateNames(p.Unmeasured)
	return p
}

// truncateNames returns a sorted copy of the names that is within the size limits.
func truncateNames(names []string) []string {
	out := mergeNames(nil, names)
	for i, name := range out {
		out[i] = textutil.TruncateName(name)
	}
	return out
}

// Snapshot is the serialized form of a [State].
type Snapshot struct {
	Until   int64           `json:"until"`
	Elapsed int64           `json:"elapsed"`
	Records []*ServiceMonth `json:"records,omitempty"`
}

// Save returns the state for a Raft snapshot or a backup, or nil if the state is empty.
func (s *State) Save() *Snapshot {
	if s.Until == 0 && s.months.Len() == 0 {
		return nil
	}
	snapshot := &Snapshot{Until: s.Until, Elapsed: s.Elapsed}
	for _, month := range s.Months() {
		snapshot.Records = append(snapshot.Records, s.Services(month)...)
	}
	return snapshot
}

// Load restores the result of [State.Save], which may be nil.
func (s *State) Load(snapshot *Snapshot) error {
	if snapshot == nil {
		return nil
	}
	s.Until = snapshot.Until
	s.Elapsed = snapshot.Elapsed
	if slices.Contains(snapshot.Records, nil) {
		return errors.New("the data is damaged (one availability record is empty)")
	}
	for _, record := range snapshot.Records {
		s.storeRecord(record)
	}
	return nil
}
