package witness

import (
	"slices"
	"time"
)

// ConfigPart is a piece of a change of the configuration. It has no effect until a [Configure] brings
// the last one; see [State.ConfigEntries].
type ConfigPart struct {
	ID     string     `json:"id"`               // of the change
	Base   uint64     `json:"base,omitempty"`   // the version that is edited; 0 = none was ever set
	Number int        `json:"number,omitempty"` // how many parts came before
	Edit   ConfigEdit `json:"edit"`
}

func (ConfigPart) kind() string { return "config-part" }

// configChanges is what a state knows of changes by their ids. Its lists are replaced, never changed.
type configChanges struct {
	Drafts []configDraft   `json:"config_drafts,omitempty"` // the one that has waited longest first
	Taken  []configReceipt `json:"config_taken,omitempty"`  // the latest ones that took effect
}

type configDraft struct {
	ID    string       `json:"id"`
	At    Time         `json:"at"` // of its latest part
	Edits []ConfigEdit `json:"edits"`
}

type configReceipt struct {
	ID      string `json:"id"`
	Version uint64 `json:"version"`
}

const (
	maxDrafts    = 4
	maxParts     = 512         // of one change: the largest file that is read, with its secrets sealed
	draftTime    = time.Minute // without a further part: its author has given up
	keepReceipts = 256
)

// partsBefore returns the parts that have come of the change that p belongs to.
func (s *State) partsBefore(p *ConfigPart) (edits []ConfigEdit, err *Error) {
	for _, d := range s.changes.Drafts {
		if d.ID == p.ID {
			edits = d.Edits
		}
	}
	switch {
	case !goodName(p.ID) || p.Number < 0 || p.Number >= maxParts:
		return nil, errorf(CodeInvalid, "a change of the configuration has an id and at most %d parts: apply fewer files at a time", maxParts)
	case p.Base != s.ConfigVersion:
		return nil, s.staleBase(p.Base)
	case p.Number > len(edits):
		return nil, errorf(CodeConflict, "the first parts of this configuration were dropped after a long wait, so nothing is applied: apply again")
	}
	return slices.Clip(edits), nil
}

func (s *State) staleBase(base uint64) *Error {
	return errorf(CodeConflict, "the configuration is at version %d, yours is based on %d: look at `witnessctl apply --dry-run` and apply again", s.ConfigVersion, base)
}

func (a *applier) configPart(p ConfigPart) {
	edits, err := a.s.partsBefore(&p)
	switch {
	case err != nil:
		a.res.Err = err
	case p.Number < len(edits): // it came twice
	case p.Number == 0 && len(a.s.changes.Drafts) >= maxDrafts:
		a.res.Err = errorf(CodeExhausted, "%d large configurations are on their way already, so nothing is applied: apply again in a minute", maxDrafts)
	default:
		a.dropDraft(p.ID)
		a.s.changes.Drafts = append(a.s.changes.Drafts, configDraft{p.ID, a.s.Now, append(edits, p.Edit)})
	}
}

// configureEdited puts a change together, and applies it as if it had come whole.
func (a *applier) configureEdited(c Configure) {
	p, taken := c.Last, a.s.changes.Taken
	if i := slices.IndexFunc(taken, func(r configReceipt) bool { return r.ID == p.ID }); i >= 0 {
		a.res.ID = taken[i].Version
		return
	}
	edits, err := a.s.partsBefore(p)
	a.dropDraft(p.ID)
	if err != nil {
		a.res.Err = err
		return
	}
	var fits bool
	if c.Config, fits = c.Config.edited(a.s.Config, append(edits, p.Edit)); !fits || p.Number != len(edits) {
		a.res.Err = errorf(CodeInvalid, "that is no change of configuration version %d, so nothing is applied", p.Base)
		return
	}
	a.e.Cmd = c // a refusal tells of all that was asked for
	if a.configure(c); a.res.Err == nil {
		a.s.changes.Taken = append(slices.Clone(taken[max(0, len(taken)-keepReceipts+1):]), configReceipt{p.ID, a.res.ID})
	}
}

func (a *applier) dropDraft(id string) {
	a.s.changes.Drafts = slices.DeleteFunc(slices.Clone(a.s.changes.Drafts), func(d configDraft) bool { return d.ID == id })
}

// forgetDrafts drops the parts of changes that will not be finished.
func (a *applier) forgetDrafts(before *State) {
	if a.s.ConfigVersion != before.ConfigVersion || a.s.Life != before.Life {
		a.s.changes.Drafts = nil
	}
	if d := a.s.changes.Drafts; len(d) > 0 && a.s.Now-d[0].At > draftTime {
		a.dropDraft(d[0].ID)
	}
}
