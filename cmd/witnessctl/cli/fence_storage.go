package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/witness/api"
)

func (a *app) unblockCommand() command {
	return command{
		use:      "unblock HOST",
		args:     cobra.ExactArgs(1),
		complete: a.hostNames,
		changes:  reasonRequired,
		flags:    a.requestPowerAction(api.OpUnblock),
		short:    "Remove a host from the Ceph blocklist (unfence its storage)",
		long: `Restore a host's access to Ceph after fencing has put the host on the Ceph blocklist. The
witnesses never restore access automatically, and neither does "witnessctl fence on".

Reboot the host first. Otherwise its old connections to Ceph can write again and corrupt
data. Before you can unblock the host, the former primary on it must report that it has
stopped, or the host must be confirmed off.

` + exitHelp + "\n  5  the result is unconfirmed, so the host may still be blocklisted",
		example: "  witnessctl fence unblock app1 --reason 'rebooted'",
	}
}

// confirmStorageRequest describes the effect of a request, and returns an error unless the operator
// types the name of the host.
func (a *app) confirmStorageRequest(op, hostName string) error {
	impact := fmt.Sprintf("this command cuts the power of %s immediately. If the host cannot be powered off, the "+
		"command blocks its access to Ceph instead", hostName)
	if op == api.OpUnblock {
		impact = fmt.Sprintf("unblocking %s can corrupt data if the host has not been rebooted. Without a reboot, "+
			"the host's old connections to Ceph can write again", hostName)
	}
	if !isTerminal(a.stdin) {
		return fmt.Errorf("confirmation is required. Warning: %s. "+
			"There is no terminal to ask for confirmation, so add --yes", impact)
	}
	answer, err := a.promptLine("Warning: "+impact+".\nType the name of the host to continue: ", false)
	if err != nil || strings.TrimSpace(answer) != hostName {
		return errors.New("you did not confirm the request, so nothing was changed")
	}
	return nil
}
