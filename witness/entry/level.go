package entry

import (
	"fmt"

	"github.com/quorate/quorate/witness/message"
)

// MaxFeatureLevel is the highest feature level that this version supports. A release increases it
// by one if it adds a command, adds a field to a command or to the configuration, or changes how a
// command is applied.
//
// The state has its own level, and no command above that level enters the Raft log. The leader
// raises the level of the state when every witness supports the new one. Two consecutive releases
// can therefore run together during a rolling upgrade.
const MaxFeatureLevel = 1

// FeatureGated is implemented by a command that an older release would not understand.
type FeatureGated interface {
	// RequiredLevel returns the feature level that introduced the command, or the newest field that
	// is set.
	RequiredLevel() int
}

// MustSupportLevel panics if level is above [MaxFeatureLevel]. This stops a witness that was
// downgraded to a version that cannot apply its Raft log.
func MustSupportLevel(level int) {
	if level > MaxFeatureLevel {
		panic(fmt.Sprintf("the Raft log uses feature level %d, but this version supports only level %d. A newer "+
			"version of Quorate wrote the log. Upgrade this witness", level, MaxFeatureLevel))
	}
}

// Bootstrap is the first command in a Raft log. It sets the ID of the witness cluster.
type Bootstrap struct {
	ClusterID uint64 `json:"id"`
	// The feature level of the founding witnesses. See [MaxFeatureLevel].
	Level int `json:"level,omitempty"`
}

// CommandName implements [Command].
func (Bootstrap) CommandName() string { return "bootstrap" }

// FeatureLevelCmd raises the feature level of the state. Only a leader proposes it, after every
// witness has reported that it supports that level.
type FeatureLevelCmd struct {
	Level int `json:"level"`
}

// CommandName implements [Command].
func (FeatureLevelCmd) CommandName() string { return "level" }

// raiseFeatureLevel applies a [FeatureLevelCmd]. The level never decreases.
func (tx *Tx) raiseFeatureLevel(c FeatureLevelCmd) {
	if c.Level <= tx.State.FeatureLevel {
		return
	}
	MustSupportLevel(c.Level)
	tx.State.FeatureLevel = c.Level
	tx.Emit(Event{Kind: "level", Message: message.New("log.feature-level", "level", c.Level)})
}

// applyBootstrap sets the ID and feature level of a new witness cluster, and starts the hash chain
// of its events. It does nothing if the cluster already has an ID.
func (tx *Tx) applyBootstrap(c Bootstrap) {
	if tx.State.ClusterID != 0 {
		return
	}
	MustSupportLevel(c.Level)
	tx.State.ClusterID = c.ClusterID
	tx.State.FeatureLevel = c.Level
	tx.StartChain()
	tx.Emit(Event{
		Kind:    "bootstrap",
		Message: message.New("log.bootstrap", "id", fmt.Sprintf("%016x", c.ClusterID)),
	})
}

// Commands lists the handlers of the commands that concern the log itself.
var Commands = []Handler[*Tx]{
	NewHandler((*Tx).applyBootstrap),
	NewHandler((*Tx).raiseFeatureLevel),
	NewHandler((*Tx).applyNoop),
	NewHandler((*Tx).applySkipped),
}
