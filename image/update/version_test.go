package update

import "testing"

func TestNormalizeVersion(t *testing.T) {
	for tag, want := range map[string]string{
		"v0.2.0":                           "0.2.0",
		"v0.2.0-rc1":                       "0.2.0~rc1",
		"v0.2.0-rc.2-5-gabcdef1-dirty":     "0.2.0~rc.2-5-gabcdef1-dirty",
		"v0.1.0-12-gabcdef1":               "0.1.0-12-gabcdef1",
		"v0.1.0-dirty":                     "0.1.0-dirty",
		"0.2.0~rc1":                        "0.2.0~rc1",
		"4e86080-dirty":                    "4e86080-dirty",
		"dev":                              "dev",
		"v0.2.0-rc1+20261225101440":        "20261225101440-0.2.0~rc1",
		"20261225101440-0.2.0~rc1":         "20261225101440-0.2.0~rc1",
		"v0.2.0-5-gabcdef1+20261225101440": "20261225101440",
		"1234567+20261225101440.1":         "20261225101440.1",
		"v0.2.0-dirty+20261225101440.0.9":  "20261225101440.0.9",
	} {
		if got := NormalizeVersion(tag); got != want {
			t.Errorf("%s is %s in the image, not %s", tag, got, want)
		}
	}
}

// ascendingVersions lists versions from the oldest to the newest.
var ascendingVersions = []string{
	"v0.1.0", "0.1.0-5-gabcdef1", "0.1.0-12-g0000000", "0.1.1", "v0.2.0-beta3", "v0.2.0-rc1", "v0.2.0-rc1-2-gabcdef1",
	"0.2.0~rc2", "v0.2.0-rc10",
	"v0.2.0", "0.10.0", "1.0.0", "9254901",
	"fe86080+20261225101440", "v0.2.0-rc1+20261225101440", "v0.2.0+20261225101440", "v0.2.0-dirty+20261225101440.0.9",
	"v0.2.0-1-gabcdef1+20261225101440.1", "1234567+20261225101441", "v0.1.1+20270101000000",
}

func TestNewer(t *testing.T) {
	for i, a := range ascendingVersions {
		for j, b := range ascendingVersions {
			if IsNewer(a, b) != (i > j) {
				t.Errorf("Newer(%s, %s) = %v", a, b, i <= j)
			}
		}
	}
	if IsNewer("0.1.0-5-gaaaaaaa", "0.1.0-5-gbbbbbbb") {
		t.Error("the hash of a commit makes a version newer")
	}
}
