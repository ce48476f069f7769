package drift

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

// Frequent requests for the report do not make the witness run nft more than once a second.
func TestReportsAreMadeOnceASecond(t *testing.T) {
	dir := t.TempDir()
	ran := filepath.Join(dir, "ran")
	must.NoError(t, os.WriteFile(filepath.Join(dir, "nft"), []byte("#!/bin/sh\necho x >>"+ran+"\necho rules\n"), 0o700))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	d := &Detector{LocalReport: func() WitnessReport { return WitnessReport{} }}
	begin := time.Now()
	for range 100 {
		if d.currentReport(t.Context()).Firewall == "" {
			t.Fatal("the report lacks the firewall rules")
		}
	}
	raw, err := os.ReadFile(ran)
	if n := strings.Count(string(raw), "x"); err != nil || n > int(time.Since(begin)/reportCacheTTL)+2 {
		t.Errorf("100 reports within %s ran the program %d times, %v", time.Since(begin), n, err)
	}
}

func TestLoopback(t *testing.T) {
	for text, want := range map[string]bool{
		"0100007F": true, "00000000": false, "0B01000A": false, "7F00000A": false,
		"00000000000000000000000001000000": true, "00000000000000000000000000000000": false,
	} {
		if isLoopback(text) != want {
			t.Errorf("%s: %t", text, !want)
		}
	}
}
