package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/witness/api"
)

// fenceTestResult is the result of one witness's test of a host's fence devices.
type fenceTestResult struct {
	api.Meta
	Server string        `json:"server"`
	Test   api.FenceTest `json:"test"`
	Error  string        `json:"error,omitempty"`
}

// hasReadyLevel reports whether all devices of at least one fencing level are ready. A level is a
// group of devices that must all switch off to power off the host.
func (f *fenceTestResult) hasReadyLevel() bool {
	failed := map[int]bool{}
	for _, d := range f.Test.Devices {
		failed[d.Level] = failed[d.Level] || !d.Ready
	}
	return slices.Contains(slices.Collect(maps.Values(failed)), false)
}

// fenceTestTimeout is longer than a witness needs to give up on every device.
const fenceTestTimeout = 20 * time.Second

// runFenceTests asks every witness in parallel to test the fence devices of a host, without
// switching the power. It returns one result for each witness.
func (a *app) runFenceTests(ctx context.Context, host string) []fenceTestResult {
	tests := make([]fenceTestResult, len(a.servers))
	var all sync.WaitGroup
	for i, server := range a.servers {
		all.Go(func() {
			tests[i].Server = server
			err := a.withServer(server).send(ctx, apiCall{
				method:       http.MethodPost,
				path:         apiPath("hosts", host, "fence-test"),
				wait:         fenceTestTimeout,
				isRepeatable: true,
				isHarmless:   true,
			}, &tests[i])
			if err != nil {
				if single, ok := errors.AsType[*singleServerError](err); ok {
					// The result already contains the address of the witness.
					err = fmt.Errorf("the request failed: %w", errors.Unwrap(single.failure))
				}
				tests[i].Error = err.Error()
			}
		})
	}
	all.Wait()
	return tests
}

// testHostFencing runs `fence test`. It prints the results of all witnesses, and exits with
// ExitUnconfirmed if none of them could power off the host.
func (a *app) testHostFencing(ctx context.Context, args []string) error {
	host := args[0]
	tests := a.runFenceTests(ctx, host)
	var failed []string
	for i := range tests {
		if tests[i].Error != "" {
			failed = append(failed, "no test result from "+tests[i].Server+": "+tests[i].Error)
		}
	}
	if len(failed) == len(tests) {
		return errors.New("cannot test the fence devices of " + host + "\n" + strings.Join(failed, "\n"))
	}
	if err := a.print(tests, func(w io.Writer) { writeFenceTests(w, tests) }); err != nil {
		return err
	}
	if !slices.ContainsFunc(tests, func(t fenceTestResult) bool { return t.Error == "" && t.hasReadyLevel() }) {
		return &exitError{
			code: ExitUnconfirmed,
			err: fmt.Errorf("none of the queried witnesses can power off %s. "+
				"Fix the fence device errors above, and run the test again", host),
		}
	}
	return nil
}

// writeFenceTests prints a table of the devices that each witness has tested, followed by the
// identities, errors and warnings of the devices. A text that several witnesses report is printed
// once.
func writeFenceTests(w io.Writer, tests []fenceTestResult) {
	t := &table{head: []string{"Witness", "Level", "Device", "Ready", "Power", "Tested", "Duration"}}
	for i := range tests {
		for _, d := range tests[i].Test.Devices {
			duration := formatSeconds(d.Duration)
			tested := yesNo(d.FollowsHost)
			t.add(tests[i].Node, fmt.Sprint(d.Level), d.Device, yesNo(d.Ready), orDash(d.State), tested, duration)
		}
	}
	t.write(w)
	printed := map[string]bool{}
	for i := range tests {
		for _, d := range tests[i].Test.Devices {
			line := fmt.Sprintf("= fence device %s is %s\n", d.Device, d.Identity)
			if d.Identity != "" && !printed[line] {
				printed[line] = true
				fmt.Fprint(w, line)
			}
		}
	}
	errs, warnings := deviceMessages{}, deviceMessages{}
	for i := range tests {
		if tests[i].Error != "" {
			fmt.Fprintf(w, "! no test result from %s. Error: %s\n", tests[i].Server, tests[i].Error)
		}
		for _, d := range tests[i].Test.Devices {
			errs.add(tests[i].Node, d.Device, d.Errors)
			warnings.add(tests[i].Node, d.Device, d.Warnings)
		}
	}
	errs.write(w, "! Fence device %s failed the test (tested from %s).\n")
	warnings.write(w, "? Fence device %s has a warning (tested from %s).\n")
}

// deviceMessages collects the errors or the warnings of a fence test by the name of the device.
type deviceMessages map[string]groupedMessages

// add records that a witness has reported texts about a device.
func (m deviceMessages) add(witnessName, device string, texts []string) {
	messages := m[device]
	for _, text := range texts {
		messages.add(witnessName, text)
	}
	m[device] = messages
}

// write prints each text indented below a heading. Consecutive texts with the same heading share
// it. The arguments of headingFormat are the name of the device and the list of witnesses.
func (m deviceMessages) write(w io.Writer, headingFormat string) {
	previous := ""
	for _, device := range slices.Sorted(maps.Keys(m)) {
		for _, text := range m[device].texts {
			heading := fmt.Sprintf(headingFormat, device, strings.Join(m[device].witnesses[text], ", "))
			if heading != previous {
				fmt.Fprint(w, heading)
			}
			previous = heading
			writeMessage(w, detailMark, text)
		}
	}
}

// groupedMessages collects distinct texts in the order of their first appearance, each with the
// witnesses that reported it.
type groupedMessages struct {
	texts     []string
	witnesses map[string][]string
}

// add records that a witness has reported a text.
func (s *groupedMessages) add(witnessName, text string) {
	if s.witnesses == nil {
		s.witnesses = map[string][]string{}
	}
	if s.witnesses[text] == nil {
		s.texts = append(s.texts, text)
	}
	s.witnesses[text] = append(s.witnesses[text], witnessName)
}

// write prints one line for each text. The arguments of format are the list of witnesses and the
// text.
func (s *groupedMessages) write(w io.Writer, format string) {
	for _, text := range s.texts {
		fmt.Fprintf(w, format, strings.Join(s.witnesses[text], ", "), text)
	}
}
