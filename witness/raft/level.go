package raft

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

// Settled ends the trial of this version.
func (n *Node) Settled() { n.trial.Store(false) }

// level is what this witness can promise to understand from now on.
//
// A level cannot be lowered again: its entries stay in the log, and a version that does
// not know them stops at the first one.
func (n *Node) level() int {
	if n.trial.Load() {
		return min(n.State().Level, *n.opts.level)
	}
	return *n.opts.level
}

// raiseLevel lets the leader raise the feature level of the state when every
// witness, with a vote or without, knows the next one.
func (n *Node) raiseLevel(ctx context.Context) {
	now := n.State().Level
	if now >= n.level() || !n.IsLeader() {
		return
	}
	common := n.level()
	// All, not a majority: every member applies every entry.
	for _, m := range n.Members() {
		if time.Since(m.Heard) > levelHeard {
			return // it may be an old one
		}
		common = min(common, m.Level)
	}
	if common <= now {
		return
	}
	if _, err := n.ProposeLocal(ctx, entry.LevelCmd{Level: common}); err != nil {
		n.opts.Log.Info("the feature level is not raised yet", "level", common, "err", err)
	}
}

// notYet refuses what some witness would not understand.
func (n *Node) notYet(need, now int) error {
	var behind []string
	for _, m := range n.Members() {
		if m.Level < need {
			behind = append(behind, m.Name)
		}
	}
	who := "all witnesses know it, and the leader is about to say so: repeat this in some seconds"
	if len(behind) > 0 {
		who = strings.Join(behind, ", ") + " must be upgraded first, or has not been heard"
	}
	return &entry.Error{Code: entry.CodeRefused, Rule: "upgrade.level", Msg: fmt.Sprintf("this needs feature level %d, and the witnesses use %d: %s", need, now, who)}
}

func tooOld(name string, level, now int) error {
	return &entry.Error{Code: entry.CodeRefused, Rule: "upgrade.level", Msg: fmt.Sprintf(
		"witness %q runs a version that knows feature level %d, and the witnesses use %d: upgrade it, then repeat", name, level, now)}
}
