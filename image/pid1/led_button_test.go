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

// newLEDBoard creates the sysfs files of a board with a green LED. It also returns a function that
// checks the LED's trigger and on-time.
func newLEDBoard(t *testing.T) (board hw.Root, expectLED func(when, want string)) {
	t.Helper()
	root := t.TempDir()
	dir := filepath.Join(root, "sys/class/leds/ACT")
	for _, name := range []string{"trigger", "delay_on", "delay_off", "brightness"} {
		putFile(t, dir, name, "")
	}
	return hw.Root(root), func(when, want string) {
		if got := fmt.Sprintf("%s %s", must.ReadFile(t, dir+"/trigger"), must.ReadFile(t, dir+"/delay_on")); got !=
			want {
			t.Errorf("%s: %s", when, got)
		}
	}
}

// TestLEDShowsWitnessState checks that the LED shows the state that the witness reports, except
// while the button is held.
func TestLEDShowsWitnessState(t *testing.T) {
	root, expectLED := newLEDBoard(t)
	sup := &supervisor{bootTime: time.Now(), led: statusLED{root: root}}
	socket := must.Get(net.ListenUnixgram("unixgram", &net.UnixAddr{
		Name: filepath.Join(t.TempDir(), "notify"),
		Net:  "unixgram",
	}))(t)
	done, heartbeats := make(chan struct{}), make(chan struct{}, 1)
	go func() { sup.readNotifications(socket, heartbeats); close(done) }()
	witness := must.Get(net.Dial("unixgram", socket.LocalAddr().String()))(t)
	defer witness.Close()
	for _, line := range []string{hw.NotifyStatePrefix + string(hw.LEDLeading), "READY=1\n"} {
		must.Get(witness.Write([]byte(line)))(t)
	}
	<-heartbeats // The heartbeat was sent after the state.
	expectLED("a leader", "timer 1900")
	sup.led.setButtonHeld(true)
	expectLED("the button is held", "timer 250")
	sup.led.setState(hw.LEDNoQuorum)
	expectLED("the button is still held", "timer 250")
	sup.led.setButtonHeld(false)
	expectLED("the button was let go", "timer 100")
	socket.Close()
	<-done
}

func TestConfiguredLED(t *testing.T) {
	dir := t.TempDir()
	if got := configuredLED(dir); got != hw.AutoLED {
		t.Errorf("without a configuration: %s", got)
	}
	for text, want := range map[string]string{
		"name: w1\n": hw.AutoLED,
		"name: w1\nhardware: {led: \"blue:status\"}\n": "blue:status",
	} {
		must.WriteFile(t, filepath.Join(dir, witnessConfigName), text)
		if got := configuredLED(dir); got != want {
			t.Errorf("%q: %s", text, got)
		}
	}
}

func TestConsoles(t *testing.T) {
	const list = "ttyS0                -W- (EC   a)    4:64\ntty0                 -WU (E  p  )    4:7\n" +
		"netcon0              -W- (E     )\n"
	if got := parseConsoles(list); !reflect.DeepEqual(got, []string{"/dev/ttyS0", "/dev/tty0"}) {
		t.Error(got)
	}
	file := filepath.Join(t.TempDir(), "tty")
	must.WriteFile(t, file, "")
	if err := writeToTerminals([]string{file + "9", file}, "a picture"); err == nil {
		t.Error("a terminal that is not there is no error")
	}
	if raw, err := os.ReadFile(file); err != nil || string(raw) != "a picture" {
		t.Errorf("%q, %v", raw, err)
	}
}
