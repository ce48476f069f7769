package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"

	"github.com/quorate/quorate/internal/clienttls"
	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/pgclient"
	"github.com/quorate/quorate/witness/recovery/synthetic"
	"github.com/quorate/quorate/witness/service/availability"
)

// Driver runs the test client and the plan steps for one PostgreSQL endpoint on one witness.
type Driver struct {
	client *synthetic.Client
	tables []string
	// login is used for the members, and clientLogin for the address that applications use.
	login, clientLogin pgclient.Config

	mu         sync.Mutex
	lastSurvey *survey // lastSurvey is the latest survey that Run has made.
	// primaries holds the last status of the primary of each recent epoch. The epoch increases with
	// every promotion.
	primaries map[uint64]*server
}

// Open returns a driver for an endpoint. It reports all invalid settings in one error, and does not
// connect to the database.
func Open(env synthetic.Env, spec *recovery.EndpointSpec, settings map[string]string) (*Driver, error) {
	clientSettings, err := synthetic.ParseSettings(settings,
		append([]string{"user", "password", "database", "client_database", "tables"}, clienttls.SettingKeys...)...)
	errs := []error{err}
	d := &Driver{
		primaries: map[uint64]*server{},
		tables:    strings.Fields(strings.ReplaceAll(settings["tables"], ",", " ")),
	}
	d.login = pgclient.Config{
		User:     cmp.Or(settings["user"], "quorate"),
		Password: settings["password"],
		Database: settings["database"],
	}
	if d.login.Database == "" {
		errs = append(errs, errors.New("the setting `database` is required. "+
			"Set it to the database that contains the quorate schema (see docs/guides/measuring.md)"))
	}
	if settings["client_database"] != "" && clientSettings.Address == "" {
		errs = append(errs, errors.New("the setting `client_database` requires `address`. "+
			"Set `address` to the pooler or proxy that serves that database, or remove `client_database`"))
	}
	if strings.Contains(d.login.User+d.login.Password+d.login.Database+settings["client_database"], "\x00") {
		errs = append(errs, errors.New("the settings `user`, `password` and `database` must not contain a zero byte"))
	}
	if len(d.tables) > maxTables {
		errs = append(errs, fmt.Errorf("the setting `tables` lists %d tables, but the limit is %d. "+
			"Each table is read in full at every switchover or failover", len(d.tables), maxTables))
	}
	for _, name := range d.tables {
		if !strings.Contains(name, ".") {
			errs = append(errs,
				fmt.Errorf("%q in `tables` must include the schema, such as public.%[1]s", name))
		}
	}
	d.login.TLS, err = clienttls.Parse(settings)
	errs = append(errs, err)
	d.login.HostNames = d.hostNames
	d.clientLogin = d.login
	d.clientLogin.Database = cmp.Or(settings["client_database"], d.login.Database)
	if host, _, err := net.SplitHostPort(clientSettings.Address); err == nil {
		d.clientLogin.HostNames = func(address string) []string { return append(d.hostNames(address), host) }
	}
	d.client = synthetic.New(env, spec.Cluster, clientSettings, &markerWriter{driver: d, lastValue: unknownValue},
		"updates a marker row")
	d.client.IsSetupError = IsSetupError
	return d, errors.Join(errs...)
}

// Timeline returns the recent periods in which the test writes succeeded or failed.
func (d *Driver) Timeline() availability.Timeline { return d.client.Timeline() }

// hostNames returns the name of the configured host that has an IP address.
func (d *Driver) hostNames(address string) []string {
	if name, ok := d.client.Node.State().HostsByAddress[address]; ok {
		return []string{name}
	}
	return nil
}

// Run makes test writes, and queries the status of all members at the configured interval, until
// ctx ends.
func (d *Driver) Run(ctx context.Context) {
	var group panics.Jobs
	group.Loop(ctx, func() { d.client.Run(ctx) })
	group.Loop(ctx, func() { d.pollMembers(ctx) })
	group.Wait()
}

// RunStep runs a plan step of the kind "check" or "verify". It changes nothing in the database.
func (d *Driver) RunStep(ctx context.Context, input recovery.StepInput) recovery.Outcome {
	j := &job{
		Driver:    d,
		StepInput: input,
		change:    synthetic.LastPrimaryChange(d.client.Node.State(), input, d.client.Cluster),
		sessions:  d.newSessions(),
	}
	defer j.sessions.close()
	if input.Step.Kind == recovery.StepCheck {
		j.runCheck(ctx)
	} else {
		j.runVerify(ctx)
	}
	// This fails the step at the first negative finding that the execution does not override.
	out := synthetic.EvaluateFindings(j.change.Execution, strings.Join(j.summary, "; "), j.findings)
	// The findings about the RTO and RPO are added after the evaluation. A missed objective is a
	// result to report, and does not fail the step.
	out.Findings = append(out.Findings, j.objectives...)
	out.TargetLag = j.targetLag
	out.Tables = j.tableStats
	out.Measurement = j.measurement
	return out
}

// job holds the input and the accumulated results of one running step.
type job struct {
	*Driver
	recovery.StepInput
	change   synthetic.PrimaryChange
	sessions *sessions

	summary              []string // summary holds the parts of the step's outcome text.
	findings, objectives []health.Finding
	targetLag            *recovery.StandbyLag
	tableStats           []recovery.TableStats
	measurement          *recovery.Measurement
}

// addFinding records the verdict of one rule, with a formatted explanation.
func (j *job) addFinding(rule, verdict, format string, args ...any) {
	j.findings = append(j.findings, health.Finding{Rule: rule, Verdict: verdict, Text: fmt.Sprintf(format, args...)})
}

// addSummaryFinding records a finding, and also adds its explanation to the step's outcome text.
func (j *job) addSummaryFinding(rule, verdict, format string, args ...any) {
	j.addFinding(rule, verdict, format, args...)
	j.summary = append(j.summary, j.findings[len(j.findings)-1].Text)
}
