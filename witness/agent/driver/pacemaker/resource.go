package pacemaker

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os"
)

// The exit codes of a resource agent (OCF Resource Agent API 1.1).
const (
	OCFSuccess          = 0
	OCFErrGeneric       = 1
	OCFErrUnimplemented = 3
	OCFErrConfigured    = 6
	OCFNotRunning       = 7
)

//go:embed metadata.xml
var metadata string

// Resource is ocf:quorate:lease on this node. It never talks to the witnesses: the agent does, also while Pacemaker does not.
type Resource struct {
	Lease          string
	CheckLeaseHeld func() error // nil while this machine surely holds the lease, as the agent has written it down
}

// RunAction carries out an action, and returns its exit code and what is wrong. start waits until the context ends.
func (r Resource) RunAction(ctx context.Context, action string, out io.Writer) (int, error) {
	return r.do(ctx, marksOf(r.Lease), action, out)
}

func (r Resource) do(ctx context.Context, m marks, action string, out io.Writer) (code int, err error) {
	valid := plainName.MatchString(r.Lease)
	switch {
	case action == "meta-data":
		_, err = io.WriteString(out, metadata)
	case action != "start" && action != "stop" && action != "monitor" && action != "validate-all":
		return OCFErrUnimplemented, fmt.Errorf("unknown action %q. Use start, stop, monitor, validate-all or meta-data", action)
	case !valid && action == "stop": // it has never started; a stop that fails would have the node fenced
	case !valid:
		return OCFErrConfigured, fmt.Errorf("the parameter lease=%q is not valid. Set it to the name of the lease in agent.yaml", r.Lease)
	case action == "start":
		err = r.start(ctx, m)
	case action == "stop":
		if m.has(active) {
			_ = os.Rename(m.path(held), m.path(spent)) // it is gone if the agent has asked for this stop
		}
		err = m.clear(active)
	case action == "monitor" && m.lacks(active):
		return OCFNotRunning, nil
	case action == "monitor":
		err = r.may(m)
	}
	if err != nil {
		return OCFErrGeneric, err
	}
	return OCFSuccess, nil
}

// may returns nil while things may run. The mark alone would outlive an agent that was killed with its guard.
func (r Resource) may(m marks) error {
	if err := r.CheckLeaseHeld(); err != nil {
		return err
	}
	if !m.has(held) {
		return errors.New("the lease resource is not allowed to run on this node. " +
			"Either witness-agent is releasing the lease " + r.Lease + ", or agent.yaml does not use the pacemaker driver for that lease")
	}
	return nil
}

func (r Resource) start(ctx context.Context, m marks) (err error) {
	wish, err := m.want()
	if err != nil {
		return err
	}
	defer wish.Close()
	until(ctx, func() bool {
		if err = r.may(m); err != nil {
			return false
		}
		if err = m.set(active); err == nil {
			err = r.may(m) // if not, the mark stays until the stop that follows a start that has failed
		}
		return true
	})
	if err != nil {
		return fmt.Errorf("%w. Run `witnessctl cluster explain %s` for details", err, r.Lease)
	}
	return nil
}
