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
)

// Driver is one witness's end of an endpoint.
type Driver struct {
	client *synthetic.Client
	tables []string
	// login is used for the members, and clientLogin for the address that applications use.
	login, clientLogin pgclient.Config

	mu        sync.Mutex
	last      *survey            // of Run
	primaries map[uint64]*server // each as it was last seen, by epoch
}

// Open returns all faults of the settings at once, and touches nothing.
func Open(env synthetic.Env, spec *recovery.EndpointSpec, settings map[string]string) (*Driver, error) {
	s, err := synthetic.ParseSettings(settings, append([]string{"user", "password", "database", "client_database", "tables"}, clienttls.SettingKeys...)...)
	faults := []error{err}
	d := &Driver{primaries: map[uint64]*server{}, tables: strings.Fields(strings.ReplaceAll(settings["tables"], ",", " "))}
	d.login = pgclient.Config{User: cmp.Or(settings["user"], "quorate"), Password: settings["password"], Database: settings["database"]}
	if d.login.Database == "" {
		faults = append(faults, errors.New("database: is required. Set it to the database that contains the quorate schema (see docs/guides/measuring.md)"))
	}
	if settings["client_database"] != "" && s.Address == "" {
		faults = append(faults, errors.New("client_database: requires `address`. It is the database name to use at that address, for example in a pooler"))
	}
	if strings.Contains(d.login.User+d.login.Password+d.login.Database+settings["client_database"], "\x00") {
		faults = append(faults, errors.New("user, password and database must not contain a zero byte"))
	}
	if len(d.tables) > maxTables {
		faults = append(faults, fmt.Errorf("tables: lists %d tables, but the limit is %d. Each table is read in full at every switchover or failover", len(d.tables), maxTables))
	}
	for _, name := range d.tables {
		if !strings.Contains(name, ".") {
			faults = append(faults, fmt.Errorf("tables: %q must include the schema, such as public.%[1]s", name))
		}
	}
	d.login.TLS, err = clienttls.Parse(settings)
	faults = append(faults, err)
	d.login.HostNames = d.hostNames
	d.clientLogin = d.login
	d.clientLogin.Database = cmp.Or(settings["client_database"], d.login.Database)
	if host, _, err := net.SplitHostPort(s.Address); err == nil {
		d.clientLogin.HostNames = func(address string) []string { return append(d.hostNames(address), host) }
	}
	d.client = synthetic.New(env, spec.Cluster, s, &marker{driver: d, known: unknown}, "updates a marker row")
	return d, errors.Join(faults...)
}

// hostNames returns the name of the configured host that has an IP address.
func (d *Driver) hostNames(address string) []string {
	if name, ok := d.client.Node.State().HostsByAddress[address]; ok {
		return []string{name}
	}
	return nil
}

// Run is the synthetic client, and looks at all members once an interval, until ctx ends.
func (d *Driver) Run(ctx context.Context) {
	var group panics.Jobs
	group.Loop(ctx, func() { d.client.Run(ctx) })
	group.Loop(ctx, func() { d.watch(ctx) })
	group.Wait()
}

// RunStep does a step of kind check or verify. It changes nothing in the database.
func (d *Driver) RunStep(ctx context.Context, w recovery.StepInput) recovery.Outcome {
	j := &job{Driver: d, StepInput: w, move: synthetic.LastPrimaryChange(d.client.Node.State(), w, d.client.Cluster), sessions: d.sessions()}
	defer j.sessions.close()
	if w.Step.Kind == recovery.StepCheck {
		j.check(ctx)
	} else {
		j.verify(ctx)
	}
	out := synthetic.EvaluateFindings(j.move.Execution, strings.Join(j.said, "; "), j.findings)
	// Objectives come after the verdict: one that was missed is a result.
	out.Findings, out.TargetLag, out.Tables, out.Measurement = append(out.Findings, j.objectives...), j.expected, j.digests, j.measured
	return out
}

// job is one step that is being done.
type job struct {
	*Driver
	recovery.StepInput
	move     synthetic.PrimaryChange
	sessions *sessions

	said                 []string // the parts of its sentence
	findings, objectives []health.Finding
	expected             *recovery.StandbyLag
	digests              []recovery.TableStats
	measured             *recovery.Measurement
}

func (j *job) find(rule, verdict, format string, args ...any) {
	j.findings = append(j.findings, health.Finding{Rule: rule, Verdict: verdict, Text: fmt.Sprintf(format, args...)})
}

// say is find for what belongs into the sentence, too.
func (j *job) say(rule, verdict, format string, args ...any) {
	j.find(rule, verdict, format, args...)
	j.said = append(j.said, j.findings[len(j.findings)-1].Text)
}
