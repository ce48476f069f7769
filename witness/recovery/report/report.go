// Package report builds audit reports for one execution of a drill or recovery plan, for a year of
// drills, and for the service levels of a month. A report is JSON that the witnesses sign. Its HTML
// form is one file that embeds this JSON and is derived from it byte for byte.
//
// Start reading at [Build]. [ReportSigner] collects the signatures, and [Verify] checks a file
// without contacting a witness. The user guides are docs/guides/drills.md and
// docs/guides/service-reports.md.
package report

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/topology"
)

// FormatVersion is the version of the JSON and of the signature block. The rest of the HTML can
// change freely.
const FormatVersion = 1

// Report is the content that the witnesses sign. One of Execution, Year and ServiceLevels is set.
type Report struct {
	Format         int       `json:"quorate_report"`
	WitnessCluster string    `json:"witness_cluster"`
	FeatureLevel   int       `json:"feature_level"`
	Head           AuditHead `json:"head"`

	// HTMLHash is the hexadecimal SHA-256 of the HTML file up to its signature block.
	HTMLHash string `json:"html_sha256"`
	// CSVHash is the hexadecimal SHA-256 of the CSV file. Only a service level report has one.
	CSVHash string `json:"csv_sha256,omitempty"`

	ServiceLevels *Month `json:"service_levels,omitempty"`

	// Result is also set for an execution that is not a drill.
	Result    *drill.Result       `json:"result,omitempty"`
	Execution *recovery.Execution `json:"execution,omitempty"`
	// Objective is the pass criterion for the kind of the execution.
	Objective string `json:"objective,omitempty"`
	// Sites lists the members of each cluster with their sites, as configured when the report was
	// built.
	Sites map[string][]string `json:"sites,omitempty"`
	// Earlier holds the latest previous results of the same drill, or of the same plan and mode.
	Earlier []*drill.Result `json:"earlier,omitempty"`
	Trend   *drill.Trend    `json:"trend,omitempty"` // Trend summarizes Earlier.

	Year      int             `json:"year,omitempty"`
	Drills    []Summary       `json:"drills,omitempty"`
	Results   []*drill.Result `json:"results,omitempty"`
	NotTested []string        `json:"not_tested,omitempty"`

	Notes []drill.Note `json:"notes,omitempty"`

	// Topology shows the configuration at the time when the report was built.
	Topology *topology.Map `json:"topology,omitempty"`
}

// AuditHead identifies the newest audit log event at the time when the report was requested. Its
// hash covers all earlier events, so a report cannot be backdated.
type AuditHead struct {
	Seq uint64 `json:"seq"`
	// Index is the event's Raft index. A signature does not count if its key was retired before
	// this index.
	Index uint64 `json:"index"`
	Hash  string `json:"hash"`
	Wall  int64  `json:"wall"` // Wall is in Unix milliseconds.
}

// Summary holds the trend of one drill over a period.
type Summary struct {
	Drill string      `json:"drill"`
	Kind  string      `json:"kind"`
	Trend drill.Trend `json:"trend"`
}

// Options selects a report: that of an execution, or that of a calendar year or month in UTC.
type Options struct {
	Execution uint64 `json:"execution,omitempty"`
	Year      int    `json:"year,omitempty"`
	Month     string `json:"month,omitempty"`
	Head      uint64 `json:"head"` // Head is the sequence number of the report's [AuditHead].
}

// maxEarlierResults limits the previous results in the report of an execution.
const maxEarlierResults = 10

// Build returns the selected report. The report depends only on the replicated state, so witnesses
// with the same state produce the same bytes. Build returns an error if the head event or the
// execution is not stored, or if the execution has not finished.
func Build(s *witness.State, options Options) (*Report, error) {
	r, err := collectFacts(s, options)
	if err != nil {
		return r, err
	}
	if r.ServiceLevels != nil {
		r.CSVHash = hexDigest(renderCSV(r.ServiceLevels))
	} else if err := r.setTopology(s); err != nil {
		return nil, err
	}
	encoded, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	body, err := renderHTML(encoded)
	r.HTMLHash = hexDigest(body)
	return r, err
}

