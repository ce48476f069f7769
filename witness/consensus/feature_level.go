package consensus

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/entry"
)

// maxFeatureLevelAge is how recent a witness's report of its supported feature level must be. A
// witness can be downgraded while it is out of contact.
const maxFeatureLevelAge = 3 * helloInterval

// EndVersionTrial confirms that this witness will not be downgraded to the previous version, so
// that the feature level may rise. See [Options.VersionOnTrial].
func (n *Node) EndVersionTrial() { n.trial.Store(false) }

// supportedFeatureLevel returns the highest feature level that this witness can promise to support
// from now on. The feature level determines which commands may be written to the Raft log. While
// the version is on trial, which means that the witness may still be downgraded, the result does
// not exceed the current level of the cluster.
//
// A level cannot be lowered again. Its entries stay in the log, and a version that does not know
// them stops at the first one.
func (n *Node) supportedFeatureLevel() int {
	if n.trial.Load() {
		return min(n.State().FeatureLevel, *n.opts.level)
	}
	return *n.opts.level
}

// raiseFeatureLevel makes the leader raise the cluster's feature level to the highest one that
// every witness, voting or not, has recently reported to support.
func (n *Node) raiseFeatureLevel(ctx context.Context) {
	current := n.State().FeatureLevel
	if current >= n.supportedFeatureLevel() || !n.IsLeader() {
		return
	}
	common := n.supportedFeatureLevel()
	// A majority is not enough, because every witness applies every entry.
	for _, peer := range n.Witnesses() {
		if time.Since(peer.LastContact) > maxFeatureLevelAge {
			return // This witness may be running an older version by now.
		}
		common = min(common, peer.FeatureLevel)
	}
	if common <= current {
		return
	}
	if _, err := n.ProposeLocal(ctx, entry.FeatureLevelCmd{Level: common}); err != nil {
		n.opts.Log.Info("all witnesses are upgraded, but the new features cannot be enabled yet. "+
			"The witness retries automatically",
			"feature_level", common, "err", backgroundCause(err))
	}
}

// featureNotEnabledError returns the error for a command that needs a higher feature level than the
// cluster uses. The message names the witnesses that must be upgraded.
func (n *Node) featureNotEnabledError(need, current int) error {
	var behind []string
	for _, peer := range n.Witnesses() {
		if peer.FeatureLevel < need {
			behind = append(behind, peer.Name)
		}
	}
	advice := "All witnesses support the feature, and it is about to be enabled. Try again in a few seconds"
	if len(behind) > 0 {
		advice = "These witnesses are outdated or unreachable: " + strings.Join(behind, ", ") +
			". Upgrade or reconnect them"
	}
	return &entry.Error{
		Code: entry.CodeRefused,
		Rule: "upgrade.level",
		Msg: fmt.Sprintf("this change uses a feature that the witnesses have not enabled yet. It needs feature level "+
			"%d, but the witnesses use level %d. %s", need, current, advice),
	}
}

// versionTooOldError returns the error for a joining witness that does not support the cluster's
// feature level.
func versionTooOldError(name string, level, current int) error {
	return &entry.Error{Code: entry.CodeRefused, Rule: "upgrade.level", Msg: fmt.Sprintf(
		"witness %q runs a Quorate version that is too old to join. "+
			"It supports only feature level %d, but the witness cluster uses level %d. Upgrade it and try again",
		name, level, current)}
}
