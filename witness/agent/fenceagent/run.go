// Package fenceagent implements fence_witness, a fence agent for Pacemaker (see FenceAgentAPI). The
// agent asks the witnesses to power a node off or on, and waits for the confirmation. It passes
// their refusal on to the partition that lost the quorum vote. It runs on the cluster nodes, talks
// to no fence device and makes no decisions.
//
// Start reading at [Run], and continue with agent.runAction. request.go merges all attempts of one
// incident into one request, and retry.go decides what is retried. evidence.go accepts an
// operator's confirmation or self-fencing instead of a power-off, and reboot.go keeps such a
// reboot from leaving the node off. sbd.go inspects the local node.
package fenceagent

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/usererror"
)

// These are the exit codes of a fence agent.
const (
	exitOK   = 0
	exitFail = 1
	exitOff  = 2 // The status action returns exitOff if the node is confirmed off.
)

// hostname is replaced in tests.
var hostname = os.Hostname

// Run runs the fence agent and returns its exit code. It takes the options from argv or, if argv is
// empty, from in. The exit code is 0 for success, 1 for a failure, and 2 if the status action finds
// that the node is confirmed off.
func Run(ctx context.Context, version string, argv []string, in io.Reader, out, errs io.Writer) int {
	// Pacemaker logs both streams, so both are escaped.
	out = escape.NewWriter(out, escape.Lines)
	errs = escape.NewWriter(errs, func(text string) string { return usererror.WrapSummaries(escape.Lines(text)) })
	fail := func(err error) int {
		fmt.Fprintln(errs, "fence_witness:", err)
		return exitFail
	}
	opts := defaultOptions()
	var err error
	// Pacemaker's fencer never passes arguments, because they would expose secrets in the process
	// list.
	if len(argv) > 0 {
		opts.interactive = true
		err = opts.parseArgs(argv)
	} else {
		err = opts.parseInput(in)
	}
	if err != nil {
		return fail(err)
	}
	// These requests come without other options, so they are handled before validation.
	switch {
	case opts.help, opts.action == "manpage":
		fmt.Fprint(out, formatHelp())
		return exitOK
	case opts.version:
		fmt.Fprintln(out, version)
		return exitOK
	case opts.action == "metadata":
		fmt.Fprint(out, formatMetadata())
		return exitOK
	}
	// The timer starts here, so that a failure that was slow anyway is not delayed further.
	minTimeElapsed := time.After(min(minFailureTime, opts.timeLimit()))
	failAfterDelay := func(err error) int {
		if opts.isPowerAction() && !opts.interactive {
			// Without this delay, Pacemaker would use up its attempts before an operator can fix
			// the problem.
			select {
			case <-minTimeElapsed:
			case <-ctx.Done():
			}
		}
		return fail(err)
	}
	if err := opts.validate(); err != nil {
		return failAfterDelay(err)
	}
	// This action does not use the network, so that a device can be configured while the witnesses
	// are unreachable.
	if opts.action == "validate-all" {
		return exitOK
	}
	c, err := newClient(opts)
	if err != nil {
		return failAfterDelay(err)
	}
	a := agent{
		options:     opts,
		client:      c,
		out:         out,
		errOut:      errs,
		now:         time.Now,
		localName:   "an unknown host",
		nextAttempt: map[string]int{},
	}
	// The witnesses need to know which partition a request comes from, and the fencer does not pass
	// the name of the node on which it runs.
	if node, err := hostname(); err == nil {
		a.localName = node
	}
	actionCtx, cancel := context.WithTimeout(ctx, opts.timeLimit())
	defer cancel()
	code, err := a.runAction(actionCtx)
	if err != nil {
		return failAfterDelay(err)
	}
	return code
}
