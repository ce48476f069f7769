package settings

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
)

// What the set-up page and the first process of the machine have in common.
const (
	SetupSocket  = "@quorate/setup"  // on which the first process takes orders
	BootstrapDir = "/tmp/setup/node" // where the page leaves the folder of a first witness
)

// The orders of the page.
const (
	RequestState = "now"  // what is Known, as YAML
	RequestShow  = "show" // a text on every console
	RequestApply = "take" // settings, as YAML: the machine becomes a witness, or is as it was
)

// WitnessSocket is where the first process takes the orders of the witness.
const WitnessSocket = "@quorate/witness"

// The orders of the witness. Types of package hw travel as YAML.
const (
	RequestInstall        = "install"  // who has brought an update → its version
	RequestCheckConfirmed = "kept"     // refused while this version is on trial
	RequestSettings       = "settings" // → Settings
	RequestChange         = "change"   // Change → Trial, or null if nothing is different
	RequestConfirm        = "confirm"  // the ID of a trial → Trial
)

// SetupState is what a new machine was told before its page came up, and why that was not enough.
type SetupState struct {
	Texts  map[string]string
	Faults ValidationErrors
}

const longest = 256 << 10 // bytes of an order

// RejectedError is the first process saying no, and why.
type RejectedError string

// Error implements error.
func (r RejectedError) Error() string { return string(r) }

// SendRequest sends an order and returns its answer, which may take minutes.
func SendRequest(ctx context.Context, socket, order, text string) (string, error) {
	c, err := (&net.Dialer{}).DialContext(ctx, "unix", socket)
	if err != nil {
		return "", err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	if _, err := io.WriteString(c, order+"\n"+text); err != nil {
		return "", err
	}
	if err := c.(*net.UnixConn).CloseWrite(); err != nil {
		return "", err
	}
	raw, err := io.ReadAll(c)
	if err != nil {
		return "", err
	}
	verdict, answer, _ := strings.Cut(string(raw), "\n")
	switch verdict {
	case "done":
		return answer, nil
	case "refused":
		return "", RejectedError(answer)
	}
	return "", errors.New("the init process of the appliance did not respond. Check the console of the appliance")
}

// ServeRequest reads one order, and answers with what f returns.
func ServeRequest(c net.Conn, f func(order, text string) (string, error)) {
	defer c.Close()
	raw, err := io.ReadAll(io.LimitReader(c, longest))
	if err != nil {
		return
	}
	order, text, _ := strings.Cut(string(raw), "\n")
	answer, err := f(order, text)
	if err != nil {
		_, _ = io.WriteString(c, "refused\n"+err.Error())
		return
	}
	_, _ = io.WriteString(c, "done\n"+answer)
}
