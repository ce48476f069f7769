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

// kernelLog receives all log lines. After openLog it is /dev/kmsg, the kernel log, which appears on
// every console and has the uptime on each line. See Documentation/ABI/testing/dev-kmsg in the
// kernel source.
var kernelLog io.Writer = os.Stderr

// openLog directs the log to /dev/kmsg. If that fails, the log stays on standard error.
func openLog() {
	if f, err := os.OpenFile("/dev/kmsg", os.O_WRONLY, 0); err == nil {
		kernelLog = f
	}
}

// logPriority marks a record as a warning. The console shows only warnings and worse, which hides
// the kernel's own routine messages.
const logPriority = "<4>"

// maxRecordBytes is how much text fits into one record of the kernel log, without its prefix.
const maxRecordBytes = 900

// logf formats and logs a message. It escapes string arguments to a single line, because they may
// come from untrusted sources such as a DHCP server. An error argument may span several lines.
func logf(format string, args ...any) {
	for i, arg := range args {
		if text, ok := arg.(string); ok {
			args[i] = escape.Line(text)
		}
	}
	writeLine(fmt.Sprintf(format, args...))
}

// logIfError logs err after a description of its consequence, unless err is nil. It is for errors
// that do not stop the machine.
func logIfError(consequence string, err error) {
	if err != nil {
		logf("%v", withCause(consequence, err))
	}
}

// withCause returns an error that has summary as its first sentence, followed by err. The label
// "Cause:" is not repeated if err already has it.
func withCause(summary string, err error) error {
	if strings.Contains(err.Error(), "Cause:") {
		return fmt.Errorf("%s. Details: %w", summary, err)
	}
	return fmt.Errorf("%s. Cause: %w", summary, err)
}

// writeLine escapes a message and writes it to the kernel log, split into records at line breaks
// and at maxRecordBytes. It marks all records except the first as continuations. Otherwise an
// attacker who chooses the length of a name could choose how a console line begins.
func writeLine(message string) {
	head := logPriority + "quorate: "
	for line := range strings.SplitSeq(escape.Lines(message), "\n") {
		for first := true; first || line != ""; first = false {
			end := min(len(line), maxRecordBytes)
			for end < len(line) && !utf8.RuneStart(line[end]) {
				end--
			}
			fmt.Fprint(kernelLog, head+line[:end]+"\n")
			head = logPriority + "quorate: ... "
			line = line[end:]
		}
	}
}

// readLines passes each line of a process's output to handleLine, and closes r at the end of the
// output.
func readLines(r *os.File, handleLine func(string)) {
	defer r.Close()
	in := bufio.NewReaderSize(r, 64<<10)
	for {
		line, _, err := in.ReadLine()
		if err != nil {
			return
		}
		handleLine(string(line))
	}
}
