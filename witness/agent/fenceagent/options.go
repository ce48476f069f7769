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
	// defaultTimeout makes the agent exit before Pacemaker's fencer kills it at the stonith-timeout
	// of 60 s. A killed agent cannot report why it failed.
	defaultTimeout = 50 * time.Second
	// monitorTimeout does the same for the monitor operation, which usually has a timeout of 20 s.
	monitorTimeout = 15 * time.Second
	// maxInput is the maximum size in bytes of the options on standard input.
	maxInput = 64 << 10
)

// options holds the settings from the command line or from standard input.
type options struct {
	action string
	urls   []string
	// plug is the node to act on. It comes from plug, port or nodename, in that order of
	// preference.
	plug      string
	cluster   string
	caFile    string
	certFile  string
	keyFile   string
	tokenFile string
	timeout   string
	help      bool
	version   bool
	// interactive is true if the agent was called with arguments. The caller is then an operator,
	// who waits for the result and does not retry many times as Pacemaker does.
	interactive bool
}

// defaultOptions returns options with the action that the fence agent API prescribes as the
// default.
func defaultOptions() options { return options{action: "reboot"} }

// parseInput reads one key=value pair per line, as Pacemaker writes them. It ignores unknown keys
// and lines without "=". If a key is repeated, the last value applies.
func (o *options) parseInput(in io.Reader) error {
	values := map[string]string{}
	// Unknown keys must be accepted, because the fencer also passes its own pcmk_* and CRM_meta_*
	// keys.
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
		// An empty value means that the option was cleared, so the default applies.
		if value, given := values[p.name]; given && value != "" {
			p.set(o, value)
		}
	}
	// Later keys override earlier ones. The fencer always sends nodename with an action, and
	// operators do not configure it.
	for _, key := range []string{"nodename", "port", "plug"} {
		if values[key] != "" {
			o.plug = values[key]
		}
	}
	return nil
}

// parseArgs parses a command line. It accepts the forms -n n2, -nn2, --plug n2 and --plug=n2.
//
// The metadata promises this getopt syntax, which package flag does not support.
func (o *options) parseArgs(argv []string) error {
	for len(argv) > 0 {
		arg := argv[0]
		argv = argv[1:]
		name, value, attached := strings.Cut(arg, "=")
		p := findFlag(name)
		isShortWithValue := len(arg) > 2 && arg[0] == '-' && arg[1] != '-'
		if p == nil && isShortWithValue {
			p = findFlag(arg[:2])
			value = arg[2:]
			attached = true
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
			value = argv[0]
			argv = argv[1:]
		}
		p.set(o, value)
	}
	return nil
}

// findFlag returns the parameter for a flag such as "-n" or "--plug", or nil.
func findFlag(flag string) *parameter {
	for i := range parameters {
		p := &parameters[i]
		if flag == "--"+p.long || p.short != "" && flag == "-"+p.short {
			return p
		}
	}
	return nil
}

// nodeActions lists the actions that apply to one node.
var nodeActions = []string{"off", "on", "reboot", "status"}

// validate checks the options, and returns all errors at once.
func (o *options) validate() error {
	var problems []error
	add := func(format string, args ...any) { problems = append(problems, fmt.Errorf(format, args...)) }
	if !slices.Contains(actionNames(), o.action) {
		add("unknown action %q. Use one of: %s", o.action, strings.Join(actionNames(), ", "))
	}
	if len(o.urls) == 0 {
		add("the option url is missing. Set it to the URLs of the witnesses, such as " +
			"url=http://10.0.1.11:8080,http://10.0.2.11:8080")
	}
	for _, u := range o.urls {
		if !isHTTPURL(u) {
			add("url: %q is not a valid witness URL. Use a URL such as http://10.0.1.11:8080", u)
		}
	}
	if o.plug == "" && slices.Contains(nodeActions, o.action) {
		add("the option plug is missing. The action `%s` requires it. Set `plug` to the name of the node", o.action)
	}
	if (o.certFile == "") != (o.keyFile == "") {
		add("cert_file and key_file must be set together")
	}
	for name, path := range map[string]string{
		"ca_file":    o.caFile,
		"cert_file":  o.certFile,
		"key_file":   o.keyFile,
		"token_file": o.tokenFile,
	} {
		if path == "" {
			continue
		}
		// The file is opened to check its permissions, because the fencer may not run as the user
		// who created the file.
		if f, err := os.Open(path); err != nil {
			add("%s: cannot read the file: %w", name, err)
		} else {
			_ = f.Close()
		}
	}
	if o.timeout != "" {
		if d, err := parseSeconds(o.timeout); err != nil || d <= 0 {
			add("timeout: %q is not a positive number of seconds", o.timeout)
		}
	}
	// Map iteration has a random order. Sorting makes the same errors read the same in every log
	// line.
	slices.SortFunc(problems, func(a, b error) int { return strings.Compare(a.Error(), b.Error()) })
	return errors.Join(problems...)
}

// isHTTPURL reports whether text is an http or https URL with a host.
func isHTTPURL(text string) bool {
	parsed, err := url.Parse(text)
	if err != nil || parsed.Host == "" {
		return false
	}
	return parsed.Scheme == "http" || parsed.Scheme == "https"
}

// timeLimit returns how long the whole action may take. The monitor action, and interactive actions
// that do not switch the power, get at most monitorTimeout.
func (o *options) timeLimit() time.Duration {
	// An invalid timeout is reported by validate. A limit is still needed in that case, because Run
	// delays the failure.
	d, err := parseSeconds(o.timeout)
	if err != nil || d <= 0 {
		d = defaultTimeout
	}
	if o.action == "monitor" || o.interactive && !o.isPowerAction() {
		d = min(d, monitorTimeout)
	}
	return d
}

// isPowerAction reports whether the action switches the power of a node.
func (o *options) isPowerAction() bool {
	return slices.Contains([]string{"off", "on", "reboot"}, o.action)
}

// parseSeconds parses a number of seconds as Pacemaker users write it, such as "40" or "40s".
func parseSeconds(text string) (time.Duration, error) {
	n, err := strconv.ParseFloat(strings.TrimSuffix(text, "s"), 64)
	return time.Duration(n * float64(time.Second)), err
}

// splitURLs splits a list of URLs at commas, spaces and tabs. It adds "http://" to a bare
// host:port, and removes trailing slashes.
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
