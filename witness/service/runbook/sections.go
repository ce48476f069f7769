package runbook

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/service"
	"github.com/quorate/quorate/witness/service/status"
	"github.com/quorate/quorate/witness/topology"
)

const notRecorded = "not recorded"

func (b *builder) addSummary() {
	b.addSection("Summary")
	b.addTable("Service", "Environment", "Tier", "Revision", "Generated on").addRow(b.Service.Name,
		b.view.Environment, cmp.Or(b.Service.Tier, "none"), b.doc.SignOff.Revision, formatTime(b.Now))
	b.addSignOffStatus()
	b.addText("During an outage, inform the contacts below, and then go to the \"Manual steps\" section.")
	if !b.CanRead("", "") {
		b.addText("This copy of the runbook is incomplete, because your role has limited access. " +
			"It omits the list of witnesses, and may omit some recovery plans and drills.")
	}
}

func (b *builder) addContacts() {
	b.addSection("Contacts and escalation")
	table := b.addTable("Role", "Contact")
	table.addRow("Owner", cmp.Or(b.Service.Owner, notRecorded))
	table.addRow("Authorized to declare an outage", cmp.Or(strings.Join(b.Service.OutageDeclaredBy, ", "), notRecorded))
	for _, step := range b.Service.Escalation {
		role := "Inform immediately"
		if step.After > 0 {
			role = "Inform after " + time.Duration(step.After).String()
		}
		table.addRow(role, step.Contact)
	}
	if len(b.Service.Escalation) == 0 {
		table.addRow("Escalation path", notRecorded)
	}
	for _, c := range b.dependencies {
		switch c.Kind() {
		case service.KindService:
			table.addRow("Owner of "+c.Describe(), cmp.Or(b.config.Service(c.Name()).Owner, notRecorded))
		case service.KindThirdParty:
			table.addRow("Support for "+c.Describe(), cmp.Or(b.config.ThirdParty(c.Name()).Contact, notRecorded))
		}
	}
}

func (b *builder) addObjectives() {
	spec := b.Service
	b.addSection("Objectives and impact")
	table := b.addTable("Item", "Value")
	addIfSet := func(item, value string) {
		if value != "" {
			table.addRow(item, value)
		}
	}
	rto, rpo := "none", "none"
	if b.view.RTO > 0 {
		rto = b.view.RTO.String()
	}
	if b.view.RPO != nil {
		rpo = b.view.RPO.String()
	}
	table.addRow("Recovery time objective (RTO)", rto)
	table.addRow("Recovery point objective (RPO)", rpo)
	agreed := notRecorded
	if spec.ObjectivesAgreed.By != "" {
		agreed = spec.ObjectivesAgreed.By + " on " + spec.ObjectivesAgreed.On
	}
	table.addRow("Objectives agreed by", agreed)
	if spec.AvailabilityTarget > 0 {
		table.addRow("Availability target", fmt.Sprintf("%v%% per month", spec.AvailabilityTarget))
	}
	addIfSet("Maximum age of the newest backup", formatLimit(b.view.MaxBackupAge))
	addIfSet("Backup retention", formatLimit(b.view.BackupRetention))
	if cost := spec.Impact.CostPerHour; cost > 0 {
		table.addRow("Cost of downtime", strconv.FormatFloat(cost, 'f', -1, 64)+" "+spec.Impact.Currency+" per hour")
	}
	addIfSet("Operational impact", spec.Impact.Operational)
	addIfSet("Regulatory impact", spec.Impact.Regulatory)
	addIfSet("Jurisdictions for primaries", strings.Join(spec.Residency.Primary, ", "))
	addIfSet("Jurisdictions for replicas", strings.Join(spec.Residency.Replicas, ", "))
}

// formatLimit returns a duration as text, or "" if the duration is 0.
func formatLimit(limit api.Duration) string {
	if limit == 0 {
		return ""
	}
	return textutil.FormatDays(limit.Std())
}