// setTopology fills in the map of the sites and hosts that the report concerns.
func (r *Report) setTopology(s *witness.State) error {
	var mapOptions topology.MapOptions
	if r.Execution != nil {
		mapOptions.Clusters = slices.DeleteFunc(r.Execution.Clusters(), func(name string) bool {
			return s.Config.Cluster(name) == nil
		})
	}
	// The state does not record which witnesses vote or are reachable, so the map shows every
	// witness with an active audit key as a live voter.
	for _, signer := range s.Signers() {
		if signer.ActiveKey() != nil && s.WitnessRemovalIndex(signer.Witness) == 0 {
			mapOptions.Witnesses = append(mapOptions.Witnesses, membership.WitnessInfo{
				Name:  signer.Witness,
				Alive: true,
				Voter: true,
			})
		}
	}
	m, err := topology.Analyze(s.PlacedConfig()).BuildMap(s, mapOptions)
	r.Topology = &m
	return err
}

// collectFacts returns the selected report without its topology map and its hashes.
func collectFacts(state *witness.State, options Options) (*Report, error) {
	r := &Report{
		Format:         FormatVersion,
		WitnessCluster: fmt.Sprintf("%016x", state.ClusterID),
		FeatureLevel:   state.FeatureLevel,
		Year:           options.Year,
	}
	for _, ev := range state.Events(options.Head) {
		r.Head = AuditHead{ev.Seq, ev.Index, ev.Hash, ev.Wall}
		break
	}
	if r.Head.Seq != options.Head || r.Head.Hash == "" {
		return nil, entry.Errorf(entry.CodeConflict,
			"cannot generate the report, because the witness's audit log does not have event %d. "+
				"The witness may be lagging behind the others. Try again in a moment", options.Head)
	}
	if options.Month != "" {
		var err error
		r.ServiceLevels, err = buildMonth(state, options.Month)
		return r, err
	}
	if options.Year != 0 {
		r.setYearFacts(state)
		return r, nil
	}
	execution := state.State.Execution(options.Execution)
	if execution == nil {
		return nil, entry.Errorf(entry.CodeNotFound, "execution %d does not exist or is no longer stored. "+
			"For older drill results, use `witnessctl report --year YEAR`", options.Execution)
	}
	run := state.Drills.Running
	awaitsDrillResult := run != nil && run.Execution == execution.ID
	if execution.IsOpen() || awaitsDrillResult || execution.LastEvent > options.Head {
		return nil, entry.Errorf(entry.CodeConflict, "execution %d has no report yet, because it has not finished. "+
			"Run `witnessctl execution show %[1]d` to see its progress", execution.ID)
	}
	r.setExecutionFacts(state, execution)
	return r, nil
}

// setYearFacts fills in the annual report for r.Year. It includes only the notes that were not
// preconfigured.
func (r *Report) setYearFacts(state *witness.State) {
	r.Results = ResultsInYear(state.Drills.Results(""), r.Year)
	r.Drills = Summaries(state, r.Results)
	r.NotTested = NotTested(state, r.Results)
	for _, result := range r.Results {
		added := slices.DeleteFunc(state.Drills.Notes(result.ID), func(n drill.Note) bool { return n.Preconfigured })
		r.Notes = append(r.Notes, added...)
	}
}

// setExecutionFacts fills in the report of an execution that has finished.
func (r *Report) setExecutionFacts(state *witness.State, execution *recovery.Execution) {
	r.Execution = execution
	r.Result = resultOf(state, execution)
	r.Notes = state.Drills.Notes(execution.ID)
	r.Objective = textutil.OrDefault(drill.KindOf(r.Result.Kind).Objective,
		"every step succeeds, and every cluster meets its RTO and RPO")
	r.Sites = map[string][]string{}
	for _, name := range execution.Clusters() {
		if spec := state.Config.Cluster(name); spec != nil {
			for _, m := range spec.Members {
				site := textutil.OrDefault(state.State.LocateMember(spec, m.Name).Site, "an unspecified site")
				r.Sites[name] = append(r.Sites[name], m.Name+" at "+site)
			}
		}
	}
	earlier := earlierResults(state, execution)
	r.Earlier = earlier[max(0, len(earlier)-maxEarlierResults):]
	if len(r.Earlier) > 0 {
		r.Trend = new(drill.TrendOf(r.Earlier))
	}
}

