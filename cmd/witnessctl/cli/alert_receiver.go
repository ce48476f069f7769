package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
)

// receiverTestTimeout is longer than a witness needs to give up on a receiver.
const receiverTestTimeout = 20 * time.Second

// receiverNames returns the names of all configured alert receivers.
func (a *app) receiverNames(ctx context.Context) ([]string, error) {
	body, err := fetchJSON[adminapi.ConfigBody](ctx, a, "/v1/config")
	return mapSlice(body.Config.Receivers, func(r alert.Receiver) string { return r.Name }), err
}

// testReceivers runs `alert test`. Every witness sends a test notification to the named receivers,
// or to all receivers if names is empty. It returns an error if any delivery fails.
func (a *app) testReceivers(ctx context.Context, names []string) (err error) {
	if len(names) == 0 {
		if names, err = a.receiverNames(ctx); err != nil {
			return err
		}
	}
	if len(names) == 0 {
		return errors.New("no alert receiver is configured. To add one, see docs/guides/alerts.md")
	}
	var failed []string
	tests := make([]api.ReceiverTestBody, len(names))
	t := &table{head: []string{"Receiver", "Witness", "Result"}}
	for i, name := range names {
		request := apiCall{method: http.MethodPost, path: apiPath("receivers", name, "test"), wait: receiverTestTimeout}
		if err := a.send(ctx, request, &tests[i]); err != nil {
			return err
		}
		for _, m := range tests[i].Messages {
			result := "accepted"
			if !m.Accepted {
				result = strings.ReplaceAll(m.Error, "\n", "; ")
			}
			t.add(name, m.Witness, result)
			if !m.Accepted {
				failed = append(failed, name)
			}
		}
	}
	if err := a.print(tests, func(w io.Writer) { t.write(w) }); err != nil || len(failed) == 0 {
		return err
	}
	return fmt.Errorf("at least one witness could not deliver the test notification. "+
		"Check the settings of these receivers and the network path to them: %s",
		strings.Join(slices.Compact(failed), ", "))
}
