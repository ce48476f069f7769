package risk

import (
	"cmp"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/service"
)

const (
	// maxNamesInText is the number of services, clusters or slots that a sentence names.
	maxNamesInText = 3
	// maxDetails is the maximum length of [Item.Details].
	maxDetails = 5
)

// Filter limits a [Report]. The zero value selects everything.
type Filter struct {
	// CanRead reports whether the user may read about a cluster or a host, one of whose names is
	// empty. It is nil if the user may read everything.
	CanRead func(cluster, host string) bool
	// Service selects one service, unless it is empty.
	Service string
}

// Report returns the risks and the unknowns that pass a filter. The caller must not modify them.
func (a *Analysis) Report(filter Filter) Report {
	if filter.CanRead == nil && filter.Service == "" {
		return a.fullReport
	}
	return a.buildReport(filter)
}

func (a *Analysis) buildReport(filter Filter) Report {
	visible := make(map[string]bool, len(a.importance))
	for name := range a.importance {
		isSelected := filter.Service == "" || filter.Service == name
		if isSelected && (filter.CanRead == nil || a.config.ServiceGraph().CanView(name, filter.CanRead)) {
			visible[name] = true
		}
	}
	report := Report{
		AnalyzedAt:     a.StartedAt.UTC(),
		Services:       len(visible),
		Risks:          a.groupFindings(a.restrictFindings(a.risks, visible, filter)),
		Unknown:        a.groupFindings(a.restrictFindings(a.unknowns, visible, filter)),
		UnusedClusters: []string{},
	}
	for _, name := range a.unusedClusters {
		if filter.Service == "" && (filter.CanRead == nil || filter.CanRead(name, "")) {
			report.UnusedClusters = append(report.UnusedClusters, name)
		}
	}
	return report
}

// restrictFindings returns the findings about the visible services. A user who may view a service
// may also view all its clusters. If the user may not view the cause of a finding, the finding stays
// without its cause, so that the service does not look safer than it is.
func (a *Analysis) restrictFindings(findings []finding, visible map[string]bool, filter Filter) []finding {
	if filter.CanRead == nil && len(visible) == len(a.importance) {
		return findings
	}
	var out []finding
	for _, f := range findings {
		f.services = slices.DeleteFunc(slices.Clone(f.services), func(name string) bool { return !visible[name] })
		if len(f.services) == 0 {
			continue
		}
		if filter.CanRead != nil && !a.canViewCause(&f, filter.CanRead) {
			f = finding{
				kind:      f.kind,
				subject:   "hidden",
				text:      "A component that you have no permission to view may put {services} at risk.",
				remedy:    "Ask a user who can view all clusters to run `witnessctl risk`.",
				cluster:   f.cluster,
				services:  f.services,
				isImplied: f.isImplied,
			}
		}
		out = append(out, f)
	}
	return out
}

// canViewCause reports whether a restricted user may see what a finding reveals about hosts,
// witnesses and contracts.
func (a *Analysis) canViewCause(f *finding, canRead func(cluster, host string) bool) bool {
	if f.needsFullAccess || f.cluster == "" {
		return !f.needsFullAccess
	}
	isHidden := func(m cluster.MemberSpec) bool { return !canRead("", m.Host) }
	return !slices.ContainsFunc(a.config.Cluster(f.cluster).Members, isHidden)
}

// groupFindings returns one item for each root cause, ordered by impact.
func (a *Analysis) groupFindings(findings []finding) []Item {
	items := []Item{}
	positions := map[string]int{}
	for i := range findings {
		f := &findings[i]
		if f.isImplied {
			continue
		}
		id := f.id()
		at, exists := positions[id]
		if !exists {
			at = len(items)
			positions[id] = at
			items = append(items, Item{
				ID:        id,
				Kind:      f.kind,
				Component: f.component,
				Text:      f.text,
				Remedy:    f.remedy,
				Command:   f.command,
			})
		}
		items[at].addFinding(f)
	}
	// If the loss of a component is listed, its impact includes every cluster that it stops, even a
	// cluster that also has a narrower risk.
	for i := range findings {
		if f := &findings[i]; f.isImplied && (f.kind == KindSinglePoint || f.kind == KindWitnessQuorum) {
			if at, isListed := positions[f.id()]; isListed {
				items[at].addFinding(f)
			}
		}
	}
	for i := range items {
		a.completeItem(&items[i])
	}
	slices.SortFunc(items, a.compareImpact)
	return items
}

// addFinding adds what a finding affects to the item. The lists may then contain duplicates.
func (item *Item) addFinding(f *finding) {
	item.Services = append(item.Services, f.services...)
	item.Related = append(item.Related, f.related...)
	if f.cluster != "" {
		item.Clusters = append(item.Clusters, f.cluster)
	}
	if f.detail != "" && len(item.Details) < maxDetails && !slices.Contains(item.Details, f.detail) {
		item.Details = append(item.Details, f.detail)
	}
}

