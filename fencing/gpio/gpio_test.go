package gpio

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/fencetest"
	"github.com/quorate/quorate/test/must"
)

// wired is a board with a relay on line 17 and an optocoupler on line 27.
type wired struct {
	high, driven map[int]bool
	welded       bool // the contact stays closed
	dead         bool // the chip takes commands and does nothing
}

func newWired() *wired { return &wired{high: map[int]bool{27: true}, driven: map[int]bool{}} }

func (w *wired) Read(chip string, line int) (high, driven bool, err error) {
	if chip != "pinctrl-bcm2711" {
		return false, false, errors.New("no such chip")
	}
	return w.high[line], w.driven[line], nil
}

func (w *wired) Drive(_ string, line int, high bool) error {
	if w.dead {
		return nil
	}
	w.high[line], w.driven[line] = high, true
	if line == 17 {
		w.high[27] = w.welded || !high
	}
	return nil
}

func settings(change ...string) map[string]string {
	s := map[string]string{"witness": "w3", "chip": "pinctrl-bcm2711", "line": "17", "sense_line": "27"}
	for i := 0; i < len(change); i += 2 {
		if s[change[i]] = change[i+1]; change[i+1] == "" {
			delete(s, change[i])
		}
	}
	return s
}

func TestOff(t *testing.T) {
	for _, c := range []struct {
		name   string
		board  func(*wired)
		change []string
		here   string
		proven bool
	}{
		{"well", func(*wired) {}, nil, "w3", true},
		{"at another witness", func(*wired) {}, nil, "w1", false},
		{"welded", func(w *wired) { w.welded = true }, nil, "w3", false},
		{"dead", func(w *wired) { w.dead = true }, nil, "w3", false},
		{"an input that floats high", func(w *wired) { w.dead, w.high[17], w.high[27] = true, true, false }, nil, "w3", false},
		{"the sense line is an output", func(w *wired) { w.driven[27] = true }, nil, "w3", false},
		{"no such chip", func(*wired) {}, []string{"chip", "pinctrl-rp1"}, "w3", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				board := newWired()
				c.board(board)
				dev := must.Get(Open(settings(c.change...), c.here, board))(t)
				res := fencetest.Fence(t, fencing.Timing{}, dev)
				if got := res.Outcome == fencing.Confirmed; got != c.proven {
					t.Errorf("proven: %t: %+v", got, res)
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

func TestCheck(t *testing.T) {
	for driven, faults := range map[bool]int{false: 0, true: 1} {
		board := newWired()
		board.driven[27] = driven
		dev := must.Get(Open(settings(), "w3", board))(t)
		if r, err := dev.Check(t.Context()); err != nil || len(r.Errors) != faults {
			t.Errorf("sense line driven: %t: %+v, %v", driven, r, err)
		}
	}
}

func TestEveryFaultAtOnce(t *testing.T) {
	open := func(s map[string]string) (fencing.Device, error) { return Open(s, "w3", newWired()) }
	fencetest.ExpectInvalidSettings(t, open, map[string]string{"off_level": "up", "sense_line": "-3", "relay": "1"}, "",
		"off_level: must be high or low, not \"up\"", "sense_line: -3", "relay: no such setting", "gpio: witness:", "gpio: chip:", "gpio: line:")
	for _, sense := range []string{"17", ""} {
		fencetest.ExpectInvalidSettings(t, open, settings("sense_line", sense), "") // the relay would sense itself
	}
}
