package settings

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
)

// The setup page and the init process of the appliance communicate through these locations.
const (
	SetupSocket = "@quorate/setup" // Init accepts the requests of the setup page on this Unix socket.
	// The setup page puts the directory of a new cluster's first witness here.
	BootstrapDir = "/tmp/setup/node"
)

// These are the requests that the setup page sends to init.
const (
	// RequestState returns a SetupState as YAML.
	RequestState = "now"
	// RequestShow writes the text of the request to every console.
	RequestShow = "show"
	// RequestApply carries settings as YAML. The machine either becomes a witness or stays
	// unchanged.
	RequestApply = "take"
)

// WitnessSocket is the Unix socket on which init accepts requests from the witness process.
const WitnessSocket = "@quorate/witness"

// These are the requests that the witness sends to init. The types of package hw are encoded as
// YAML. After an update or a change of settings, the machine is "on trial": it may still roll back.
const (
	// RequestInstall installs an update. It carries the name of the user who supplied the update,
	// and returns the version of the update.
	RequestInstall = "install"
	// RequestCheckConfirmed is rejected while the running version is on trial.
	RequestCheckConfirmed = "kept"
	// RequestSettings returns the current settings.
	RequestSettings = "settings"
	// RequestChange carries an hw.SettingsChange. It returns an hw.Trial, or null if nothing
	// differs.
	RequestChange = "change"
	// RequestConfirm carries the ID of a trial to confirm, and returns the hw.Trial.
	RequestConfirm = "confirm"
	// RequestUnpack carries the launcher path of a program in package ondemand, and makes that
	// program available until the next boot.
	RequestUnpack = "unpack"
)

// SetupState holds the settings that a new machine received before its setup page started, and the
// errors that kept it from becoming a witness with them.
type SetupState struct {
	Settings map[string]string
	Errors   ValidationErrors
}

// maxRequestBytes is the most that ServeRequest reads of one request.
const maxRequestBytes = 256 << 10

// RejectedError is the reason that init gave for rejecting a request.
type RejectedError string

// Error implements error.
func (r RejectedError) Error() string { return string(r) }

// SendRequest sends a request with its text to init over a Unix socket, and returns the response.
// The response may take minutes. If init rejects the request, the error is a [RejectedError].
func SendRequest(ctx context.Context, socket, request, text string) (string, error) {
	conn, err := (&net.Dialer{}).DialContext(ctx, "unix", socket)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if _, err := io.WriteString(conn, request+"\n"+text); err != nil {
		return "", err
	}
	if err := conn.(*net.UnixConn).CloseWrite(); err != nil {
		return "", err
	}
	raw, err := io.ReadAll(conn)
	if err != nil {
		return "", err
	}
	status, response, _ := strings.Cut(string(raw), "\n")
	switch status {
	case "done":
		return response, nil
	case "refused":
		return "", RejectedError(response)
	}
	return "", errors.New("the init process of the appliance did not respond. Check the console of the appliance")
}

// ServeRequest is the server side of [SendRequest]. It reads one request from conn, responds with
// the result of handle, and closes conn. The first line of a request is its name, and the first
// line of a response is its status.
func ServeRequest(conn net.Conn, handle func(request, text string) (string, error)) {
	defer conn.Close()
	raw, err := io.ReadAll(io.LimitReader(conn, maxRequestBytes))
	if err != nil {
		return
	}
	request, text, _ := strings.Cut(string(raw), "\n")
	response, err := handle(request, text)
	if err != nil {
		_, _ = io.WriteString(conn, "refused\n"+err.Error())
		return
	}
	_, _ = io.WriteString(conn, "done\n"+response)
}
