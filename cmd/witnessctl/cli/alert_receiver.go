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
		return errors.New("no receiver is declared, so nobody is told anything: see docs/receivers.md")
	}
	var failed []string
	tests, t := make([]api.ReceiverTestBody, len(names)), &table{head: []string{"Receiver", "From", "Test message"}}
	for i, name := range names {
		if err := a.send(ctx, call{method: http.MethodPost, path: path("receivers", name, "test"), wait: receiverTestTime}, &tests[i]); err != nil {
			return err
		}
		for _, m := range tests[i].Messages {
			t.add(name, m.Witness, textutil.Either(m.Taken, "taken", strings.ReplaceAll(m.Fault, "\n", "; ")))
			if !m.Taken {
				failed = append(failed, name)
			}
		}
	}
	if err := a.print(tests, func(w io.Writer) { t.write(w) }); err != nil || len(failed) == 0 {
		return err
	}
	return fmt.Errorf("not every witness can deliver to %s: mend the settings or the way there, and try again", strings.Join(slices.Compact(failed), ", "))
}