// completeItem sorts the lists of an item, adds its impact, and puts the names into its text.
func (a *Analysis) completeItem(item *Item) {
	item.Clusters = sortDistinct(item.Clusters)
	item.Related = sortDistinct(item.Related)
	item.Services = a.sortByImportance(item.Services)
	item.Tier = a.config.Service(item.Services[0]).Tier
	for _, name := range item.Services {
		if impact := &a.config.Service(name).Impact; impact.CostPerHour > 0 {
			if item.CostPerHour == nil {
				item.CostPerHour = map[string]float64{}
			}
			item.CostPerHour[impact.Currency] += impact.CostPerHour
		}
	}
	if len(item.Clusters) > 1 {
		item.Text = strings.Replace(item.Text, "cluster {clusters}", "clusters {clusters}", 1)
	}
	if len(item.Services) > 1 {
		item.Text = strings.Replace(item.Text, "service {services}", "services {services}", 1)
	}
	item.Text = strings.Replace(item.Text, "{clusters}", joinNames(item.Clusters), 1)
	item.Text = strings.Replace(item.Text, "{services}", joinNames(item.Services), 1)
}

// sortByImportance removes the duplicates from a list of services, and sorts the list in place.
func (a *Analysis) sortByImportance(services []string) []string {
	if len(services) == 1 {
		return services
	}
	// A list can have thousands of entries, and numbers sort much faster than names.
	positions := make([]int, len(services))
	for i, name := range services {
		positions[i] = a.importance[name].position
	}
	services = services[:0]
	for _, position := range sortDistinct(positions) {
		services = append(services, a.rankedServices[position])
	}
	return services
}

// joinNames lists names for a sentence, as in "a, b and c" or "a, b, c and 4 more".
func joinNames(names []string) string {
	if last := len(names) - 1; last > 0 && last < maxNamesInText {
		return strings.Join(names[:last], ", ") + " and " + names[last]
	}
	return textutil.JoinFirst(names, maxNamesInText)
}

func sortDistinct[T cmp.Ordered](list []T) []T {
	slices.Sort(list)
	return slices.Compact(list)
}

// compareImpact orders items by their most important tier, then by their cost, and then by the
// number of their services. It does not convert currencies.
func (a *Analysis) compareImpact(x, y Item) int {
	if byTier := a.importance[x.Services[0]].class - a.importance[y.Services[0]].class; byTier != 0 {
		return byTier
	}
	return cmp.Or(cmp.Compare(y.totalCost(), x.totalCost()), len(y.Services)-len(x.Services), cmp.Compare(x.ID, y.ID))
}

func (item *Item) totalCost() (total float64) {
	for _, currency := range textutil.SortedKeys(item.CostPerHour) { // The sum depends on the order.
		total += item.CostPerHour[currency]
	}
	return total
}

// importance is the rank of a service. Lower numbers are more important.
type importance struct {
	// class is equal for services with the same tier and the same environment.
	class int
	// position also considers the cost, and is unique.
	position int
}

// rankServices returns the importance of each service. Production comes before non-production. Tiers
// are ordered by their RTO, and then as in the configuration. Services without a tier come last.
// It also returns the names in that order.
func rankServices(cfg *witness.Config) (map[string]importance, []string) {
	tiers := slices.Clone(cfg.Tiers)
	rto := func(t *witness.Tier) entry.Duration { return cmp.Or(t.RTO, entry.Duration(entry.Forever)) }
	slices.SortStableFunc(tiers, func(x, y witness.Tier) int { return cmp.Compare(rto(&x), rto(&y)) })
	tierRanks := map[string]int{"": len(tiers)}
	for i := range tiers {
		tierRanks[tiers[i].Name] = i
	}
	classOf := func(s *service.Spec) int {
		if s.IsProduction() {
			return tierRanks[s.Tier]
		}
		return len(tierRanks) + tierRanks[s.Tier]
	}
	specs := make([]*service.Spec, len(cfg.Services))
	for i := range specs {
		specs[i] = &cfg.Services[i]
	}
	slices.SortFunc(specs, func(x, y *service.Spec) int {
		byCost := cmp.Compare(y.Impact.CostPerHour, x.Impact.CostPerHour)
		return cmp.Or(classOf(x)-classOf(y), byCost, cmp.Compare(x.Name, y.Name))
	})
	ranks := make(map[string]importance, len(specs))
	names := make([]string, len(specs))
	for i, s := range specs {
		ranks[s.Name] = importance{class: classOf(s), position: i}
		names[i] = s.Name
	}
	return ranks, names
}

// quoteArgument quotes a word for a shell if necessary. The label of a power feed, an uplink or a
// hypervisor may contain any character.
func quoteArgument(word string) string {
	if textutil.IsValidName(strings.ReplaceAll(word, ":", "")) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
