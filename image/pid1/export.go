//go:build linux

package pid1

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/internal/atomicfile"
	"github.com/quorate/quorate/internal/pki"
)

// The folders of the witness are its own. Whoever takes the witness over could put a
// link there, and this process would read or write, as root, where it leads: on the disk
// itself, past every signature. So it goes in there by an os.Root, which no link leaves.

// export replaces a file in a folder of the witness, whole or not at all.
func export(folder, name string, raw []byte) error {
	root, err := os.OpenRoot(folder)
	if err != nil {
		return err
	}
	defer root.Close()
	if dir := filepath.Dir(name); dir != "." {
		if err := root.MkdirAll(dir, 0o700); err != nil {
			return err
		}
		if err := root.Lchown(dir, uid, gid); err != nil {
			return err
		}
	}
	return atomicfile.WriteIn(root, name, raw, 0o600, func(f *os.File) error { return f.Chown(uid, gid) })
}

// readOwn reads a file that the witness can write.
func readOwn(folder, name string) ([]byte, error) {
	root, err := os.OpenRoot(folder)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	return root.ReadFile(name)
}

// forgetAttempt removes what a power cut or a full disk has left of an attempt to become
// a witness: it would count as one. The key stays, since a cluster that has let it in,
// and whose answer was lost, lets it in again.
func forgetAttempt(folder string) error {
	root, err := os.OpenRoot(folder)
	if err != nil {
		return err
	}
	defer root.Close()
	const identity = "identity"
	files, err := fs.ReadDir(root.FS(), identity)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, f := range files {
		if f.Name() != pki.NodeKeyFile {
			err = errors.Join(err, root.RemoveAll(filepath.Join(identity, f.Name())))
		}
	}
	return err
}

// grantGeneration lets the witness read the generation ID, and none of the other things that a
// hypervisor hands over there. A copy would not do: the ID can change at any moment.
func grantGeneration() {
	if err := os.Chown(hw.VMGenerationIDFile, uid, gid); err != nil && !errors.Is(err, fs.ErrNotExist) {
		say("the witness may not detect a restored VM snapshot. It cannot be given access to the VM generation ID: %v", err)
	}
}

// grantRelays lets the witness use the GPIO lines of the board: a fence device may hang
// there, and witnessd opens it itself. Lines that a driver of the kernel has stay its own.
func grantRelays(dev string) {
	chips, _ := filepath.Glob(filepath.Join(dev, "gpiochip*")) // the pattern is right
	for _, chip := range chips {
		sayFault("relays", os.Chown(chip, uid, gid))
	}
}

// save writes a value as YAML.
func save(name string, v any) error {
	raw, err := yaml.Marshal(v)
	if err != nil {
		return err
	}
	return write(name, raw)
}

// write replaces a file of this process, whole or not at all, unless it has that already: cards wear out.
func write(name string, raw []byte) error {
	if have, err := os.ReadFile(name); err == nil && bytes.Equal(have, raw) {
		return nil
	}
	return atomicfile.Write(name, raw, 0o600)
}

// flush makes a file, or the names in a folder, outlast a power cut, and closes it.
func flush(f *os.File, err error) error {
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
