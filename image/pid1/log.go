//go:build linux

package pid1

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/quorate/quorate/internal/escape"
)

// kernelLog takes lines for the kernel's log, which is on every console of the
// machine and has the time since its start: /dev/kmsg, see
// Documentation/ABI/testing/dev-kmsg of the kernel.
var kernelLog io.Writer = os.Stderr

func openLog() {
	if f, err := os.OpenFile("/dev/kmsg", os.O_WRONLY, 0); err == nil {
		kernelLog = f
	}
}

// The kernel shows warnings and worse on the console; its own chatter stays away.
const priority = "<4>"

// longest is what one record of the kernel's log holds, less its head.
const longest = 900

// say logs a message. Names may be by others, a DHCP server for one; an error may be a list.
func say(format string, args ...any) {
	for i, arg := range args {
		if text, ok := arg.(string); ok {
			args[i] = escape.Line(text)
		}
	}
	writeLine(fmt.Sprintf(format, args...))
}

// sayFault logs an error, if there is one, behind what it means. The machine goes on.
func sayFault(means string, err error) {
	if err != nil {
		say("%s: %v", means, err)
	}
}

// writeLine marks all records of a message but the first: whoever chooses the length of a
// name would otherwise choose how a line of the console begins.
func writeLine(message string) {
	head := priority + "quorate: "
	for line := range strings.SplitSeq(escape.Lines(message), "\n") {
		for first := true; first || line != ""; first = false {
			end := min(len(line), longest)
			for end < len(line) && !utf8.RuneStart(line[end]) {
				end--
			}
			fmt.Fprint(kernelLog, head+line[:end]+"\n")
			head, line = priority+"quorate: ... ", line[end:]
		}
	}
}

// relay gives each line that a process says to hear, until it ends.
func relay(r *os.File, hear func(string)) {
	defer r.Close()
	in := bufio.NewReaderSize(r, 64<<10)
	for {
		line, _, err := in.ReadLine()
		if err != nil {
			return
		}
		hear(string(line))
	}
}
