// Package stretch evaluates what agents report about a GlusterFS volume or a Ceph cluster. These
// systems have their own tiebreaker, so Quorate only observes them. No automatic failover depends
// on this package, and nothing in it is stored in the Raft log.
//
// [Combine] derives the current state, and [Predict] the effect of a failure. The user guide is
// docs/guides/stretch-storage.md.
package stretch

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/host"
)

// reportMargin is how late the next report of a host may be before the previous one expires.
const reportMargin = 20 * time.Second

// Report is the latest report of one host.
type Report struct {
	api.StorageReport
	Age time.Duration // Age is the time since a witness received the report.
}

// startedAgo returns the seconds since the observation began.
func (r Report) startedAgo() float64 { return r.Age.Seconds() + r.Duration }

// isRecent reports whether the report still counts. Queries are slow while a member is unreachable.
// A report of a problem therefore lasts until the next query must have ended, but a healthy report
// expires as soon as the next one is late.
func (r Report) isRecent(interval time.Duration) bool {
	queryTime := api.StorageQueryTimeout.Seconds()
	if r.State == api.StorageHealthy {
		queryTime = min(queryTime, r.Duration)
	}
	return r.Age.Seconds() < (interval+reportMargin).Seconds()+queryTime
}

func (r Report) describe() string { return r.Text + " (reported by " + r.Host + ")" }

// Combine returns the state of a storage system. hosts lists the hosts that should report at the
// interval, and reports holds their latest reports by the name of the host.
func Combine(hosts []host.Host, reports map[string]Report, interval time.Duration) api.StorageStatus {
	status := api.StorageStatus{Hosts: []api.StorageHostStatus{}}
	var recent []Report
	for _, h := range hosts {
		row := api.StorageHostStatus{Host: h.Name, State: api.StorageUnknown, Text: "witness-agent has not reported"}
		if r, ok := reports[h.Name]; ok && r.isRecent(interval) {
			recent = append(recent, r)
			row.State, row.Text = r.State, r.Text
		} else if ok {
			row.Text += " for " + textutil.FormatAge(r.Age)
		}
		status.Hosts = append(status.Hosts, row)
	}
	slices.SortStableFunc(recent, func(a, b Report) int { return cmp.Compare(a.startedAgo(), b.startedAgo()) })
	hasLayout := func(r Report) bool { return r.Layout.ID != "" }
	if source := cmp.Or(findReport(recent, hasQuorum), findReport(recent, hasLayout)); source != nil {
		status.Layout = source.Layout
		other := findReport(recent, func(r Report) bool { return hasLayout(r) && r.Layout.ID != source.Layout.ID })
		if other != nil {
			status.State = api.StorageUnknown
			status.Text = "the agents on " + source.Host + " and " + other.Host + " report on different storage " +
				"systems. Configure all agents of this check to monitor the same system"
			return status
		}
	}
	status.State, status.Text = decideState(hosts, recent, status.Layout)
	return status
}

func hasQuorum(r Report) bool { return r.HasQuorum }

func hasState(states ...string) func(Report) bool {
	return func(r Report) bool { return slices.Contains(states, r.State) }
}

// findReport returns the first report that matches, or nil.
func findReport(reports []Report, matches func(Report) bool) *Report {
	if i := slices.IndexFunc(reports, matches); i >= 0 {
		return &reports[i]
	}
	return nil
}

// decideState combines the recent reports, which are sorted with the newest observation first.
func decideState(hosts []host.Host, recent []Report, layout api.StorageLayout) (state, text string) {
	if len(recent) == 0 {
		return api.StorageUnknown, "no agent on the storage hosts has recently reported the storage's state"
	}
	newest := findReport(recent, hasQuorum)
	// A host without a quorum is merely isolated if another host has reached a quorum since.
	unexplained := findReport(recent, func(r Report) bool {
		isExplained := newest != nil && newest.startedAgo() < r.Age.Seconds()+r.NoQuorumFor
		return r.State == api.StorageNoQuorum && !isExplained
	})
	mayHaveQuorum := func(m api.StorageMember) bool {
		h := FindHost(hosts, m.Address)
		return h == nil || !slices.ContainsFunc(recent, func(r Report) bool {
			return r.Host == h.Name && r.State == api.StorageNoQuorum
		})
	}
	splitBrain := findReport(recent, hasState(api.StorageSplitBrain))
	switch {
	case unexplained != nil && layout.LacksQuorum(mayHaveQuorum):
		return api.StorageDown, "the storage has no quorum: " + unexplained.describe()
	case splitBrain != nil:
		return api.StorageSplitBrain, splitBrain.describe()
	case unexplained != nil && newest == nil:
		return api.StorageSuspect, "none of the reporting hosts can reach the storage quorum. Details: " +
			unexplained.describe()
	case unexplained != nil:
		return api.StorageUnknown, unexplained.Host + " has lost the storage quorum. " +
			"It is not yet known whether the other hosts still have a quorum"
	case newest == nil:
		return api.StorageUnknown, recent[0].describe()
	}
	dissent := findReport(recent, hasState(api.StorageDegraded, api.StorageDown, api.StorageNoQuorum))
	if newest.State == api.StorageHealthy && dissent != nil {
		return api.StorageDegraded, dissent.describe()
	}
	return newest.State, newest.describe()
}

// FindHost returns the host that has the address of a storage member, or nil. A DNS name matches
// the host that is named like the whole name, or else like its first label.
func FindHost(hosts []host.Host, address string) *host.Host {
	var byLabel *host.Host
	label, _, _ := strings.Cut(address, ".")
	ip, err := netip.ParseAddr(address)
	isName := err != nil
	isSame := func(text string) bool {
		other, _ := netip.ParseAddr(text) // The zero address equals no valid address.
		return text == address || !isName && other == ip
	}
	for i := range hosts {
		if h := &hosts[i]; h.Name == address || slices.ContainsFunc(h.Addresses, isSame) {
			return h
		} else if isName && h.Name == label {
			byLabel = h
		}
	}
	return byLabel
}
