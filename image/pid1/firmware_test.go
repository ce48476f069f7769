//go:build linux

package pid1

import (
	"bytes"
	"encoding/hex"
	"testing"
)

// TestBootEntry compares a boot entry with one that was encoded by hand from the specification:
// HD(1,GPT,00112233-4455-6677-8899-aabbccddeeff,0x800,0x80000)/\A.
func TestBootEntry(t *testing.T) {
	id := [16]byte{0x33, 0x22, 0x11, 0x00, 0x55, 0x44, 0x77, 0x66, 0x88, 0x99, 0xaa, 0xbb, 0xcc, 0xdd, 0xee, 0xff}
	got := hex.EncodeToString(partitionLocation{1, 0x800, 0x80000, id}.encodeLoadOption("Q", `\A`))
	// The entry starts with the attributes, the length of the path and the title.
	const want = "01000000" + "3800" + "51000000" +
		"04012a00" + "01000000" + "0008000000000000" + "0000080000000000" + "33221100554477668899aabbccddeeff" +
		"0202" +
		"04040a00" + "5c0041000000" + "7fff0400"
	if got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestBootOrder(t *testing.T) {
	ours := []byte{0, 1, 1, 1, 2, 1, 3, 1}
	once := mergeBootOrder(ours, []byte{2, 0, 1, 0})
	if !bytes.Equal(once, []byte{0, 1, 1, 1, 2, 1, 3, 1, 2, 0, 1, 0}) {
		t.Errorf("order = %v", once)
	}
	if again := mergeBootOrder(ours, once); !bytes.Equal(again, once) {
		t.Errorf("the second time: %v", again)
	}
}
