package fenceagent

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// defaultTimeout ends the agent before the fencer does: its stonith-timeout is
	// 60 s, and a killed agent tells nobody why.
	defaultTimeout = 50 * time.Second
	// monitorTimeout does the same for the monitor, whose operation is usually given 20 s.
	monitorTimeout = 15 * time.Second
	// maxInput bounds the options on standard input.
	maxInput = 64 << 10
)

// options is what the agent is told.
type options struct {
	action    string
	urls      []string
	plug      string // the best of plug, port, nodename
	cluster   string
	caFile    string
	certFile  string
	keyFile   string
	tokenFile string
	timeout   string
	help      bool
	version   bool
	byHand    bool // called with arguments: somebody waits for the answer, and will not ask 40 times
}

// defaults has the action that the fence agent API prescribes when none is named.
func defaults() options { return options{action: "reboot"} }

// parseInput reads one key=value per line, as Pacemaker writes them. Unknown keys
// and lines without "=" are ignored; of a repeated key the last counts.
func (o *options) parseInput(in io.Reader) error {
	values := map[string]string{}
	// Keys that are not ours must pass: the fencer hands on its own pcmk_… and CRM_meta_…
	// as well.
	lines := bufio.NewScanner(io.LimitReader(in, maxInput))
	lines.Buffer(nil, maxInput)
	for lines.Scan() {
		line := strings.TrimSuffix(lines.Text(), "\r")
		if strings.HasPrefix(line, "#") {
			continue
		}
		if key, value, found := strings.Cut(line, "="); found {
			values[key] = value
		}
	}
	if err := lines.Err(); err != nil {
		return fmt.Errorf("cannot read the options from standard input: %w", err)
	}
	for _, p := range parameters {
		// An empty value is an option that was cleared, and leaves the default.
		if value, given := values[p.name]; given && value != "" {
			p.set(o, value)
		}
	}
	// In the order of preference, the best last. nodename always comes with an
	// action of the fencer; it is not one that people configure.
	for _, key := range []string{"nodename", "port", "plug"} {
		if values[key] != "" {
			o.plug = values[key]
		}
	}
	return nil
}

// parseArgs reads a command line: -n n2, -nn2, --plug n2 and --plug=n2.
//
// That is getopt, which the metadata promises and package flag does not speak.
func (o *options) parseArgs(argv []string) error {
	for len(argv) > 0 {
		arg := argv[0]
		argv = argv[1:]
		name, value, attached := strings.Cut(arg, "=")
		p := findFlag(name)
		if p == nil && len(arg) > 2 && arg[0] == '-' && arg[1] != '-' {
			p, value, attached = findFlag(arg[:2]), arg[2:], true
		}
		switch {
		case p == nil:
			return fmt.Errorf("unknown option %q. Use --help to list the options", arg)
		case p.kind == "boolean":
			if attached {
				return fmt.Errorf("option %q does not accept a value", name)
			}
			value = "1"
		case !attached:
			if len(argv) == 0 {
				return fmt.Errorf("option %q requires a value. See --help", arg)
			}
			value, argv = argv[0], argv[1:]
		}
		p.set(o, value)
	}
	return nil
}

func findFlag(flag string) *parameter {
	for i := range parameters {
		p := &parameters[i]
		if flag == "--"+p.long || p.short != "" && flag == "-"+p.short {
			return p
		}
	}
	return nil
}

// targeted are the actions on one node.
var targeted = []string{"off", "on", "reboot", "status"}

// validate returns every fault of the options at once.
func (o *options) validate() error {
	var faults []error
	add := func(format string, args ...any) { faults = append(faults, fmt.Errorf(format, args...)) }
	if !slices.Contains(actions(), o.action) {
		add("unknown action %q. Use one of: %s", o.action, strings.Join(actions(), ", "))
	}
	if len(o.urls) == 0 {
		add("url is missing. Set it to the URLs of the witnesses, such as url=http://10.0.1.11:8080,http://10.0.2.11:8080")
	}
	for _, u := range o.urls {
		parsed, err := url.Parse(u)
		if err != nil || parsed.Host == "" || parsed.Scheme != "http" && parsed.Scheme != "https" {
			add("url: %q is not a valid witness URL. Use a URL such as http://10.0.1.11:8080", u)
		}
	}
	if o.plug == "" && slices.Contains(targeted, o.action) {
		add("plug is missing. The action %s requires the name of a node in the option `plug`", o.action)
	}
	if (o.certFile == "") != (o.keyFile == "") {
		add("cert_file and key_file must be set together")
	}
	for name, path := range map[string]string{"ca_file": o.caFile, "cert_file": o.certFile, "key_file": o.keyFile, "token_file": o.tokenFile} {
		if path == "" {
			continue
		}
		// Opened, not only looked for: the fencer may run as another user than who made
		// the file.
		if f, err := os.Open(path); err != nil {
			add("%s: cannot read the file: %w", name, err)
		} else {
			_ = f.Close()
		}
	}
	if o.timeout != "" {
		if d, err := seconds(o.timeout); err != nil || d <= 0 {
			add("timeout: %q is not a positive number of seconds", o.timeout)
		}
	}
	// The files come out of a map; the same fault shall read the same in each log line.
	slices.SortFunc(faults, func(a, b error) int { return strings.Compare(a.Error(), b.Error()) })
	return errors.Join(faults...)
}

// budget is how long the agent may take in all.
func (o *options) budget() time.Duration {
	// A bad value is for validate to report, and that takes time, too; see Run.
	d, err := seconds(o.timeout)
	if err != nil || d <= 0 {
		d = defaultTimeout
	}
	if o.action == "monitor" || o.byHand && !o.powers() {
		d = min(d, monitorTimeout)
	}
	return d
}

// powers says whether the action switches a node.
func (o *options) powers() bool { return slices.Contains([]string{"off", "on", "reboot"}, o.action) }

// seconds reads a time as Pacemaker users write it: 40 or 40s.
func seconds(text string) (time.Duration, error) {
	n, err := strconv.ParseFloat(strings.TrimSuffix(text, "s"), 64)
	return time.Duration(n * float64(time.Second)), err
}

// splitURLs accepts commas and spaces between addresses, and bare host:port.
func splitURLs(text string) []string {
	var urls []string
	for u := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || r == ' ' || r == '\t' }) {
		if !strings.Contains(u, "://") {
			u = "http://" + u
		}
		urls = append(urls, strings.TrimRight(u, "/"))
	}
	return urls
}
