package entry

import (
	"fmt"

	"github.com/quorate/quorate/witness/message"
)

// MaxFeatureLevel is the highest feature level that this version supports. A release increases it by one if it
// adds a command, adds a field to a command or to the configuration, or changes how a command is applied.
//
// The state has its own level, and no command above that level enters the Raft log. The leader raises
// the level of the state when every witness supports the new one. Two consecutive releases can therefore
// run together during a rolling upgrade.
const MaxFeatureLevel = 1

// FeatureGated is implemented by a command that an older release would not understand.
type FeatureGated interface {
	// RequiredLevel returns the feature level that introduced the command, or the newest field that is set.
	RequiredLevel() int
}

// MustSupportLevel stops a witness that was replaced by an older version.
func MustSupportLevel(level int) {
	if level > MaxFeatureLevel {
		panic(fmt.Sprintf("witness: the Raft log uses feature level %d, but this version supports only level %d. "+
			"A newer version of Quorate wrote the log. Upgrade this witness", level, MaxFeatureLevel))
	}
}

// Bootstrap names the witness cluster; it is the first entry of a log.
type Bootstrap struct {
	ClusterID uint64 `json:"id"`
	Level     int    `json:"level,omitempty"` // of its founders; see Level
}

func (Bootstrap) CommandName() string { return "bootstrap" }

// FeatureLevelCmd raises the feature level of the state. Only a leader proposes it,
// after every witness has said that it knows that level.
type FeatureLevelCmd struct {
	Level int `json:"level"`
}

func (FeatureLevelCmd) CommandName() string { return "level" }

func (tx *Tx) raiseLevel(c FeatureLevelCmd) {
	if c.Level <= tx.State.FeatureLevel {
		return
	}
	MustSupportLevel(c.Level)
	tx.State.FeatureLevel = c.Level
	tx.Emit(Event{Kind: "level", Message: message.New("log.feature-level", "level", c.Level)})
}

func (tx *Tx) bootstrap(c Bootstrap) {
	if tx.State.ClusterID != 0 {
		return
	}
	MustSupportLevel(c.Level)
	tx.State.ClusterID, tx.State.FeatureLevel = c.ClusterID, c.Level
	tx.StartChain()
	tx.Emit(Event{
		Kind:    "bootstrap",
		Message: message.New("log.bootstrap", "id", fmt.Sprintf("%016x", c.ClusterID)),
	})
}

// Commands are those about the log itself.
var Commands = []Handler[*Tx]{
	NewHandler((*Tx).bootstrap),
	NewHandler((*Tx).raiseLevel),
	NewHandler((*Tx).touch),
	NewHandler((*Tx).skipped),
}
