package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/witness/agent/pairproto"
)

// pairHost is a database host on which witnessctl runs the steps of an adoption through ssh.
type pairHost struct {
	command []string // command runs `witness-agent adopt` on the host.
	name    string   // name is the short host name from the command line, or empty for an IP address.
	request pairproto.Request

	server *pairproto.Server // server is nil until a supported server has been found.
	report pairHostReport

	// These fields tell a rollback what to undo. Each is set before its step runs, because a step
	// that fails may still have had an effect.
	isPrepared, isAgentStarted bool
}

// newPairHost returns the host for an ssh destination of the form [USER@]HOST. The default user is
// root, and any other user runs the agent with sudo.
func newPairHost(ssh, destination string, request pairproto.Request) *pairHost {
	user, host, hasUser := strings.Cut(destination, "@")
	if !hasUser {
		user, host = "root", destination
	}
	command := append(strings.Fields(ssh), user+"@"+host)
	if user != "root" {
		command = append(command, "sudo", "-n")
	}
	h := &pairHost{command: append(command, "witness-agent", "adopt"), name: shortName(host), request: request}
	h.report.Name = cmp.Or(h.name, host)
	return h
}

// callAgent runs one adoption step on the host through ssh and returns the agent's response.
// Passwords and keys travel on standard input, never on a command line.
func (h *pairHost) callAgent(ctx context.Context, step pairproto.Step) (*pairproto.Response, error) {
	input, err := json.Marshal(h.request)
	if err != nil {
		return nil, err
	}
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, h.command[0], slices.Concat(h.command[1:], []string{string(step)})...)
	cmd.Stdin = bytes.NewReader(input)
	cmd.Stderr = &stderr
	cmd.WaitDelay = time.Second // The master process of a shared ssh connection keeps the pipes open.
	output, err := cmd.Output()
	if err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		errorOutput := escape.Line(usererror.Unfold(strings.TrimSpace(stderr.String())))
		// If the agent itself reports an error, advice about ssh and packages would mislead.
		if cause, ok := strings.CutPrefix(errorOutput, "witness-agent: "); ok {
			return nil, fmt.Errorf("the agent on %s reported an error. Cause: %s", h.report.Name, cause)
		}
		return nil, fmt.Errorf("cannot run witness-agent on %s. "+
			"Check that you can log in with ssh, and that the package "+
			"quorate-agent is installed on that host.\n  Failed command: %s\n  Result: %w\n  Error output: %s",
			h.report.Name, strings.Join(cmd.Args, " "), cmp.Or(ctx.Err(), err), errorOutput)
	}
	// Login scripts may print text before the response, which is the last line.
	output = bytes.TrimSpace(output)
	var response pairproto.Response
	if err := json.Unmarshal(output[bytes.LastIndexByte(output, '\n')+1:], &response); err != nil {
		return nil, fmt.Errorf("the response of witness-agent on %s is invalid. "+
			"Check that witness-agent and witnessctl have the same version. Cause: %w", h.report.Name, err)
	}
	if response.Error != "" {
		return nil, fmt.Errorf("step %s failed on %s.\n  %s",
			step, h.report.Name, escape.Lines(response.Error))
	}
	return &response, nil
}

// discoverServer asks the host which database server it runs, and records the answer. The host name
// from the command line takes precedence over the name that the host reports.
func (h *pairHost) discoverServer(ctx context.Context) error {
	response, err := h.callAgent(ctx, pairproto.StepDiscover)
	if err != nil {
		return err
	}
	h.report.Add(response.Findings)
	h.server = response.Server
	if h.server != nil {
		if h.name != "" {
			h.server.Name = h.name
		} else {
			h.server.Name = shortName(h.server.Name)
		}
		h.report.Name = h.server.Name
		h.report.Version = h.server.Version
	}
	return nil
}