// earlierResults returns the results that precede an execution, oldest first. For a drill, these
// are the results of the same drill. Otherwise they are those of the finished executions with the
// same plan and mode.
func earlierResults(state *witness.State, execution *recovery.Execution) (results []*drill.Result) {
	if execution.Drill != "" {
		return slices.DeleteFunc(state.Drills.Results(execution.Drill), func(r *drill.Result) bool {
			return r.ID >= execution.ID
		})
	}
	for id, other := range state.State.Executions() {
		isComparable := other.Plan == execution.Plan && other.Mode == execution.Mode
		if id < execution.ID && isComparable && !other.IsOpen() {
			results = append(results, resultOf(state, other))
		}
	}
	return results
}

// resultOf returns the stored drill result of a finished execution. If there is none, it derives a
// result from the execution.
func resultOf(s *witness.State, e *recovery.Execution) *drill.Result {
	if r := s.Drills.Result(e.ID); r != nil {
		return r
	}
	r := &drill.Result{ID: e.ID, Drill: e.Drill, Kind: e.Mode, Clusters: e.Clusters(), Wall: e.Wall}
	// This is a dry run whose stored result was replaced by that of a later one.
	if spec := s.Config.Drill(e.Drill); spec != nil {
		r.Kind = spec.Kind
	}
	r.Outcome, r.Reason = drill.Evaluate(e)
	r.Metrics, _ = e.Metrics()
	return r
}

// ResultsInYear returns the results whose time lies in a calendar year, in UTC.
func ResultsInYear(all []*drill.Result, year int) []*drill.Result {
	isOtherYear := func(r *drill.Result) bool { return time.UnixMilli(r.Wall).UTC().Year() != year }
	return slices.DeleteFunc(slices.Clone(all), isOtherYear)
}

// Summaries returns a summary of the given results for each drill that is configured or appears in
// them, ordered by name.
func Summaries(s *witness.State, results []*drill.Result) (out []Summary) {
	kinds, resultsByDrill := map[string]string{}, map[string][]*drill.Result{}
	for _, r := range results {
		kinds[r.Drill] = r.Kind
		resultsByDrill[r.Drill] = append(resultsByDrill[r.Drill], r)
	}
	for _, spec := range s.Config.Drills {
		kinds[spec.Name] = spec.Kind
	}
	for _, name := range textutil.SortedKeys(kinds) {
		out = append(out, Summary{name, kinds[name], drill.TrendOf(resultsByDrill[name])})
	}
	return out
}

// NotTested lists the applicable kinds of drill that have not passed in the given results. It
// returns one line in the form "component: kinds" for each cluster, the witness cluster and the
// alerting, unless all of its kinds have passed. Dry runs do not count as tests.
func NotTested(s *witness.State, results []*drill.Result) (out []string) {
	// The keys are a cluster and a kind of drill. The cluster "" stands for any result of that
	// kind.
	hasRun, passed := map[[2]string]bool{}, map[[2]string]bool{}
	for _, r := range results {
		for _, cluster := range append([]string{""}, r.Clusters...) {
			key := [2]string{cluster, r.Kind}
			hasRun[key] = hasRun[key] || r.HasRun()
			passed[key] = passed[key] || r.Outcome == drill.Passed
		}
	}
	addUntested := func(component, cluster string, kinds ...string) {
		var untested []string
		for _, kind := range kinds {
			key := [2]string{cluster, kind}
			switch {
			case passed[key]:
			case hasRun[key]:
				untested = append(untested, kind+" (ran, but never passed)")
			default:
				untested = append(untested, kind)
			}
		}
		if len(untested) > 0 {
			out = append(out, component+": "+strings.Join(untested, ", "))
		}
	}
	for name, c := range s.Clusters() {
		kinds := []string{drill.KindSwitchover, drill.KindRestore}
		if c.Traits().SinglePrimary {
			kinds = []string{drill.KindSwitchover, drill.KindFenceTest, drill.KindRestore}
		}
		addUntested("cluster "+name, name, kinds...)
	}
	addUntested("witness cluster", "", drill.KindWitnessLoss)
	addUntested("on-call alerting", "", drill.KindAlert)
	return out
}

func hexDigest(data []byte) string { return fmt.Sprintf("%x", sha256.Sum256(data)) }
