package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
)

func TestExitKeepsTheTextAroundAnAPIError(t *testing.T) {
	const outer = "the drill started as execution 7"
	errs := api.ConfigErrors{{File: "a.yaml", Line: 3, Message: "unknown key"}}
	causes := map[string]*api.Error{
		"no leader":                   {Code: api.CodeNoQuorum, Message: "no leader"},
		"refused by rule a.b: denied": {Code: api.CodeRefused, Rule: "a.b", Message: "denied"},
		"may be on or off":            {Code: api.CodeUnconfirmed, Message: "timeout"},
		"rejected the value":          {Code: api.CodeInvalid, Message: "query.wait is invalid"},
		"a.yaml:3: unknown key":       invalidConfigError(errs),
	}
	for want, cause := range causes {
		for _, err := range []error{fmt.Errorf(outer+". Cause: %w", cause), errors.Join(cause, errors.New(outer))} {
			var stdout, stderr bytes.Buffer
			a := &app{out: &stdout, err: newEscapingWriter(&stderr), format: formatJSON}
			if code := a.reportError(err); code != exitCode(cause) {
				t.Errorf("%v: the exit code is %d", err, code)
			}
			if got := usererror.Unfold(stderr.String()); strings.Count(got, outer) != 1 ||
				strings.Count(got, want) != 1 {
				t.Errorf("want %q and %q once each in:\n%s", outer, want, &stderr)
			}
			var document api.Error
			must.NoError(t, json.Unmarshal(stdout.Bytes(), &document))
			if document.Code != cause.Code || !strings.Contains(document.Message, outer) {
				t.Errorf("want %q and the code %s in:\n%s", outer, cause.Code, &stdout)
			}

			stdout.Reset()
			stderr.Reset()
			a.reportError(&alreadyPrintedError{err})
			if stdout.Len() > 0 || !strings.Contains(stderr.String(), outer) {
				t.Errorf("after a report, want only %q on standard error, got:\n%s%s", outer, &stdout, &stderr)
			}
		}
	}
}
