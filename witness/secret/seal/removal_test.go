package seal

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/membership"
)

func TestRemovalReplacesTheDataKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster("w1", "w2", "w3")
		w1, w2, w3 := c.startKeyManager(t, "w1"), c.startKeyManager(t, "w2"), c.startKeyManager(t, "w3")
		c.applyTestConfig(t, w1)
		time.Sleep(time.Minute)
		before := must.Get(w3.DeriveKey("gossip"))(t)
		c.Must(t, membership.RecordChange{Op: membership.OpRemove, Name: "w3"})
		time.Sleep(time.Minute)
		must.Equal(t, c.State().DataKeyVersion(), 2)
		if _, err := w3.DeriveKey("gossip"); err == nil || canRead(w3, "bmc1", "password", plainText) {
			t.Error("the removed witness has the new data key")
		}
		after := must.Get(w1.DeriveKey("gossip"))(t)
		if bytes.Equal(before, after) || !bytes.Equal(after, must.Get(w2.DeriveKey("gossip"))(t)) {
			t.Error("the members do not share a new gossip key")
		}
	})
}
