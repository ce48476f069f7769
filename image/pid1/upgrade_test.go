//go:build linux

package pid1

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/image/update"
	"github.com/quorate/quorate/test/must"
)

// textSource is a versionSource that compares a copy with a text.
type textSource struct {
	io.Reader
	text string
}

func newTextSource(s string) textSource { return textSource{strings.NewReader(s), s} }

func (c textSource) checkCopy(back *io.SectionReader) error {
	if raw, err := io.ReadAll(back); err != nil || string(raw) != c.text {
		return fmt.Errorf("%q, %v", raw, err)
	}
	return nil
}

// TestStage checks that only the running version and the new one remain.
func TestStage(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"quorate-0.2.0.efi", "quorate-0.1.0.efi", "quorate-0.2.1+0-3.efi", "new.tmp"} {
		must.WriteFile(t, filepath.Join(dir, name), name)
	}
	must.NoError(t, stageEFIFile(dir, "0.2.0", "0.2.1", newTextSource("new")))
	files := must.Get(os.ReadDir(dir))(t)
	got := map[string]string{}
	for _, f := range files {
		raw, _ := os.ReadFile(filepath.Join(dir, f.Name()))
		got[f.Name()] = string(raw)
	}
	want := map[string]string{"quorate-0.2.0.efi": "quorate-0.2.0.efi", "quorate-0.2.1+3.efi": "new"}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("on the disk: %v", got)
	}
	if err := stageEFIFile(dir, "0.1.0", "0.3.0", newTextSource("newer")); err == nil {
		t.Error("the version that runs is removed, since its file has another name")
	}
}

// TestStageWithFileNamedAfterTag checks that the running version is recognized in a file that an
// operator has named after its tag, such as v0.3.0-rc1. Such a name used to block all updates over
// the network.
func TestStageWithFileNamedAfterTag(t *testing.T) {
	for _, name := range []string{"quorate-0.3.0-rc1.efi", "quorate-v0.3.0-rc1+2-1.efi", "quorate-0.3.0~rc1.efi"} {
		dir := tempDirWith(t, map[string]string{name: ""})
		if err := stageEFIFile(dir, update.NormalizeVersion("v0.3.0-rc1"), "0.3.0", newTextSource("new")); err != nil ||
			!fileExists(dir, name) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestStageDamaged checks that a copy which fails verification is removed.
func TestStageDamaged(t *testing.T) {
	dir := tempDirWith(t, map[string]string{"quorate-0.2.0.efi": ""})
	if err := stageEFIFile(dir, "0.2.0", "0.2.1", textSource{strings.NewReader("n3w"), "new"}); err == nil {
		t.Error("a damaged copy was accepted, want an error")
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) != 1 {
		t.Errorf("%v, %v", files, err)
	}
}

// TestBootCountPath parses the boot count variable in the format that systemd-boot writes.
func TestBootCountPath(t *testing.T) {
	raw := []byte{6, 0, 0, 0}
	for _, c := range `\EFI\Linux\quorate-0.2.1+2-1.efi` + "\x00" {
		raw = append(raw, byte(c), 0)
	}
	must.Equal(t, trialFile(raw, "0.2.1"), "/EFI/Linux/quorate-0.2.1+2-1.efi")
	// The previous version sees the same variable if the firmware could not load the new one.
	must.Equal(t, trialFile(raw, "0.2.0"), "")
}

// TestCheckConfirmedRequest checks the request by which the witness learns that no rollback can
// happen, so that it may use features that the previous version lacks.
func TestCheckConfirmedRequest(t *testing.T) {
	sdCard := newCard(t, "1.0.0")
	old := sdCard.loaderFor("1.0.0")
	must.NoError(t, old.stageVersion("1.0.0", "1.1.0", newTextSource(string(systemImage("1.1.0")))))
	kept := func(sup *supervisor) bool {
		t.Helper()
		socket := filepath.Join(t.TempDir(), "orders")
		must.NoError(t, sup.serveWitnessRequests(t.Context(), socket, func() { t.Error("the machine starts again") }))
		_, err := settings.SendRequest(t.Context(), socket, settings.RequestCheckConfirmed, "")
		return err == nil
	}
	if !kept(&supervisor{loader: old}) {
		t.Error("a version that was booted by default is on trial, want it confirmed")
	}
	upgraded := &supervisor{loader: sdCard.loaderFor("1.1.0")}
	if kept(upgraded) {
		t.Error("a version on trial is kept")
	}
	upgraded.versionConfirmed.Store(true)
	if !kept(upgraded) {
		t.Error("a version that was kept is on trial")
	}
}

// TestTrialTimeoutRollsBack checks that the machine reboots into the previous version after
// trialTime if the witness starts but never becomes healthy.
func TestTrialTimeoutRollsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCard(t, "1.0.0")
		source := newTextSource(string(systemImage("1.1.0")))
		must.NoError(t, c.loaderFor("1.0.0").stageVersion("1.0.0", "1.1.0", source))
		upgraded := c.loaderFor("1.1.0")
		sup := &supervisor{bootTime: time.Now(), loader: upgraded}
		ctx, restart := context.WithTimeout(t.Context(), 2*trialTime)
		defer restart()
		sup.markStarted()
		sup.runVersionTrial(ctx, upgraded.trialName(), restart)
		if past := time.Since(sup.bootTime); past < trialTime || past > trialTime+2*time.Second {
			t.Errorf("the machine starts again after %s", past)
		}
		if ctx.Err() == nil || !sup.isOnTrial() || c.bootedVersion(t, false) != "1.0.0" {
			t.Errorf("on trial: %t; the next start brings %s, %v",
				sup.isOnTrial(), c.bootedVersion(t, false), ctx.Err())
		}
	})
}
