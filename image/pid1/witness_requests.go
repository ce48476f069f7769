//go:build linux

package pid1

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/internal/retry"
)

// serveWitnessRequests serves the witness's requests on a Unix socket in the background, one at a
// time, until ctx is canceled. After it has installed an update, it calls shutDown to reboot. Init
// does not trust the witness, and decides for itself which updates and settings are acceptable.
func (sup *supervisor) serveWitnessRequests(ctx context.Context, socket string, shutDown func()) error {
	listener, err := net.Listen("unix", socket)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			_ = conn.SetDeadline(time.Now().Add(responseTime)) // A slow client would block the next request.
			installed := false
			settings.ServeRequest(conn, func(request, text string) (string, error) {
				response, err := sup.handleWitnessRequest(ctx, request, text)
				installed = request == settings.RequestInstall && err == nil
				_ = conn.SetDeadline(time.Now().Add(responseTime))
				return response, err
			})
			if installed {
				retry.Sleep(ctx, responseTime)
				shutDown()
			}
		}
	}()
	return nil
}

// handleWitnessRequest executes one request of the witness, and returns the response. text is the
// argument of the request.
//
// After an upgrade, the running version is on trial until the witness is healthy, and may still be
// rolled back. Settings cannot be changed during that time, and RequestCheckConfirmed only tests
// whether it is over. A settings change has a trial of its own: RequestChange applies the change,
// which is rolled back unless RequestConfirm follows in time.
func (sup *supervisor) handleWitnessRequest(ctx context.Context, request, text string) (string, error) {
	var response any
	var err error
	switch manager := sup.settingsManager.Load(); {
	case request == settings.RequestInstall:
		return sup.installUpdate(fmt.Sprintf("%.200s", text))
	case request == settings.RequestUnpack:
		return "", unpackProgram(sup.loader, text)
	case sup.isOnTrial() && (request == settings.RequestCheckConfirmed || request == settings.RequestChange):
		return "", errors.New("this appliance accepts no changes while it is testing its last upgrade. " +
			"The test ends when the witness is healthy or the upgrade is rolled back. " +
			"Try again after the test")
	case request == settings.RequestCheckConfirmed:
		return "", nil
	case manager == nil:
		return "", errors.New("this machine is not set up as a witness yet")
	case request == settings.RequestSettings:
		response = manager.describeSettings()
	case request == settings.RequestConfirm:
		response, err = manager.confirmTrial(ctx, text)
	case request == settings.RequestChange && len(text) <= maxChangeBytes:
		var change hw.SettingsChange
		if err = yaml.Unmarshal([]byte(text), &change); err == nil {
			response, err = manager.beginTrial(ctx, change)
		}
	case request == settings.RequestChange:
		err = fmt.Errorf("the settings change has %d bytes, but the limit is %d", len(text), maxChangeBytes)
	default:
		err = fmt.Errorf("internal error: this appliance does not know the request %.20q. "+
			"Report this as a bug", request)
	}
	if err != nil {
		return "", err
	}
	raw, err := yaml.Marshal(response)
	return string(raw), err
}

const maxChangeBytes = 2000 // maxChangeBytes limits the size of a request to change settings.
