package entry_test

import (
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/entry"
)

func TestDurationText(t *testing.T) {
	for text, want := range map[string]string{
		"90d":      "90d",
		"24h":      "1d",
		"36h":      "36h0m0s",
		"0d":       "0s",
		"-48h":     "-48h0m0s",
		"65535d":   "65535d",
		"1572864h": "1572864h0m0s", // 65536 days cannot be parsed as days.
	} {
		var d, again entry.Duration
		must.NoError(t, d.UnmarshalText([]byte(text)))
		must.Equal(t, string(must.Get(d.MarshalText())(t)), want)
		must.NoError(t, again.UnmarshalText([]byte(want)))
		must.Equal(t, again, d)
	}
}
