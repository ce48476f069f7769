package vip

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/quorate/quorate/internal/atomicfile"
	"github.com/quorate/quorate/witness/agent/vip/core"
)

// statusFile is in the state directory. Its name does not end in .json, as those of the leases do.
const statusFile = "virtual-ips.status"

// Problem explains why a virtual IP may not be where clients need it. The zero value means none.
type Problem struct {
	Message string `json:"error,omitempty"` // Message has the impact and the next step.
	Cause   string `json:"cause,omitempty"` // Cause is the raw error, if there is one.
}

func newProblem(message string, err error) Problem {
	return Problem{Message: message, Cause: err.Error()}
}

// Status describes one virtual IP address on this host.
type Status struct {
	Cluster string     `json:"cluster"`
	Address netip.Addr `json:"virtual_ip"`
	Holds   bool       `json:"holds"` // Holds is set by [ReadStatus], and is false in the status file.
	Problem
}

// ReadStatus returns the virtual IPs of the agent that last used a state directory, each with the
// problem that the agent last reported. The kernel is asked whether this host has the address now.
func ReadStatus(stateDir string) ([]Status, error) {
	raw, err := os.ReadFile(filepath.Join(stateDir, statusFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	var all []Status
	if err := json.Unmarshal(raw, &all); err != nil {
		return nil, err
	}
	for i := range all {
		found, err := locateAddress(all[i].Address)
		if err != nil {
			return nil, err
		}
		all[i].Holds = found.presence == core.Usable
	}
	return all, nil
}

// statusWriter writes the problems to the status file and to the log. It has its own goroutine, so
// that a stalled disk does not let the addresses expire.
type statusWriter struct {
	path    string
	log     *slog.Logger
	changed signal

	mu  sync.Mutex
	all []Status
}

func newStatusWriter(configs []Config, stateDir string, log *slog.Logger) *statusWriter {
	w := &statusWriter{path: filepath.Join(stateDir, statusFile), log: log, changed: newSignal()}
	for _, config := range configs {
		for _, text := range config.Addresses {
			w.all = append(w.all, Status{Cluster: config.Cluster, Address: netip.MustParseAddr(text)})
		}
	}
	return w
}

// setProblem records the current problem of an address. A new cause of the same problem is ignored,
// because a raw error often differs with every attempt.
func (w *statusWriter) setProblem(ip netip.Addr, problem Problem) {
	w.mu.Lock()
	defer w.mu.Unlock()
	status := &w.all[slices.IndexFunc(w.all, func(s Status) bool { return s.Address == ip })]
	if status.Message != problem.Message {
		status.Problem = problem
		w.changed.send()
	}
}

// run writes the status after each change, until ctx is done. If there are no virtual IPs, it only
// removes the file of an earlier configuration.
func (w *statusWriter) run(ctx context.Context) {
	if len(w.all) == 0 {
		_ = os.Remove(w.path)
		return
	}
	logged := make([]Status, len(w.all))
	for {
		w.mu.Lock()
		all := slices.Clone(w.all)
		w.mu.Unlock()
		for i, status := range all {
			if status.Problem != logged[i].Problem {
				w.logProblem(status)
			}
		}
		logged = all
		raw, _ := json.Marshal(all) // A Status can always be encoded.
		if err := atomicfile.Write(w.path, append(raw, '\n'), 0o644); err != nil {
			w.log.Warn("`witness-agent status` may be outdated, because the status of the virtual IPs cannot be saved",
				"err", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-w.changed:
		}
	}
}

func (w *statusWriter) logProblem(status Status) {
	log := w.log.With("cluster", status.Cluster, "address", status.Address.String())
	switch {
	case status.Message == "":
		log.Info("the problem with the virtual IP is resolved")
	case status.Cause == "":
		log.Warn(status.Message)
	default:
		log.Warn(status.Message, "err", status.Cause)
	}
}
