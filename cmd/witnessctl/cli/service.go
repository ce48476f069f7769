package cli

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/service"
	"github.com/quorate/quorate/witness/service/status"
)

func (a *app) serviceCommand() command {
	return command{
		use:     "service",
		short:   "Show business services, their dependencies and their objectives",
		example: "  witnessctl service list\n  witnessctl service show checkout",
		sub: []command{
			{
				use:   "list",
				run:   showPath(a, "/v1/services", writeServices),
				short: "List the business services with their status",
				long: `Lists the business services that you may view. The status of a service is the worst
status of its dependencies. A third-party dependency that has no health check has the status
"unknown".`,
			},
			{
				use:      "show NAME",
				args:     cobra.ExactArgs(1),
				complete: a.serviceNames,
				run:      showPath(a, "/v1/services/%s", writeService),
				short:    "Show a service's objectives, impact, contacts and dependencies",
				example:  "  witnessctl service show checkout",
			},
			a.serviceReportCommand(),
			a.serviceRunbookCommand(),
			a.serviceSignOffCommand(),
		},
	}
}

// serviceNames returns the names of the business services, for shell completion.
func (a *app) serviceNames(ctx context.Context) ([]string, error) {
	body, err := fetchJSON[adminapi.ServicesBody](ctx, a, "/v1/services")
	return mapSlice(body.Services, func(s status.View) string { return s.Name }), err
}

// writeServices prints the output of `service list`.
func writeServices(w io.Writer, body *adminapi.ServicesBody) {
	writeReadOnlyNote(w, &body.Meta)
	if len(body.Services) == 0 {
		fmt.Fprintln(w, "There are no services that you may view. To define a service, see docs/guides/services.md.")
		return
	}
	t := &table{head: []string{"Service", "Tier", "Owner", "Status", "Determined by", "RTO", "RPO", "Drill"}}
	for i := range body.Services {
		s := &body.Services[i]
		rto, rpo := formatServiceObjectives(s)
		t.add(s.Name, orDash(s.Tier), orDash(s.Owner), string(s.Status), string(s.Cause), rto, rpo, s.Drill.Status)
	}
	t.write(w)
}

// formatServiceObjectives returns the RTO and the RPO of a service, or "none" for each that is not
// set.
func formatServiceObjectives(s *status.View) (rto, rpo string) {
	rto, rpo = "none", "none"
	if s.RTO > 0 {
		rto = s.RTO.String()
	}
	if s.RPO != nil {
		rpo = s.RPO.String()
	}
	return rto, rpo
}

// writeService prints the output of `service show`.
func writeService(w io.Writer, body *adminapi.ServiceBody) {
	writeReadOnlyNote(w, &body.Meta)
	s, spec := &body.Service, &body.Spec
	// field omits a line without a value, and keeps a configured text on one line.
	field := func(label, value string) {
		if value != "" {
			fmt.Fprintf(w, "%-14s%s\n", label, escape.Line(value))
		}
	}
	field("service", s.Name+" ("+s.Environment+")")
	field("status", fmt.Sprintf("%s (%s)", s.Status, s.Reason))
	field("owner", textutil.OrDefault(s.Owner, "not recorded"))
	field("tier", textutil.OrDefault(s.Tier, "none"))
	field("objectives", describeServiceObjectives(s, spec))
	field("agreed by", describeAgreement(spec.ObjectivesAgreed))
	field("drill", describeServiceDrill(&s.Drill))
	field("backup age", formatLimit("at most ", s.MaxBackupAge))
	field("retention", formatLimit("at least ", s.BackupRetention))
	if cost := spec.Impact.CostPerHour; cost > 0 {
		field("cost", strconv.FormatFloat(cost, 'f', -1, 64)+" "+spec.Impact.Currency+" per hour of downtime")
	}
	field("operational", spec.Impact.Operational)
	field("regulatory", spec.Impact.Regulatory)
	if names := spec.OutageDeclaredBy; len(names) > 0 {
		field("outage", "can be officially declared by "+strings.Join(names, ", "))
	}
	for _, step := range spec.Escalation {
		field("escalation", fmt.Sprintf("after %s: %s", time.Duration(step.After), step.Contact))
	}
	field("primary in", strings.Join(spec.Residency.Primary, ", "))
	field("replicas in", strings.Join(spec.Residency.Replicas, ", "))
	field("needed by", strings.Join(body.Dependents, ", "))

	fmt.Fprintln(w, "\nDependencies, in the order in which they must start:")
	t := &table{head: []string{"Dependency", "Direct", "Status", "Reason"}}
	for _, d := range body.Dependencies {
		t.add(string(d.Component), yesNo(d.Direct), string(d.Status), d.Reason)
	}
	t.write(w)
}

// describeServiceObjectives returns the RTO, the RPO and the availability target of a service.
func describeServiceObjectives(s *status.View, spec *service.Spec) string {
	rto, rpo := formatServiceObjectives(s)
	text := "RTO " + rto + ", RPO " + rpo
	if spec.AvailabilityTarget > 0 {
		text += fmt.Sprintf(", availability %v%% per month", spec.AvailabilityTarget)
	}
	return text
}

func describeAgreement(agreed service.Agreement) string {
	if agreed.By == "" {
		return "not recorded"
	}
	return agreed.By + " on " + agreed.On
}

// describeServiceDrill explains whether a service has been drilled as often as its tier requires.
func describeServiceDrill(d *status.Drill) string {
	interval := textutil.FormatDays(d.Interval.Std())
	switch d.Status {
	case status.DrillOverdue:
		return fmt.Sprintf("overdue (these clusters have not completed a drill in the "+
			"last %s: %s)", interval, textutil.JoinFirst(d.Overdue, 5))
	case status.DrillCurrent:
		return fmt.Sprintf("up to date (the next drill is due by %s)", formatTime(d.Last.Add(d.Interval.Std())))
	}
	return "not required"
}

// formatLimit returns a duration after a prefix, or "" if the duration is 0.
func formatLimit(prefix string, limit api.Duration) string {
	if limit == 0 {
		return ""
	}
	text, _ := entry.Duration(limit).MarshalText() // MarshalText never fails.
	return prefix + string(text)
}