// addDependencies adds the dependencies, the members of the clusters, and the diagram.
func (b *builder) addDependencies() error {
	b.addSection("Dependencies")
	b.addText("Recover the dependencies in this order:")
	table := b.addTable("Order", "Dependency", "Details")
	for _, c := range b.dependencies {
		if c.Kind() != service.KindHost {
			table.addRow(strconv.Itoa(len(table.Rows)+1), c.Describe(), b.describeDependency(c))
		}
	}
	if len(b.clusters) == 0 {
		return nil
	}
	table = b.addTable("Cluster", "Member", "Host", "Site", "Addresses", "Fence devices")
	for _, name := range b.clusters {
		for _, m := range b.config.Cluster(name).Members {
			h := b.config.Host(m.Host)
			var devices []string
			for _, step := range h.Fence {
				devices = append(devices, step.Device)
			}
			where := h.Name
			if hypervisor := b.State.HostLocation(h.Name).Hypervisor; hypervisor != "" {
				where += " (on " + hypervisor + ")"
			}
			table.addRow(name, m.Name, where, cmp.Or(h.Site, notRecorded), strings.Join(h.Addresses, ", "),
				cmp.Or(strings.Join(devices, ", "), "none"))
		}
	}
	return b.addDiagram()
}

func (b *builder) describeDependency(c service.Component) string {
	switch c.Kind() {
	case service.KindCluster:
		spec := b.config.Cluster(c.Name())
		policy, _ := b.config.ApprovalPolicy(spec)
		return "kind: " + spec.Kind + ", approval policy: " + policy
	case service.KindThirdParty:
		return "RTO of the provider: " + cmp.Or(formatLimit(api.Duration(b.config.ThirdParty(c.Name()).RTO)), "unknown")
	}
	return "see the runbook of this dependency"
}

// addDiagram adds the map of the service's clusters. By default, a map would also show the other
// clusters that depend on them.
func (b *builder) addDiagram() error {
	options := topology.MapOptions{Clusters: b.clusters, CanView: func(cluster, host string) bool {
		isRelevant := cluster == "" || slices.Contains(b.clusters, cluster)
		return isRelevant && b.CanRead(cluster, host)
	}}
	if b.CanRead("", "") {
		options.Witnesses = b.Witnesses
	}
	m, err := b.Topology.BuildMap(b.State, options)
	if err != nil {
		return err
	}
	b.addText("Primary and replica roles are as of %s, and may have changed since then.",
		formatTime(b.Now))
	b.addBlock(Block{Diagram: &m.Drawing})
	return nil
}

// addLastDrills adds the latest drill of each kind for each cluster, whatever its result was.
func (b *builder) addLastDrills() {
	b.addSection("Last drill")
	if len(b.clusters) == 0 {
		b.addText("Quorate cannot run drills for this service, because the service depends on no cluster.")
		return
	}
	interval := formatLimit(b.view.Drill.Interval)
	switch b.view.Drill.Status {
	case status.DrillOverdue:
		b.addWarning("A drill is overdue. These clusters have not completed the required drill in the last %s: %s.",
			interval, strings.Join(b.view.Drill.Overdue, ", "))
	case status.DrillCurrent:
		b.addText("The service's tier requires a drill every %s. The next drill is due by %s.",
			interval, formatTime(b.view.Drill.Last.Add(b.view.Drill.Interval.Std())))
	}
	table := b.addTable("Cluster", "Kind", "Date", "Result", "Outage", "Data loss", "Report")
	results := b.State.Drills.Results("")
	for _, name := range b.clusters {
		latest := map[string]*drill.Result{}
		for _, r := range results {
			isVisible := slices.Contains(r.Clusters, name) && canReadAll(b.CanRead, r.Clusters)
			if isVisible && r.HasRun() {
				latest[r.Kind] = r
			}
		}
		for _, kind := range textutil.SortedKeys(latest) {
			table.addRow(append([]string{name}, describeDrill(latest[kind])...)...)
		}
		if len(latest) == 0 {
			table.addRow(name, "", "", "no drill found", "", "", "")
		}
	}
}

// describeDrill returns the cells for the kind, the date, the result, the outage, the data loss and
// the report of a drill.
func describeDrill(r *drill.Result) []string {
	outcome := r.Outcome
	if reason := r.Reason.String(); reason != "" {
		outcome += ": " + reason
	}
	outage, loss := "not measured", "not measured"
	if r.Measured {
		outage = textutil.FormatAge(r.RecoveryTime)
	}
	if r.LossMeasured {
		loss = textutil.FormatCount(int(r.LostTransactions), "transaction")
	}
	return []string{r.Kind, formatTime(time.UnixMilli(r.Wall)), outcome, outage, loss, strconv.FormatUint(r.ID, 10)}
}
