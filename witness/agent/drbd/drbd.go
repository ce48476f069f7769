// Package drbd is the handlers fence-peer and unfence-peer of DRBD 8.4 and 9.
//
// DRBD freezes a Primary that has lost its peer, and asks the handler whether it may go on. It may as soon as the witnesses have
// logged that the holder of the lease is alone: they give the lease to no other member then, which outdates the peer better than a
// word on its disk that nobody can bring there. The handler does not tell them itself, for an earlier report of the agent that says
// "in sync" could arrive after it. The agent does, and its script then leaves a mark, for which the handler waits.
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

// DefaultMarkerDir is the folder in which the file RESOURCE.alone has the epoch, from the verbs promote and alone of the agent's script
// until not-alone or demote.
const DefaultMarkerDir = "/run/quorate-storage"

// ExitCode is an exit code of fence-peer, as drbd.conf(5) and conn_try_outdate_peer in the kernel have them.
//
// There is none for 5, "the peer cannot be reached": DRBD goes on writing after it, on both sides of a cut.
type ExitCode int

// The codes.
const (
	ExitRefused      ExitCode = 1 // any but 3 to 7: a Primary stays frozen, a Secondary is not promoted
	ExitPeerOutdated ExitCode = 4 // go on
	ExitPeerPrimary  ExitCode = 6 // refused, and DRBD marks its own disk as outdated
)

const (
	// patience ends a handler whose link has come back, so that no mark comes. DRBD ignores its code then.
	patience = 2 * time.Minute
	// askLimit is short since `drbdadm primary` calls a handler that refuses four times.
	askLimit = 2 * time.Second
	look     = 50 * time.Millisecond
)

// Handler answers DRBD for one resource. It changes nothing at the witnesses, and may run many times at once.
type Handler struct {
	Resource  string // DRBD_RESOURCE
	MarkerDir string // see [Marks]
	// HeldEpoch returns the epoch if this machine surely holds the lease now, and else why not.
	HeldEpoch func() (epoch uint64, err error)
	// OtherAloneHolder asks the witnesses for another member that holds the lease and writes alone; "" if there is none.
	OtherAloneHolder func(context.Context) (member string, err error)
}

// FencePeer returns the exit code, and a sentence for the log. On the holder it waits for the mark while the lease lasts.
func (h Handler) FencePeer(ctx context.Context) (ExitCode, string) {
	mark, err := h.mark()
	if err != nil {
		return ExitRefused, err.Error()
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		marked, _ := os.ReadFile(mark) // first, so that the look at the lease is the last thing before the answer
		epoch, err := h.HeldEpoch()
		if err != nil {
			return h.refuse(ctx, err)
		}
		if strings.TrimSpace(string(marked)) == strconv.FormatUint(epoch, 10) {
			return ExitPeerOutdated, fmt.Sprintf("the DRBD resource %s continues without its peer in epoch %d. "+
				"No other member can acquire the lease until the peer is in sync again", h.Resource, epoch)
		}
		select {
		case <-time.After(look):
		case <-ctx.Done():
			return ExitRefused, fmt.Sprintf("the DRBD resource %[2]s is not allowed to write without its peer yet. "+
				"This host holds the lease, but the agent must first confirm that no other member can take over. "+
				"The agent writes that confirmation to %[1]s, and has not done so in time. "+
				"If I/O is still frozen, check that the PARTS variable in the service's .conf file includes drbd "+
				"(see docs/guides/storage.md)", mark, h.Resource)
		}
	}
}

// refuse outdates the own copy only if that is known to be behind: the standby of a holder that has just died is the one to take over.
func (h Handler) refuse(ctx context.Context, why error) (ExitCode, string) {
	ctx, cancel := context.WithTimeout(ctx, askLimit)
	defer cancel()
	other, err := h.OtherAloneHolder(ctx)
	switch {
	case err != nil:
		return ExitRefused, fmt.Sprintf("the DRBD resource %s is not allowed to write, because %v. "+
			"Querying the witnesses for the lease holder failed: %v", h.Resource, why, err)
	case other != "":
		return ExitPeerPrimary, fmt.Sprintf("the local data of the DRBD resource %s is outdated. %s holds the lease and is writing without replicating to this host. "+
			"Reconnect the DRBD resource", h.Resource, other)
	}
	return ExitRefused, fmt.Sprintf("the DRBD resource %s is not allowed to write, because %v. "+
		"To move the lease to this host, use `witnessctl switchover`", h.Resource, why)
}

// UnfencePeer takes the mark away after a resync. The next loss of the peer waits for the witnesses again, and only so may the
// agent tell them that the peer can take over. That is safe at any time.
func (h Handler) UnfencePeer() error {
	mark, err := h.mark()
	if err == nil {
		err = os.Remove(mark)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (h Handler) mark() (string, error) {
	if h.Resource == "" || strings.Contains(h.Resource, "/") {
		return "", fmt.Errorf("DRBD_RESOURCE is %q, which is not a resource name. This command must be called by DRBD as a handler in drbd.conf", h.Resource)
	}
	return filepath.Join(h.MarkerDir, h.Resource+".alone"), nil
}
