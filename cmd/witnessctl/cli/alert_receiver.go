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

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
)

// receiverTestTime is longer than a witness needs to give up on a receiver.
const receiverTestTime = 20 * time.Second

func (a *app) receivers(ctx context.Context) ([]string, error) {
	body, err := fetch[adminapi.ConfigBody](ctx, a, "/v1/config")
	return each(body.Config.Receivers, func(r alert.Receiver) string { return r.Name }), err
}

func (a *app) testReceivers(ctx context.Context, names []string) (err error) {
	if len(names) == 0 {
		if names, err = a.receivers(ctx); err != nil {
			return err
		}
	}
	if len(names) == 0 {
		return errors.New("no alert receiver is configured. To add one, see docs/guides/alerts.md")
	}
	var failed []string
	tests, t := make([]api.ReceiverTestBody, len(names)), &table{head: []string{"Receiver", "Witness", "Result"}}
	for i, name := range names {
		if err := a.send(ctx, call{method: http.MethodPost, path: path("receivers", name, "test"), wait: receiverTestTime}, &tests[i]); err != nil {
			return err
		}
		for _, m := range tests[i].Messages {
			t.add(name, m.Witness, textutil.Either(m.Accepted, "accepted", strings.ReplaceAll(m.Error, "\n", "; ")))
			if !m.Accepted {
				failed = append(failed, name)
			}
		}
	}
	if err := a.print(tests, func(w io.Writer) { t.write(w) }); err != nil || len(failed) == 0 {
		return err
	}
	return fmt.Errorf("at least one witness cannot deliver notifications to %s. Check the receiver's settings and the network path", strings.Join(slices.Compact(failed), ", "))
}
