//go:build linux

package pid1

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/image/settings"
)

// The appliance has no shell. An operator requests a repair command of witnessd by putting a file
// with the name of that command on the boot partition.
//
//   - confirm-move lets a witness vote again after its disk has moved to another machine.
//   - skip-entry skips a Raft log entry that crashes every witness.
const (
	confirmMoveName = "confirm-move.yaml"
	skipEntryName   = "skip-entry.yaml"
)

// repairRequest is the content of a file that requests a repair command.
type repairRequest struct {
	Witness string                `yaml:"witness"`
	By      string                `yaml:"by"`
	Index   uint64                `yaml:"index"`
	Term    uint64                `yaml:"term"`
	Lost    settings.List[string] `yaml:"i_have_lost"`
	Cancel  bool                  `yaml:"cancel"`
}

// repairArguments parses a request file, and returns the arguments for witnessd. It returns an
// error if the request is not for the named witness.
func repairArguments(file string, raw []byte, witness string) ([]string, error) {
	var r repairRequest
	decoder := yaml.NewDecoder(bytes.NewReader(raw))
	decoder.KnownFields(true)
	if err := decoder.Decode(&r); err != nil || r.Witness != witness {
		return nil, errors.Join(fmt.Errorf("the file must be valid YAML and contain the line `witness: %s`", witness),
			err)
	}
	args := []string{strings.TrimSuffix(file, ".yaml"), "--config=" + etcDir + "/" + witnessConfigName}
	switch {
	case file == confirmMoveName:
		return append(args, "--by="+cmp.Or(r.By, "the author of "+file)), nil
	case r.Cancel:
		return append(args, "--cancel"), nil
	}
	return append(args, fmt.Sprint("--index=", r.Index), fmt.Sprint("--term=", r.Term),
		"--i-have-lost="+strings.Join(r.Lost, ",")), nil
}

// runRepairRequests executes the repair requests on the boot partition before the witness starts.
// Each file is removed first. Otherwise a later copy of this disk would still contain
// confirm-move.yaml, and would confirm itself.
func runRepairRequests(ctx context.Context) {
	for _, file := range []string{confirmMoveName, skipEntryName} {
		path := bootDir + "/" + file
		if !fileExists(path) {
			continue
		}
		raw, err := os.ReadFile(path)
		if err = errors.Join(err, removeFromBoot([]string{path})); err == nil {
			err = runRepairRequest(ctx, file, raw)
		}
		if err != nil {
			reportProblem(file, hw.HardwareProblem{
				Text:     withCause(file+" was not applied", err).Error(),
				NextStep: "correct the file and put it on the boot partition QUORATE again (docs/guides/appliance.md)",
			})
		}
	}
}

// runRepairRequest runs the witnessd command for one request file with the contents raw.
func runRepairRequest(ctx context.Context, file string, raw []byte) error {
	config, err := readWitnessFile(configDir, witnessConfigName)
	if err != nil {
		return err
	}
	args, err := repairArguments(file, raw, witnessName(config))
	if err != nil {
		return err
	}
	return witnessdError(runProgram(ctx, append([]string{"/bin/witnessd"}, args...)...))
}

// grantMachineIDAccess lets the witness read the identifiers by which it recognizes its machine.
func grantMachineIDAccess() {
	for _, file := range hw.IdentityFiles {
		if err := os.Chown(file, uid, gid); err != nil && !errors.Is(err, os.ErrNotExist) {
			logf("the witness has no access to this machine's UUID or serial number. It may not notice if its disk "+
				"is cloned, so do not start a clone of this disk. Cause: %v", err)
		}
	}
}
