package eligibility

import (
	"fmt"
	"testing"
)

// TestCacheNeverMixesUpValues uses more values than there are slots, and reuses one buffer for them.
func TestCacheNeverMixesUpValues(t *testing.T) {
	var value []byte
	for i := range 20 * cacheSlots {
		position := int64(i % (4 * cacheSlots))
		value = fmt.Appendf(value[:0], `{"xlog_location": %d}`, position)
		var c Cluster
		c.SetKey("members/a", value)
		c.SetKey("members/b", value)
		for j, name := range []string{"a", "b"} {
			if m := c.Members[j]; m.Name != name || m.Position != position {
				t.Fatalf("%s gave %+v for member %s", value, m, name)
			}
		}
	}
}
