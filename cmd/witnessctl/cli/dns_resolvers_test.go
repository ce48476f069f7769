package cli

import (
	"strings"
	"testing"
	"time"
)

// Resolvers as they are: the TTL that each gives, every half second.
func TestJudgeTTL(t *testing.T) {
	for _, tt := range []struct {
		name string
		ttl  func(at time.Duration) int // seconds
		want string
	}{
		{"counts down and fetches anew", func(at time.Duration) int { return 5 - int(at/time.Second)%5 }, "honours"},
		{"began in the middle", func(at time.Duration) int { return 5 - int((at+2*time.Second)/time.Second)%5 }, "honours"},
		{"keeps nothing", func(time.Duration) int { return 5 }, "honours"},
		{"counts to zero", func(at time.Duration) int { return 5 - int(at/time.Second)%6 }, "honours"},
		{"a floor of a minute", func(at time.Duration) int { return 60 - int(at/time.Second) }, "raises the TTL"},
		{"serves what is stale", func(at time.Duration) int { return max(1, 5-int(at/time.Second)) }, "goes on answering"},
	} {
		var samples []ttlSample
		for at := time.Duration(0); at < 13*time.Second; at += 500 * time.Millisecond {
			samples = append(samples, ttlSample{at, uint32(tt.ttl(at))})
		}
		if ok, says := judgeTTL(samples, 5); !strings.Contains(says, tt.want) || ok != (tt.want == "honours") {
			t.Errorf("%s: %v, %s", tt.name, ok, says)
		}
	}
}
