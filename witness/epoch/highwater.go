package epoch

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// HighWaterFile is the path of a file with the highest epoch that this machine has seen for each
// cluster. The epoch increases with every promotion, so a lower one identifies a former primary.
// The file must survive a restart of the machine.
type HighWaterFile string

// Epoch returns the highest recorded epoch of a cluster, or 0 if there is none. It returns an error
// if the file is unreadable or corrupt. A missing file is not an error.
func (s HighWaterFile) Epoch(cluster string) (uint64, error) {
	all, err := s.readEpochs()
	return all[cluster], err
}

// Advance records an epoch of a cluster. The recorded epoch never decreases: if it is already
// higher, Advance returns an error that wraps [ErrStale]. A file lock serializes concurrent
// callers.
func (s HighWaterFile) Advance(cluster string, epoch uint64) error {
	if err := os.MkdirAll(filepath.Dir(string(s)), 0o755); err != nil {
		return err
	}
	unlock, err := lockFile(string(s) + ".lock")
	if err != nil {
		return fmt.Errorf("cannot record the epoch: %w", err)
	}
	defer unlock()
	epochs, err := s.readEpochs()
	switch {
	case err != nil:
		return err
	case epoch < epochs[cluster]:
		return fmt.Errorf("%w, because a newer primary has been promoted. "+
			"The token is for epoch %d, but this host has already seen epoch %d",
			ErrStale, epoch, epochs[cluster])
	case epoch == epochs[cluster]:
		return nil
	}
	epochs[cluster] = epoch
	return writeJSONFile(string(s), epochs)
}

// readEpochs returns the recorded epochs by cluster name. A missing file counts as empty. A corrupt
// file is an error, because ignoring it could admit a former primary.
func (s HighWaterFile) readEpochs() (map[string]uint64, error) {
	all := map[string]uint64{}
	raw, err := os.ReadFile(string(s))
	if errors.Is(err, os.ErrNotExist) {
		return all, nil
	}
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(raw, &all); err != nil {
		return nil, fmt.Errorf("the epoch state file %s is corrupt. "+
			"Without the file, this host could accept the token of a former primary. "+
			"Remove the file only if no former primary can still be running. Cause: %w", s, err)
	}
	return all, nil
}
