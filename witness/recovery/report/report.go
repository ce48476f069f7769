// Package report makes the report of an execution, and that of a year of drills: JSON that witnesses sign, and one HTML file that
// has this JSON in it and follows from it byte for byte.
//
// Start at [Make]. [Notary] collects the signatures, [Verify] checks a file without any witness. docs/guides/drills.md is the page.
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

// FormatVersion is the version of the JSON and of the signature block. The rest of the HTML can change freely.
const FormatVersion = 1

// Report is what is signed. It has one of Execution and Year.
type Report struct {
	Format         int       `json:"quorate_report"`
	WitnessCluster string    `json:"witness_cluster"`
	FeatureLevel   int       `json:"feature_level"`
	Head           AuditHead `json:"head"`

	// HTMLHash is the hexadecimal SHA-256 of the HTML file up to its signature block.
	HTMLHash string `json:"html_sha256"`

	Result    *drill.Result       `json:"result,omitempty"` // of an execution that is no drill too
	Execution *recovery.Execution `json:"execution,omitempty"`
	Objective string              `json:"objective,omitempty"` // that of its kind
	Sites     map[string][]string `json:"sites,omitempty"`     // by cluster, as declared when the report was made
	Earlier   []*drill.Result     `json:"earlier,omitempty"`   // the last of the same drill, or of the same plan and mode
	Trend     *drill.Trend        `json:"trend,omitempty"`     // of those

	Year      int             `json:"year,omitempty"`
	Drills    []Summary       `json:"drills,omitempty"`
	Results   []*drill.Result `json:"results,omitempty"`
	NotTested []string        `json:"not_tested,omitempty"`

	Notes []drill.Note `json:"notes,omitempty"`

	// Topology is of the moment at which the report is made.
	Topology *topology.Map `json:"topology,omitempty"`
}

// AuditHead is the newest event when the report was asked for. Its hash covers all before it, so a report cannot be dated back.
type AuditHead struct {
	Seq   uint64 `json:"seq"`
	Index uint64 `json:"index"` // of the log; a key that was retired before it does not count
	Hash  string `json:"hash"`
	Wall  int64  `json:"wall"` // Unix milliseconds
}

// Summary is one drill over some time.
type Summary struct {
	Drill string      `json:"drill"`
	Kind  string      `json:"kind"`
	Trend drill.Trend `json:"trend"`
}

// Options names a report: that of an execution, or of a year (UTC).
type Options struct {
	Execution uint64 `json:"execution,omitempty"`
	Year      int    `json:"year,omitempty"`
	Head      uint64 `json:"head"` // see Head
}

const earlier = 10

// Build returns a report. It follows from the state alone, so witnesses that agree make the same bytes.
func Build(s *witness.State, w Options) (*Report, error) {
	r, err := facts(s, w)
	if err != nil {
		return r, err
	}
	var wish topology.MapOptions
	if r.Execution != nil {
		wish.Clusters = slices.DeleteFunc(r.Execution.Clusters(), func(name string) bool { return s.Config.Cluster(name) == nil })
	}
	for _, g := range s.Signers() { // who has a vote, and who is heard, is not in the state
		if g.ActiveKey() != nil && s.WitnessRemovalIndex(g.Node) == 0 {
			wish.Witnesses = append(wish.Witnesses, membership.WitnessInfo{Name: g.Node, Alive: true, Voter: true})
		}
	}
	m, err := topology.Analyze(s.Config).BuildMap(s, wish)
	if err != nil {
		return nil, err
	}
	r.Topology = &m
	encoded, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	body, err := render(encoded)
	r.HTMLHash = hexDigest(body)
	return r, err
}

