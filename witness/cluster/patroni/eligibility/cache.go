package eligibility

import (
	"hash/crc32"
	"sync/atomic"
)

// These limits bound the memory of a [parseCache].
const (
	cacheSlots         = 64
	maxCachedValueSize = 16 << 10
)

// The rules read the same keys about ten times in one evaluation of a cluster.
var (
	settingsCache = parseCache[Settings]{parse: parseSettings}
	syncCache     = parseCache[Sync]{parse: parseSync}
	failsafeCache = parseCache[map[string]bool]{parse: parseFailsafe}
	memberCache   = parseCache[Member]{parse: parseMember}
)

// parseCache keeps the latest results of a pure function. A result is reused only for an identical
// value, so the cache cannot affect a decision. It is safe for concurrent use.
type parseCache[T any] struct {
	parse func(value []byte) T
	slots [cacheSlots]atomic.Pointer[parsedValue[T]]
}

type parsedValue[T any] struct {
	value  string
	result T
}

// get returns the parsed value. The caller must not modify the maps and slices in the result.
func (c *parseCache[T]) get(value []byte) T {
	if len(value) > maxCachedValueSize {
		return c.parse(value)
	}
	slot := &c.slots[crc32.ChecksumIEEE(value)%cacheSlots]
	if cached := slot.Load(); cached != nil && cached.value == string(value) {
		return cached.result
	}
	result := c.parse(value)
	slot.Store(&parsedValue[T]{string(value), result})
	return result
}
