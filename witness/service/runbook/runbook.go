// Package runbook generates the runbook of a business service from the replicated state. It changes
// nothing, and no failover depends on it.
//
// A runbook is printed long before it is used. Its manual steps therefore depend only on the
// configuration, and never on which member is the primary.
//
// Start reading at [Build]. content.go defines what a sign-off covers, and the files procedures*.go
// contain the manual steps. The user guide is docs/guides/service-runbooks.md.
package runbook

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/service"
	"github.com/quorate/quorate/witness/service/status"
	"github.com/quorate/quorate/witness/service/whatif"
	"github.com/quorate/quorate/witness/topology"
)

// Document is a runbook. Its texts are not escaped, except that each command is escaped for a shell.
type Document struct {
	Service     string    `json:"service"`
	GeneratedAt time.Time `json:"generated_at"`
	SignOff     SignOff   `json:"sign_off"`
	Sections    []Section `json:"sections"`
}

// Section is a heading with the content that follows it.
type Section struct {
	Heading    string  `json:"heading"`
	Subsection bool    `json:"subsection,omitempty" doc:"true if this is a subsection; it belongs to the nearest top-level section before it"`
	Blocks     []Block `json:"blocks,omitempty"`
	Steps      []Step  `json:"steps,omitempty" doc:"the manual steps of this section, displayed as a numbered list after 'blocks'"`
}

// Block is one element of a section. Exactly one field is set.
type Block struct {
	Text    string          `json:"text,omitempty"`
	Warning string          `json:"warning,omitempty"`
	Table   *Table          `json:"table,omitempty"`
	Diagram *topology.Shape `json:"diagram,omitempty"`
}

// Table has the same number of cells in its head and in each row.
type Table struct {
	Head []string   `json:"head"`
	Rows [][]string `json:"rows"`
}

// Step is one manual step.
type Step struct {
	Text         string    `json:"text"`
	Precondition string    `json:"precondition,omitempty" doc:"what must be true before a dangerous command is run"`
	Commands     []Command `json:"commands,omitempty"`
}

// Command is one line for a shell.
type Command struct {
	When string `json:"when,omitempty" doc:"the condition for running this command, such as 'If the plan is still running'. Absent if there is no condition"`
	Line string `json:"line"`
}

// Input holds everything from which a runbook is built.
type Input struct {
	State *witness.State
	// Service must be configured in State, and the user must be allowed to view it.
	Service *service.Spec
	// CanRead reports whether the user may read about a cluster or a host, or about everything if
	// both names are empty.
	CanRead func(cluster, host string) bool
	Now     time.Time

	Status    *status.Evaluator
	WhatIf    *whatif.Analyzer
	Topology  *topology.Analysis
	Witnesses []membership.WitnessInfo
}

// builder appends sections to a document.
type builder struct {
	Input
	config *witness.Config
	doc    *Document
	view   status.View
	// dependencies holds all direct and indirect dependencies of the service, in start order.
	dependencies []service.Component
	clusters     []string
}

// Build returns the runbook of a service. It returns an error if ctx ends first.
func Build(ctx context.Context, in Input) (*Document, error) {
	cfg := in.State.Config
	b := &builder{
		Input:        in,
		config:       cfg,
		view:         in.Status.View(in.Service),
		dependencies: cfg.ServiceGraph().Dependencies(service.KindService.Named(in.Service.Name)),
		doc: &Document{
			Service:     in.Service.Name,
			GeneratedAt: in.Now.UTC().Truncate(time.Second),
			SignOff:     CompareWithSignOff(in.State, in.Service, in.CanRead),
		},
	}
	b.clusters = service.NamesOf(service.KindCluster, b.dependencies)
	b.addSummary()
	b.addContacts()
	b.addObjectives()
	if err := b.addDependencies(); err != nil {
		return nil, err
	}
	if err := b.addAutomaticBehavior(ctx); err != nil {
		return nil, err
	}
	b.addManualSteps()
	b.addRollback()
	b.addLastDrills()
	b.addSignOff()
	return b.doc, nil
}

// canReadAll reports whether a user may read each of the clusters.
func canReadAll(canRead func(cluster, host string) bool, clusters []string) bool {
	return !slices.ContainsFunc(clusters, func(name string) bool { return !canRead(name, "") })
}

func (b *builder) addSection(heading string) {
	b.doc.Sections = append(b.doc.Sections, Section{Heading: heading})
}

func (b *builder) addSubsection(format string, args ...any) {
	b.doc.Sections = append(b.doc.Sections, Section{Heading: fmt.Sprintf(format, args...), Subsection: true})
}

func (b *builder) lastSection() *Section { return &b.doc.Sections[len(b.doc.Sections)-1] }

func (b *builder) addBlock(block Block) {
	b.lastSection().Blocks = append(b.lastSection().Blocks, block)
}

// addText adds a paragraph. The format must not start with a verb such as %s, because Markdown
// gives more characters a meaning at the start of a line.
func (b *builder) addText(format string, args ...any) {
	b.addBlock(Block{Text: fmt.Sprintf(format, args...)})
}

func (b *builder) addWarning(format string, args ...any) {
	b.addBlock(Block{Warning: fmt.Sprintf(format, args...)})
}

// addTable adds an empty table, and returns it so that the caller can add the rows.
func (b *builder) addTable(head ...string) *Table {
	table := &Table{Head: head, Rows: [][]string{}}
	b.addBlock(Block{Table: table})
	return table
}

func (t *Table) addRow(cells ...string) { t.Rows = append(t.Rows, cells) }

func (b *builder) addStep(text string, commands ...Command) {
	b.addDangerousStep(text, "", commands...)
}

func (b *builder) addDangerousStep(text, precondition string, commands ...Command) {
	step := Step{Text: text, Precondition: precondition, Commands: commands}
	b.lastSection().Steps = append(b.lastSection().Steps, step)
}

func formatTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }
