//go:build linux

package pid1

import (
	"testing"

	"github.com/quorate/quorate/test/must"
)

func TestMemoryLimitFollowsTheAvailableMemory(t *testing.T) {
	for meminfo, want := range map[string]int{
		"MemTotal:         204652 kB\nMemAvailable:      92160 kB\nBuffers: 0 kB\n": 60,
		"MemAvailable: 3145728 kB\n": 2048,
		"MemAvailable: 10240 kB\n":   minMemoryLimitMiB,
		"":                           minMemoryLimitMiB,
	} {
		must.Equal(t, memoryLimitMiB(meminfo), want, meminfo)
	}
}
