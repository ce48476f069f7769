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

// The witness owns its directories. An attacker who controls the witness could put a symbolic link
// there, and init would then read or write its target as root. The target could be the disk device
// itself, which would bypass all signature checks. The functions for these directories therefore
// use os.Root, which does not follow links out of the directory.

// writeWitnessFile atomically replaces a file below a directory of the witness. It creates missing
// directories, and makes the witness's user the owner of the file and its directory.
func writeWitnessFile(rootDir, name string, raw []byte) error {
	root, err := os.OpenRoot(rootDir)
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

// readWitnessFile reads a file below a directory that the witness can write to. It does not follow
// links out of that directory.
func readWitnessFile(dir, name string) ([]byte, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	return root.ReadFile(name)
}

// removePartialIdentity removes the identity files that an attempt to become a witness has left
// behind, for example after a power failure or on a full disk. With those files, the machine would
// count as a witness. The private key stays, because a cluster that has admitted the key, and whose
// response was lost, admits it again.
func removePartialIdentity(dir string) error {
	root, err := os.OpenRoot(dir)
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

// grantGenerationIDAccess lets the witness read the VM generation ID, but none of the other data
// that the hypervisor provides in the same place. A copy would not work, because the ID can change
// at any time.
func grantGenerationIDAccess() {
	if err := os.Chown(hw.VMGenerationIDFile, uid, gid); err != nil && !errors.Is(err, fs.ErrNotExist) {
		logf("the witness has no access to the VM generation ID. It may not notice if this VM is restored from a "+
			"snapshot. Cause: %v",
			err)
	}
}

// grantGPIOAccess lets the witness use the GPIO chips in the directory dev. A fence device may be
// connected to them, and witnessd opens it directly. Lines that a kernel driver uses stay reserved
// for that driver.
func grantGPIOAccess(dev string) {
	chips, _ := filepath.Glob(filepath.Join(dev, "gpiochip*")) // The pattern is valid.
	for _, chip := range chips {
		logIfError("relays", os.Chown(chip, uid, gid))
	}
}

// saveYAML atomically writes a value to a file as YAML.
func saveYAML(name string, v any) error {
	raw, err := yaml.Marshal(v)
	if err != nil {
		return err
	}
	return writeIfChanged(name, raw)
}

// writeIfChanged atomically replaces a file that belongs to init. It skips the write if the file
// already has these contents, because writes wear SD cards out.
func writeIfChanged(name string, raw []byte) error {
	if have, err := os.ReadFile(name); err == nil && bytes.Equal(have, raw) {
		return nil
	}
	return atomicfile.Write(name, raw, 0o600)
}

// syncAndClose makes a file, or the entries of a directory, durable, and closes it. It takes the
// results of os.Open, and returns err if that is not nil.
func syncAndClose(f *os.File, err error) error {
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
