package consensus

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/entry"
)

// levelHeard is how fresh the word of a witness must be that it knows a feature
// level: a version can be replaced by an older one while it is silent.
const levelHeard = 3 * helloEvery

// EndVersionTrial ends the trial of this version.
func (n *Node) EndVersionTrial() { n.trial.Store(false) }

// level is what this witness can promise to understand from now on.
//
// A level cannot be lowered again: its entries stay in the log, and a version that does
// not know them stops at the first one.
func (n *Node) level() int {
	if n.trial.Load() {
		return min(n.State().FeatureLevel, *n.opts.level)
	}
	return *n.opts.level
}

// raiseLevel lets the leader raise the feature level of the state when every
// witness, with a vote or without, knows the next one.
func (n *Node) raiseLevel(ctx context.Context) {
	now := n.State().FeatureLevel
	if now >= n.level() || !n.IsLeader() {
		return
	}
	common := n.level()
	// All, not a majority: every member applies every entry.
	for _, m := range n.Witnesses() {
		if time.Since(m.LastContact) > levelHeard {
			return // it may be an old one
		}
		common = min(common, m.FeatureLevel)
	}
	if common <= now {
		return
	}
	if _, err := n.ProposeLocal(ctx, entry.FeatureLevelCmd{Level: common}); err != nil {
		n.opts.Log.Info("all witnesses are upgraded, but the new features cannot be enabled yet. This will be retried", "level", common, "err", err)
	}
}

// notYet refuses what some witness would not understand.
func (n *Node) notYet(need, now int) error {
	var behind []string
	for _, m := range n.Witnesses() {
		if m.FeatureLevel < need {
			behind = append(behind, m.Name)
		}
	}
	who := "All witnesses support the feature, and it is about to be enabled. Try again in a few seconds"
	if len(behind) > 0 {
		who = "Upgrade these witnesses, or check that they are reachable: " + strings.Join(behind, ", ")
	}
	return &entry.Error{Code: entry.CodeRefused, Rule: "upgrade.level", Msg: fmt.Sprintf("this change uses a feature that the witnesses have not enabled yet. "+
		"It needs feature level %d, but the witnesses use level %d. %s", need, now, who)}
}

func tooOld(name string, level, now int) error {
	return &entry.Error{Code: entry.CodeRefused, Rule: "upgrade.level", Msg: fmt.Sprintf(
		"witness %q runs a Quorate version that is too old to join. "+
			"It supports only feature level %d, but the witness cluster uses level %d. Upgrade it and try again", name, level, now)}
}
