package trail

import "testing"

// TestArchiveOnASmallDisk checks that the default size limit fits the disk. An appliance's archive
// could once grow to twice the size of its disk, which left no space for the Raft log.
func TestArchiveOnASmallDisk(t *testing.T) {
	for _, c := range []struct {
		set   int64
		disk  uint64
		known bool
		want  int64
	}{
		{0, 512 << 20, true, 128 << 20},
		{0, 1 << 40, true, 0},
		{0, 0, false, 0},
		{300, 512 << 20, true, 300 << 20},
	} {
		if got := (&Config{MaxMiB: c.set}).maxBytes(0, c.disk, c.known); got != c.want {
			t.Errorf("%+v: %d", c, got)
		}
	}
}
