package gpio

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/test/must"
)

// fakeBoard simulates a board with a relay on line 17 and an optocoupler on line 27.
type fakeBoard struct {
	high, driven    map[int]bool
	welded          bool // welded keeps the relay contact closed.
	ignoresCommands bool // ignoresCommands makes Drive succeed without any effect.
}

func newFakeBoard() *fakeBoard {
	return &fakeBoard{high: map[int]bool{27: true}, driven: map[int]bool{}}
}

func (w *fakeBoard) Read(chip string, line int) (high, driven bool, err error) {
	if chip != "pinctrl-bcm2711" {
		return false, false, errors.New("no such chip")
	}
	return w.high[line], w.driven[line], nil
}

func (w *fakeBoard) Drive(_ string, line int, high bool) error {
	if w.ignoresCommands {
		return nil
	}
	w.high[line], w.driven[line] = high, true
	if line == 17 {
		w.high[27] = w.welded || !high
	}
	return nil
}

// newSettings returns valid settings, changed by the given key and value pairs. An empty value
// deletes the key.
func newSettings(overrides ...string) map[string]string {
	s := map[string]string{"witness": "w3", "chip": "pinctrl-bcm2711", "line": "17", "sense_line": "27"}
	for i := 0; i < len(overrides); i += 2 {
		if s[overrides[i]] = overrides[i+1]; overrides[i+1] == "" {
			delete(s, overrides[i])
		}
	}
	return s
}

// TestOff checks that a power-off is confirmed only with a working relay and sense line on the
// local witness.
func TestOff(t *testing.T) {
	for _, c := range []struct {
		name   string
		board  func(*fakeBoard)
		change []string
		here   string
		proven bool
	}{
		{"well", func(*fakeBoard) {}, nil, "w3", true},
		{"at another witness", func(*fakeBoard) {}, nil, "w1", false},
		{"welded", func(w *fakeBoard) { w.welded = true }, nil, "w3", false},
		{"dead", func(w *fakeBoard) { w.ignoresCommands = true }, nil, "w3", false},
		{
			"an input that floats high",
			func(w *fakeBoard) { w.ignoresCommands, w.high[17], w.high[27] = true, true, false },
			nil,
			"w3",
			false,
		},
		{"the sense line is an output", func(w *fakeBoard) { w.driven[27] = true }, nil, "w3", false},
		{"no such chip", func(*fakeBoard) {}, []string{"chip", "pinctrl-rp1"}, "w3", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				board := newFakeBoard()
				c.board(board)
				dev := must.Get(Open(newSettings(c.change...), c.here, board))(t)
				res := fencetest.Fence(t, fencing.Timing{}, dev)
				if got := res.Outcome == fencing.Confirmed; got != c.proven {
					t.Errorf("got confirmed=%t, want the opposite: %+v", got, res)
				}
				if c.here != "w3" && len(board.driven) > 0 {
					t.Error("a line of another board was driven")
				}
				if !c.proven {
					return
				}
				must.NoError(t, dev.On(t.Context()))
				fencetest.ExpectPowerState(t, dev, fencing.PowerOn)
			})
		})
	}
}

// TestCheck checks that a sense line that is configured as an output is reported as an error.
func TestCheck(t *testing.T) {
	for driven, wantErrors := range map[bool]int{false: 0, true: 1} {
		board := newFakeBoard()
		board.driven[27] = driven
		dev := must.Get(Open(newSettings(), "w3", board))(t)
		if r, err := dev.Check(t.Context()); err != nil || len(r.Errors) != wantErrors {
			t.Errorf("sense line driven: %t: %+v, %v", driven, r, err)
		}
	}
}

func TestAllSettingErrorsAreReported(t *testing.T) {
	open := func(s map[string]string) (fencing.Device, error) { return Open(s, "w3", newFakeBoard()) }
	fencetest.ExpectInvalidSettings(t, open, map[string]string{"off_level": "up", "sense_line": "-3", "relay": "1"}, "",
		"off_level: the value must be `high` or `low`, not "+
			"\"up\"", "sense_line: -3", "relay: no such setting", "gpio: witness:",
		"gpio: chip:", "gpio: line:")
	for _, sense := range []string{"17", ""} {
		// The sense line is required and must differ from the relay line.
		fencetest.ExpectInvalidSettings(t, open, newSettings("sense_line", sense), "")
	}
}
