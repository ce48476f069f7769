package epoch

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// HighWaterFile is a file with the highest epoch of each cluster that this machine has
// seen. It must survive a restart of the machine.
type HighWaterFile string

// Epoch returns the highest epoch of a cluster that was seen; 0 = none.
func (s HighWaterFile) Epoch(cluster string) (uint64, error) {
	all, err := s.read()
	return all[cluster], err
}

// Advance records an epoch. If a higher one has been seen it returns an error that
// wraps ErrStale. Others that use the same file at the same time wait.
func (s HighWaterFile) Advance(cluster string, epoch uint64) error {
	if err := os.MkdirAll(filepath.Dir(string(s)), 0o755); err != nil {
		return err
	}
	unlock, err := lock(string(s) + ".lock")
	if err != nil {
		return fmt.Errorf("cannot record the epoch: %w", err)
	}
	defer unlock()
	all, err := s.read()
	switch {
	case err != nil:
		return err
	case epoch < all[cluster]:
		return fmt.Errorf("%w. It is for epoch %d, but this host has already seen epoch %d from a later promotion", ErrStale, epoch, all[cluster])
	case epoch == all[cluster]:
		return nil
	}
	all[cluster] = epoch
	return replace(string(s), all)
}

func (s HighWaterFile) read() (map[string]uint64, error) {
	all := map[string]uint64{}
	raw, err := os.ReadFile(string(s))
	if errors.Is(err, os.ErrNotExist) {
		return all, nil
	}
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(raw, &all); err != nil {
		return nil, fmt.Errorf("the epoch state file %s is corrupt. Without the file, this host could accept the token of a former primary. "+
			"Remove the file only if no former primary can still be running. Cause: %w", s, err)
	}
	return all, nil
}
