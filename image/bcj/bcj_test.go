package bcj

import (
	"bytes"
	"os"
	"testing"

	"quorate/test/must"
)

func TestOneTargetIsOneText(t *testing.T) {
	got := Encode([]byte("\xe8\x3b\x00\x00\x00"+"\xe8\x36\x00\x00\x00"+"\x48\x8d\x05\x2f\x00\x00\x00"+"\xe8data."), 17)
	if want := "\xe8\x40\x00\x00\x00" + "\xe8\x40\x00\x00\x00" + "\x48\x8d\x05\x40\x00\x00\x00" + "\xe8data."; !bytes.HasPrefix(got, []byte(want)) {
		t.Errorf("% x", got)
	}
}

func roundTrip(t *testing.T, program []byte, code uint) {
	if back, err := Decode(Encode(program, int(code%uint(len(program)+1)))); err != nil || !bytes.Equal(back, program) {
		t.Errorf("it comes back as something else: %v", err)
	}
}

func TestThisProgram(t *testing.T) {
	self := must.Get(os.Executable())(t)
	program := must.Read(t, self)
	roundTrip(t, program, uint(len(program)))
	for _, none := range []string{"", "no filtered program"} {
		if _, err := Decode([]byte(none)); err == nil {
			t.Errorf("%q is taken", none)
		}
	}
}

func FuzzRoundTrip(f *testing.F) {
	f.Add([]byte("\x8d\xe8\xe8\x8b\x05\xe8\x83\x3d\xff\xff\xff\xff\xe8"), uint(13))
	f.Add([]byte{}, uint(0))
	f.Fuzz(roundTrip)
}
