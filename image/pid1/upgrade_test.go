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

// copied is a source that knows its text.
type copied struct {
	io.Reader
	text string
}

func text(s string) copied { return copied{strings.NewReader(s), s} }

func (c copied) check(back *io.SectionReader) error {
	if raw, err := io.ReadAll(back); err != nil || string(raw) != c.text {
		return fmt.Errorf("%q, %v", raw, err)
	}
	return nil
}

// TestStage leaves the version that runs, and the new one.
func TestStage(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"quorate-0.2.0.efi", "quorate-0.1.0.efi", "quorate-0.2.1+0-3.efi", "new.tmp"} {
		must.WriteFile(t, filepath.Join(dir, name), name)
	}
	must.NoError(t, stage(dir, "0.2.0", "0.2.1", text("new")))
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
	if err := stage(dir, "0.1.0", "0.3.0", text("newer")); err == nil {
		t.Error("the version that runs is removed, since its file has another name")
	}
}

// TestStageBesideATag: who puts the file of v0.3.0-rc1 there by hand may well call it that, and
// the machine took no version over the network any more.
func TestStageBesideATag(t *testing.T) {
	for _, name := range []string{"quorate-0.3.0-rc1.efi", "quorate-v0.3.0-rc1+2-1.efi", "quorate-0.3.0~rc1.efi"} {
		dir := folderWith(t, map[string]string{name: ""})
		if err := stage(dir, update.NormalizeVersion("v0.3.0-rc1"), "0.3.0", text("new")); err != nil || !there(dir, name) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestStageDamaged gives no name to what reads back as something else.
func TestStageDamaged(t *testing.T) {
	dir := folderWith(t, map[string]string{"quorate-0.2.0.efi": ""})
	if err := stage(dir, "0.2.0", "0.2.1", copied{strings.NewReader("n3w"), "new"}); err == nil {
		t.Error("a damaged copy is taken")
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) != 1 {
		t.Errorf("%v, %v", files, err)
	}
}

// TestCountedPath reads the variable as systemd-boot writes it.
func TestCountedPath(t *testing.T) {
	raw := []byte{6, 0, 0, 0}
	for _, c := range `\EFI\Linux\quorate-0.2.1+2-1.efi` + "\x00" {
		raw = append(raw, byte(c), 0)
	}
	must.Equal(t, trialFile(raw, "0.2.1"), "/EFI/Linux/quorate-0.2.1+2-1.efi")
	// The previous version sees the same variable if the firmware could not load the new one.
	must.Equal(t, trialFile(raw, "0.2.0"), "")
}

// TestKept tells the witness when it may use what the version before does not know.
func TestKept(t *testing.T) {
	card := newCard(t, "1.0.0")
	old := card.runs("1.0.0")
	must.NoError(t, old.stage("1.0.0", "1.1.0", text(string(system("1.1.0")))))
	kept := func(g *guard) bool {
		t.Helper()
		socket := filepath.Join(t.TempDir(), "orders")
		must.NoError(t, g.takeOrders(t.Context(), socket, func() { t.Error("the machine starts again") }))
		_, err := settings.SendRequest(t.Context(), socket, settings.RequestCheckConfirmed, "")
		return err == nil
	}
	if !kept(&guard{loader: old}) {
		t.Error("a version that starts by itself is on trial")
	}
	young := &guard{loader: card.runs("1.1.0")}
	if kept(young) {
		t.Error("a version on trial is kept")
	}
	if young.kept.Store(true); !kept(young) {
		t.Error("a version that was kept is on trial")
	}
}

// TestTrialEnds: a version whose witness runs and never becomes well has its time, and then
// the machine starts again, with the version before it.
func TestTrialEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCard(t, "1.0.0")
		must.NoError(t, c.runs("1.0.0").stage("1.0.0", "1.1.0", text(string(system("1.1.0")))))
		young := c.runs("1.1.0")
		g := &guard{boot: time.Now(), loader: young}
		ctx, restart := context.WithTimeout(t.Context(), 2*trialTime)
		defer restart()
		g.runs()
		g.trial(ctx, young.trial(), restart)
		if past := time.Since(g.boot); past < trialTime || past > trialTime+2*time.Second {
			t.Errorf("the machine starts again after %s", past)
		}
		if ctx.Err() == nil || !g.onTrial() || c.starts(t, false) != "1.0.0" {
			t.Errorf("on trial: %t; the next start brings %s, %v", g.onTrial(), c.starts(t, false), ctx.Err())
		}
	})
}
