//go:build linux

package pid1

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/test/must"
)

// lampBoard is a board with a green lamp.
func lampBoard(t *testing.T) (board hw.Root, shows func(when, want string)) {
	t.Helper()
	root := t.TempDir()
	dir := filepath.Join(root, "sys/class/leds/ACT")
	for _, name := range []string{"trigger", "delay_on", "delay_off", "brightness"} {
		putFile(t, dir, name, "")
	}
	return hw.Root(root), func(when, want string) {
		if got := fmt.Sprintf("%s %s", must.ReadFile(t, dir+"/trigger"), must.ReadFile(t, dir+"/delay_on")); got != want {
			t.Errorf("%s: %s", when, got)
		}
	}
}

// TestWitnessTellsItsState: the lamp shows what the witness says, but for the time in
// which somebody holds the button.
func TestWitnessTellsItsState(t *testing.T) {
	root, shows := lampBoard(t)
	g := &guard{boot: time.Now(), lamp: lamp{root: root}}
	signs := must.Get(net.ListenUnixgram("unixgram", &net.UnixAddr{Name: filepath.Join(t.TempDir(), "notify"), Net: "unixgram"}))(t)
	heard, well := make(chan struct{}), make(chan struct{}, 1)
	go func() { g.listen(signs, well); close(heard) }()
	witness := must.Get(net.Dial("unixgram", signs.LocalAddr().String()))(t)
	defer witness.Close()
	for _, line := range []string{hw.NotifyStatePrefix + string(hw.LEDLeading), "READY=1\n"} {
		must.Get(witness.Write([]byte(line)))(t)
	}
	<-well // which came after the state
	shows("a leader", "timer 1900")
	g.lamp.hold(true)
	shows("the button is held", "timer 250")
	g.lamp.show(hw.LEDNoQuorum)
	shows("the button is still held", "timer 250")
	g.lamp.hold(false)
	shows("the button was let go", "timer 100")
	signs.Close()
	<-heard
}

func TestWantedLamp(t *testing.T) {
	dir := t.TempDir()
	if got := wantedLED(dir); got != hw.AutoLED {
		t.Errorf("without a configuration: %s", got)
	}
	for text, want := range map[string]string{"name: w1\n": hw.AutoLED, "name: w1\nhardware: {led: \"blue:status\"}\n": "blue:status"} {
		must.WriteFile(t, filepath.Join(dir, nodeName), text)
		if got := wantedLED(dir); got != want {
			t.Errorf("%q: %s", text, got)
		}
	}
}

func TestConsoles(t *testing.T) {
	const list = "ttyS0                -W- (EC   a)    4:64\ntty0                 -WU (E  p  )    4:7\nnetcon0              -W- (E     )\n"
	if got := terminals(list); !reflect.DeepEqual(got, []string{"/dev/ttyS0", "/dev/tty0"}) {
		t.Error(got)
	}
	file := filepath.Join(t.TempDir(), "tty")
	must.WriteFile(t, file, "")
	if err := showOn([]string{file + "9", file}, "a picture"); err == nil {
		t.Error("a terminal that is not there is no error")
	}
	if raw, err := os.ReadFile(file); err != nil || string(raw) != "a picture" {
		t.Errorf("%q, %v", raw, err)
	}
}
