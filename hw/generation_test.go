//go:build !kernel

package hw

import "testing"

func TestVMGenerationID(t *testing.T) {
	root := loadBoard(t, "vm")
	if id, err := root.VMGenerationID(); id != "" || err != nil {
		t.Errorf("without one: %q, %v", id, err)
	}
	// These bytes were recorded from Linux 6.1 under QEMU 7.2.
	page := append(make([]byte, 40), "\x67\x45\x23\x01\xab\x89\xef\xcd\x01\x23\x45\x67\x89\xab\xcd\xef"...)
	for size, want := range map[int]string{56: "01234567-89ab-cdef-0123-456789abcdef", 55: ""} {
		writeRootFile(t, root, VMGenerationIDFile, string(page[:size]))
		if id, err := root.VMGenerationID(); id != want || (err != nil) != (want == "") {
			t.Errorf("%d bytes: %q, %v", size, id, err)
		}
	}
}
