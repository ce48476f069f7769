//go:build linux

package pid1

import (
	"context"
	"encoding/binary"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"
	"unicode/utf16"

	"github.com/quorate/quorate/image/update"
	"github.com/quorate/quorate/internal/retry"
)

// trialTime is how long a new version may take to become well, until the machine
// starts again. When its tries are used up the boot loader takes the old one.
const trialTime = 10 * time.Minute

// countedFile is the variable in which systemd-boot names the file that it has
// started, if it counts its tries: https://systemd.io/AUTOMATIC_BOOT_ASSESSMENT
const countedFile = "/sys/firmware/efi/efivars/LoaderBootCountPath-4a67b082-0a4c-41cf-b6c7-440b29bb8c4f"

// onTrial returns the file of the running version on the boot partition if that version is on trial,
// and otherwise "".
func onTrial() string {
	raw, err := os.ReadFile(countedFile)
	if err != nil {
		return ""
	}
	return trialFile(raw, update.NormalizeVersion(version))
}

// trialFile returns the file that the variable [countedFile] names, if that file is the running version.
//
// systemd-boot 252 sets the variable before it loads the file. If loading fails, the firmware tries its
// next boot entry without a reset, and the previous version starts with the variable still set. That
// version must not make the file permanent, or the appliance could never boot again.
func trialFile(variable []byte, running string) string {
	file := variablePath(variable)
	if !isFileOfVersion(path.Base(file), running) {
		return ""
	}
	return file
}

// isFileOfVersion reports whether a file name on the boot partition, with or without a boot counter,
// belongs to a version. An operator may have named the file after the tag, such as v1.0.0.
func isFileOfVersion(name, number string) bool {
	stem, _, _ := strings.Cut(strings.TrimSuffix(name, ".efi"), "+")
	named, isOurs := strings.CutPrefix(stem, "quorate-")
	return isOurs && update.NormalizeVersion(named) == number
}

// variablePath reads a path out of a variable: four bytes of attributes, then UTF-16.
func variablePath(raw []byte) string {
	var text []uint16
	for at := 4; at+1 < len(raw); at += 2 {
		if c := binary.LittleEndian.Uint16(raw[at:]); c != 0 {
			text = append(text, c)
		}
	}
	return path.Clean(strings.ReplaceAll(string(utf16.Decode(text)), `\`, "/"))
}

// onTrial says whether the version before this one may yet come back.
func (g *guard) onTrial() bool { return !g.kept.Load() && g.loader.trial() != "" }

// trial waits for the first sign that the witness is well, and then keeps this
// version. Without one it has restart called.
func (g *guard) trial(ctx context.Context, file string, restart func()) {
	g.trying.Store(true)
	defer g.trying.Store(false)
	say("this version is on trial (%s). It will be rolled back unless the witness becomes healthy", path.Base(file))
	for retry.Sleep(ctx, time.Second) {
		if g.proven.Load() {
			if err := g.loader.keep(); err != nil {
				say("the new version is healthy but cannot be made the default: %v", err)
				return
			}
			say("the new version is healthy and is now the default")
			sayFault("cannot record the successful upgrade for the event log", recall(g.loader, update.NormalizeVersion(version), false))
			g.kept.Store(true)
			return
		}
		if time.Since(g.boot) > trialTime {
			say("the new version did not become healthy in time. Rebooting. " +
				"If the new version has used up its boot attempts, the previous version starts")
			restart()
			return
		}
	}
}

// bless takes the count of tries out of the file's name.
func bless(dir, file string) error {
	name := filepath.Join(dir, file)
	stem, _, counted := strings.Cut(path.Base(file), "+")
	if !counted {
		return nil
	}
	return writable(dir, func() error { return rename(name, filepath.Join(filepath.Dir(name), stem+".efi")) })
}
