//go:build integration

package stacks

import "testing"

func TestAutobase(t *testing.T) { testLayout(t, autobase) }
func TestPigsty(t *testing.T)   { testLayout(t, pigsty) }
func TestPercona(t *testing.T)  { testLayout(t, percona) }

// testLayout adopts a layout from etcd under load.
func testLayout(t *testing.T, l *layout) {
	t.Run("adoption", newStack(t, l).adoptUnderLoad)
}
