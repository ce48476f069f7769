//go:build integration

package patronistack

import "testing"

func TestAutobase(t *testing.T) { testLayout(t, autobase) }
func TestPigsty(t *testing.T)   { testLayout(t, pigsty) }
func TestPercona(t *testing.T)  { testLayout(t, percona) }

// testLayout moves a layout from etcd to the witnesses under load, and then changes its primary by
// switchovers and by a failover.
func testLayout(t *testing.T, l *layout) {
	s := newStack(t, l)
	if !t.Run("adoption", s.adoptUnderLoad) {
		return
	}
	s.configureEndpoints(t)
	if t.Run("switchovers", s.switchOverUnderLoad) && t.Run("session pooling", s.switchOverWithSessionPooling) {
		t.Run("failover", s.failOver)
	}
}
