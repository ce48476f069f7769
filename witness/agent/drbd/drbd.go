// Package drbd implements the fence-peer and unfence-peer handlers of DRBD 8.4 and 9.
//
// DRBD freezes a Primary that has lost its peer, and asks the handler whether it may continue. It
// may continue once the witnesses have recorded that the lease holder writes alone. They then give
// the lease to no other member. That outdates the peer more reliably than a flag on its disk, which
// cannot be written while the peer is unreachable.
//
// The handler does not inform the witnesses itself, because an earlier "in sync" report of the
// agent could arrive after its message. The agent informs them, and its script then writes a marker
// file for which the handler waits.
package drbd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// DefaultMarkerDir is the directory of the marker files. The file RESOURCE.alone contains the
// epoch, which is the number of the current promotion. The agent's script writes it in the actions
// promote and alone, and it remains until not-alone or demote.
const DefaultMarkerDir = "/run/quorate-storage"

// ExitCode is an exit code of fence-peer, as defined in drbd.conf(5) and in the kernel function
// conn_try_outdate_peer.
//
// Code 5, "the peer cannot be reached", is deliberately missing. After that code, DRBD continues to
// write on both sides of a network partition.
type ExitCode int

// These are the exit codes that the handler uses.
const (
	// ExitRefused keeps a Primary frozen, and keeps a Secondary from being promoted. Any code other
	// than 3 to 7 has that effect.
	ExitRefused      ExitCode = 1
	ExitPeerOutdated ExitCode = 4 // ExitPeerOutdated lets DRBD continue without its peer.
	ExitPeerPrimary  ExitCode = 6 // ExitPeerPrimary refuses, and makes DRBD mark its own disk as outdated.
)

const (
	// markerTimeout ends a handler whose link has come back, in which case no marker is written.
	// DRBD then ignores the exit code.
	markerTimeout = 2 * time.Minute
	// queryTimeout is short, because `drbdadm primary` calls a handler that refuses four times.
	queryTimeout = 2 * time.Second
	pollInterval = 50 * time.Millisecond
)

// Handler answers DRBD for one resource. It changes nothing at the witnesses, and several instances
// may run at once.
type Handler struct {
	Resource  string // Resource is the value of DRBD_RESOURCE.
	MarkerDir string // See [DefaultMarkerDir].
	// HeldEpoch returns the epoch if this machine certainly holds the lease now. Otherwise it
	// returns an error with the reason.
	HeldEpoch func() (epoch uint64, err error)
	// OtherAloneHolder queries the witnesses for another member that holds the lease and writes
	// alone. It returns "" if there is none.
	OtherAloneHolder func(context.Context) (member string, err error)
}

// FencePeer decides whether DRBD may write without its peer, and returns the exit code and a
// message for the log. It allows that only if this machine holds the lease and the marker file has
// the same epoch. Otherwise the peer could take over without the latest writes. While the lease
// lasts, FencePeer waits up to markerTimeout for the marker.
func (h Handler) FencePeer(ctx context.Context) (ExitCode, string) {
	markerPath, err := h.markerPath()
	if err != nil {
		return ExitRefused, err.Error()
	}
	ctx, cancel := context.WithTimeout(ctx, markerTimeout)
	defer cancel()
	for {
		// The marker is read first, so that the lease check is the last step before the result.
		markedEpoch, _ := os.ReadFile(markerPath)
		epoch, err := h.HeldEpoch()
		if err != nil {
			return h.refuseWrites(ctx, err)
		}
		if strings.TrimSpace(string(markedEpoch)) == strconv.FormatUint(epoch, 10) {
			return ExitPeerOutdated, fmt.Sprintf("the DRBD resource %q is allowed to keep writing without its peer "+
				"(lease epoch %d). No other member can acquire the lease until the peer is in sync "+
				"again", h.Resource, epoch)
		}
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
			return ExitRefused, fmt.Sprintf("the DRBD resource %[2]q is not allowed to write without its peer yet. "+
				"The agent did not give its approval in time (file %[1]s). If I/O stays frozen, check that the agent "+
				"manages DRBD: `PARTS` must list `drbd` in your storage configuration, such as nfs.conf or "+
				"iscsi.conf (see docs/guides/storage.md)",
				markerPath, h.Resource)
		}
	}
}

// refuseWrites returns the result for a machine that does not hold the lease. It outdates the local
// data only if another member is known to write alone, because the standby of a primary that has
// just died must remain able to take over.
func (h Handler) refuseWrites(ctx context.Context, leaseErr error) (ExitCode, string) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	other, err := h.OtherAloneHolder(ctx)
	switch {
	case err != nil:
		return ExitRefused, fmt.Sprintf("the DRBD resource %q is not allowed to write, because %v. The local data "+
			"may be outdated, but the query to the witnesses failed. Cause: %v", h.Resource, leaseErr, err)
	case other != "":
		return ExitPeerPrimary, fmt.Sprintf("the DRBD resource %q is outdated on this host. Member %s holds the "+
			"lease and is writing without replicating to this host. Reconnect the DRBD resource", h.Resource, other)
	}
	return ExitRefused, fmt.Sprintf("the DRBD resource %q is not allowed to write, because %v. To move the lease to "+
		"this host, use `witnessctl switchover`", h.Resource, leaseErr)
}

// UnfencePeer removes the marker file after a resync, so that the next loss of the peer waits for
// the witnesses again. Only then may the agent tell them that the peer can take over. The call is
// safe at any time, and a missing marker is not an error.
func (h Handler) UnfencePeer() error {
	markerPath, err := h.markerPath()
	if err == nil {
		err = os.Remove(markerPath)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// markerPath returns the path of the resource's marker file, or an error if the resource name is
// invalid.
func (h Handler) markerPath() (string, error) {
	if h.Resource == "" || strings.Contains(h.Resource, "/") {
		return "", fmt.Errorf("this command must be called by DRBD, as a handler in drbd.conf. The environment "+
			"variable DRBD_RESOURCE is %q, which is not a resource name", h.Resource)
	}
	return filepath.Join(h.MarkerDir, h.Resource+".alone"), nil
}
