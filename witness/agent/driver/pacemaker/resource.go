package pacemaker

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
)

// These are the exit codes of a resource agent (OCF Resource Agent API 1.1).
const (
	OCFSuccess          = 0
	OCFErrGeneric       = 1
	OCFErrUnimplemented = 3
	OCFErrConfigured    = 6
	OCFNotRunning       = 7
)

//go:embed metadata.xml
var metadata string

// Resource is the resource agent ocf:quorate:lease on this node. It never contacts the witnesses.
// witness-agent does that, also while Pacemaker is not responding, and communicates with the
// resource through the marker files in markers.go.
type Resource struct {
	Lease string
	// CheckLeaseHeld returns nil while this machine certainly holds the lease, according to the
	// record that witness-agent has written.
	CheckLeaseHeld func() error
}

// RunAction runs an OCF action, and returns its exit code and the reason for a failure. The start
// action waits for the lease until the context ends. The meta-data action writes to out.
func (r Resource) RunAction(ctx context.Context, action string, out io.Writer) (int, error) {
	return r.runActionWithMarkers(ctx, markerFilesFor(r.Lease), action, out)
}

// runActionWithMarkers implements RunAction for the given marker files. The driver creates
// markerHeld while resources may run on this node. markerActive exists from the start action to the
// stop action. The stop action renames markerHeld to markerSpent, so that the lease cannot be used
// for another start.
func (r Resource) runActionWithMarkers(
	ctx context.Context, markers markerFiles, action string, out io.Writer,
) (code int, err error) {
	valid := validName.MatchString(r.Lease)
	isSupported := slices.Contains([]string{"start", "stop", "monitor", "validate-all"}, action)
	switch {
	case action == "meta-data":
		_, err = io.WriteString(out, metadata)
	case !isSupported:
		return OCFErrUnimplemented, fmt.Errorf("unknown action %q. Use start, stop, monitor, validate-all or meta-data",
			action)
	case !valid && action == "stop":
		// The resource has never started. The stop succeeds, because a failed stop gets the node
		// fenced.
	case !valid:
		return OCFErrConfigured, fmt.Errorf("the parameter lease=%q is not valid. "+
			"Set it to the name of the lease in agent.yaml", r.Lease)
	case action == "start":
		err = r.start(ctx, markers)
	case action == "stop":
		if markers.hasMarker(markerActive) {
			// The agent may now release the lease, so no later start may rely on it. markerHeld is
			// already gone if the agent has requested this stop.
			_ = os.Rename(markers.markerPath(markerHeld), markers.markerPath(markerSpent))
		}
		err = markers.removeMarker(markerActive)
	case action == "monitor" && markers.lacksMarker(markerActive):
		return OCFNotRunning, nil
	case action == "monitor":
		err = r.checkMayRun(markers)
	}
	if err != nil {
		return OCFErrGeneric, err
	}
	return OCFSuccess, nil
}

// checkMayRun returns nil while resources may run on this node: the machine holds the lease, and
// the driver has created markerHeld. The marker alone is not enough, because it would outlive an
// agent that was killed together with its self-fencing process.
func (r Resource) checkMayRun(markers markerFiles) error {
	if err := r.CheckLeaseHeld(); err != nil {
		return err
	}
	if !markers.hasMarker(markerHeld) {
		return errors.New("witness-agent does not allow this ocf:quorate:lease resource to run on this node. This is " +
			"normal while the node is giving up the lease. If it persists, check in agent.yaml that the lease " +
			"\"" + r.Lease + "\" uses the pacemaker driver")
	}
	return nil
}

// start waits until resources may run on this node, and then creates markerActive. It checks the
// permission again afterward, because a concurrent demotion may have found no markerActive and
// released the lease.
func (r Resource) start(ctx context.Context, markers markerFiles) (err error) {
	// The announcement is a file lock. It tells the driver that a start action is waiting for the
	// lease.
	announcement, err := markers.announceStart()
	if err != nil {
		return err
	}
	defer announcement.Close()
	pollUntil(ctx, func() bool {
		if err = r.checkMayRun(markers); err != nil {
			return false
		}
		if err = markers.createMarker(markerActive); err == nil {
			// If this check fails, the marker stays until the stop action that follows every failed
			// start.
			err = r.checkMayRun(markers)
		}
		return true
	})
	if err != nil {
		return fmt.Errorf("%w. Run `witnessctl cluster explain %s` for details", err, r.Lease)
	}
	return nil
}
