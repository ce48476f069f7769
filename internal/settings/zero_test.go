package settings

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestCheckZeros(t *testing.T) {
	type limits struct {
		Rate float64 `yaml:"rate"`
	}
	type config struct {
		Name   string        `yaml:"name"`
		Wait   time.Duration `yaml:"wait"`
		MaxAge time.Duration `yaml:"max_age" zero:"ok"`
		Limit  *int          `yaml:"limit"`
		Items  []*limits     `yaml:"items"`
		Inline limits        `yaml:",inline"`
	}
	for document, want := range map[string]string{
		"{name: 0, max_age: 0s, limit: 0, wait: 1s}": "<nil>",
		"wait: 0m":                         "line 1: wait cannot be 0m",
		"rate: 0":                          "rate cannot be 0",
		"items:\n- {rate: 1}\n- {rate: 0}": "line 3: rate",
	} {
		if got := fmt.Sprint(CheckZeros([]byte(document), &config{})); !strings.Contains(got, want) {
			t.Errorf("%q: got %q, want %q", document, got, want)
		}
	}
}
