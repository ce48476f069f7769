package fencing

import (
	"encoding/json"
	"errors"
	"testing"
	"unicode/utf8"
)

func TestClip(t *testing.T) {
	for in, want := range map[string]string{
		"short":          "short",
		"exactly ten":    "exactly…",
		"a\nb\x00c":      "a b c",
		"éééééé":         "ééé…",
		"<<<<":           "<…",
		"bad \xff":       "bad ?",
		"0123456789":     "0123456789",
		"\u2028\u2028 x": "\u2028…",
	} {
		if got := clipText(in, 10); got != want {
			t.Errorf("clip(%q) = %q, want %q", in, got, want)
		}
	}
}

func FuzzClip(f *testing.F) {
	f.Add("409: <html>\n\"no\"", 20)
	f.Fuzz(func(t *testing.T, s string, limit int) {
		if limit < 10 || limit > 2000 {
			return
		}
		got := clipText(s, limit)
		data, err := json.Marshal(got)
		if err != nil || len(data)-2 > limit || !utf8.ValidString(got) {
			t.Errorf("clip(%q, %d) = %q: %d bytes, %v", s, limit, got, len(data)-2, err)
		}
	})
}

// The witnesses store and show each message of a device on one line.
func TestMessagesOfADeviceAreReadableOnOneLine(t *testing.T) {
	for in, want := range map[string]string{
		"Repair the hypervisor.\nhypervisor kvm1: EOF":  "Repair the hypervisor. Cause: hypervisor kvm1: EOF",
		"It is unusable.\nthe request failed:\ntimeout": "It is unusable. Cause: the request failed: timeout",
		"url is missing\nuser is missing\n":             "url is missing; user is missing",
	} {
		var ready Readiness
		ready.AddError(errors.New(in))
		ready.AddWarning("%s", in)
		var evidence DeviceEvidence
		evidence.recordStep(StepOff, errors.New(in))
		for _, got := range []string{ready.Errors[0], ready.Warnings[0], evidence.Steps[0].Error} {
			if got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	}
}
