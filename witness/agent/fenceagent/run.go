// Package fenceagent is fence_witness, a fence agent for Pacemaker (FenceAgentAPI): it asks the witnesses to power a node off
// or on, waits for the proof, and passes their refusal on to the side that lost the vote. It runs on the nodes, speaks to no
// device and decides nothing.
//
// Start at Run, then agent.do. order.go makes all attempts of one incident one order; retry.go says what is tried again.
// evidence.go accepts a confirmation or self-fencing instead of a power-off, and sbd.go inspects the local node.
package fenceagent

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/quorate/quorate/internal/escape"
)

// The exit codes of a fence agent.
const (
	exitOK   = 0
	exitFail = 1
	exitOff  = 2 // of status: the node is off
)

// hostname is replaced in tests.
var hostname = os.Hostname

// Run does what the command line, or without one the input, asks for, and returns the exit code.
func Run(ctx context.Context, version string, argv []string, in io.Reader, out, errs io.Writer) int {
	out, errs = escape.NewWriter(out, escape.Lines), escape.NewWriter(errs, escape.Lines) // Pacemaker logs both
	fail := func(err error) int {
		fmt.Fprintln(errs, "fence_witness:", err)
		return exitFail
	}
	o := defaults()
	var err error
	// The fencer never passes arguments: those would show secrets in the list of
	// processes.
	if len(argv) > 0 {
		o.byHand = true
		err = o.parseArgs(argv)
	} else {
		err = o.parseInput(in)
	}
	if err != nil {
		return fail(err)
	}
	// Before validate: these are asked for without any options.
	switch {
	case o.help, o.action == "manpage":
		fmt.Fprint(out, help())
		return exitOK
	case o.version:
		fmt.Fprintln(out, version)
		return exitOK
	case o.action == "metadata":
		fmt.Fprint(out, metadata())
		return exitOK
	}
	// Counted from here, so that a failure that took long by itself is not delayed again.
	slow := time.After(min(settledTime, o.budget()))
	late := func(err error) int {
		if o.powers() && !o.byHand {
			select { // or Pacemaker has spent its attempts before anybody can mend what is wrong
			case <-slow:
			case <-ctx.Done():
			}
		}
		return fail(err)
	}
	if err := o.validate(); err != nil {
		return late(err)
	}
	// Without the network: a device may be configured while the witnesses are away.
	if o.action == "validate-all" {
		return exitOK
	}
	c, err := newClient(o)
	if err != nil {
		return late(err)
	}
	a := agent{options: o, client: c, out: out, errs: errs, now: time.Now, node: "an unknown host", tried: map[string]int{}}
	// The fencer does not say on which node it runs, and the witnesses ask on whose side
	// that is.
	if node, err := hostname(); err == nil {
		a.node = node
	}
	within, cancel := context.WithTimeout(ctx, o.budget())
	defer cancel()
	code, err := a.do(within)
	if err != nil {
		return late(err)
	}
	return code
}