// facts returns a report without its map and its HTML hash.
func facts(s *witness.State, w Options) (*Report, error) {
	r := &Report{Format: FormatVersion, WitnessCluster: fmt.Sprintf("%016x", s.ClusterID), FeatureLevel: s.FeatureLevel, Year: w.Year}
	for _, ev := range s.Events(w.Head) {
		r.Head = AuditHead{ev.Seq, ev.Index, ev.Hash, ev.Wall}
		break
	}
	if r.Head.Seq != w.Head || r.Head.Hash == "" {
		return nil, entry.Errorf(entry.CodeConflict, "cannot generate the report, because event %d is not in this witness's audit log. Try again", w.Head)
	}
	if w.Year != 0 {
		r.Results = ResultsInYear(s.Drills.Results(""), w.Year)
		r.Drills, r.NotTested = Summaries(s, r.Results), NotTested(s, r.Results)
		for _, result := range r.Results {
			r.Notes = append(r.Notes, slices.DeleteFunc(s.Drills.Notes(result.ID), func(n drill.Note) bool { return n.Preconfigured })...)
		}
		return r, nil
	}
	e := s.State.Execution(w.Execution)
	switch run := s.Drills.Running; {
	case e == nil:
		return nil, entry.Errorf(entry.CodeNotFound, "execution %d does not exist or is no longer stored. For older drill results, use `witnessctl report --year YEAR`", w.Execution)
	case e.IsOpen() || run != nil && run.Execution == e.ID || e.LastEvent > w.Head:
		return nil, entry.Errorf(entry.CodeConflict, "execution %d has no report yet, because it has not finished. Run `witnessctl execution show %[1]d` to see its progress", e.ID)
	}
	r.Execution, r.Result, r.Notes, r.Sites = e, resultOf(s, e), s.Drills.Notes(e.ID), map[string][]string{}
	r.Objective = textutil.OrDefault(drill.KindOf(r.Result.Kind).Objective, "every step succeeds, and every cluster meets its RTO and RPO")
	for _, name := range e.Clusters() {
		if spec := s.Config.Cluster(name); spec != nil {
			for _, m := range spec.Members {
				r.Sites[name] = append(r.Sites[name], m.Name+" at "+textutil.OrDefault(s.State.LocateMember(spec, m.Name).Site, "an unspecified site"))
			}
		}
	}
	if e.Drill != "" {
		r.Earlier = slices.DeleteFunc(s.Drills.Results(e.Drill), func(o *drill.Result) bool { return o.ID >= e.ID })
	}
	for id, o := range s.State.Executions() {
		if e.Drill == "" && id < e.ID && o.Plan == e.Plan && o.Mode == e.Mode && !o.IsOpen() {
			r.Earlier = append(r.Earlier, resultOf(s, o))
		}
	}
	if r.Earlier = r.Earlier[max(0, len(r.Earlier)-earlier):]; len(r.Earlier) > 0 {
		r.Trend = new(drill.TrendOf(r.Earlier))
	}
	return r, nil
}

func resultOf(s *witness.State, e *recovery.Execution) *drill.Result {
	if r := s.Drills.Result(e.ID); r != nil {
		return r
	}
	r := &drill.Result{ID: e.ID, Drill: e.Drill, Kind: e.Mode, Clusters: e.Clusters(), Wall: e.Wall}
	if spec := s.Config.Drill(e.Drill); spec != nil { // a dry run that a later one stands for
		r.Kind = spec.Kind
	}
	r.Outcome, r.Reason = drill.Evaluate(e)
	r.Metrics, _ = e.Metrics()
	return r
}

// ResultsInYear returns the results of a year, in UTC.
func ResultsInYear(all []*drill.Result, year int) []*drill.Result {
	return slices.DeleteFunc(slices.Clone(all), func(r *drill.Result) bool { return time.UnixMilli(r.Wall).UTC().Year() != year })
}

// Summaries returns one for each drill that is declared or has one of some results, by name.
func Summaries(s *witness.State, results []*drill.Result) (out []Summary) {
	kinds, own := map[string]string{}, map[string][]*drill.Result{}
	for _, r := range results {
		kinds[r.Drill], own[r.Drill] = r.Kind, append(own[r.Drill], r)
	}
	for _, spec := range s.Config.Drills {
		kinds[spec.Name] = spec.Kind
	}
	for _, name := range textutil.SortedKeys(kinds) {
		out = append(out, Summary{name, kinds[name], drill.TrendOf(own[name])})
	}
	return out
}

// NotTested says what none of some results has tried, or has tried and never passed. A dry run tests nothing.
func NotTested(s *witness.State, results []*drill.Result) (out []string) {
	held, passed := map[[2]string]bool{}, map[[2]string]bool{}
	for _, r := range results {
		for _, cluster := range append([]string{""}, r.Clusters...) {
			key := [2]string{cluster, r.Kind}
			held[key], passed[key] = held[key] || r.HasRun(), passed[key] || r.Outcome == drill.Passed
		}
	}
	look := func(what, cluster string, kinds ...string) {
		var lacks []string
		for _, kind := range kinds {
			if key := [2]string{cluster, kind}; !passed[key] {
				lacks = append(lacks, kind+textutil.Either(held[key], " (ran, but never passed)", ""))
			}
		}
		if len(lacks) > 0 {
			out = append(out, what+": "+strings.Join(lacks, ", "))
		}
	}
	for name, c := range s.Clusters() {
		look("cluster "+name, name, textutil.Either(c.Traits().SinglePrimary, []string{drill.KindSwitchover, drill.KindFenceTest, drill.KindRestore}, []string{drill.KindSwitchover, drill.KindRestore})...)
	}
	look("witness cluster", "", drill.KindWitnessLoss)
	look("on-call alerting", "", drill.KindAlert)
	return out
}

func hexDigest(data []byte) string { return fmt.Sprintf("%x", sha256.Sum256(data)) }
