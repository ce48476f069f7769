package cli

import (
	"archive/zip"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/atomicfile"
	"github.com/quorate/quorate/witness/adminapi"
)

func (a *app) supportBundleCommand() command {
	return command{
		use: "support-bundle [CLUSTER]...", args: cobra.ArbitraryArgs, flags: a.createSupportBundle,
		short: "Create a ZIP file with the diagnostics for a bug report",
		long: `Collects the status, configuration, recent events, alerts and metrics of every reachable
witness, even without a quorum. For each CLUSTER, it adds the failover history and the
result of every failover rule. It also adds this machine's logs of witnessd and
witness-agent. The command requires the viewer role, and uploads nothing.

The bundle omits the passwords, keys and tokens that Quorate stores, and shortens each URL
to its host and port. Secrets that your own scripts print to the journal or to the output
of a plan step cannot be masked. The bundle also contains host names, addresses, user
names, and text that operators have entered. Review the bundle before you share it.

If no witness returns its status, the bundle has only local data and the exit code is 1.`,
		example: "  witnessctl support-bundle\n  witnessctl support-bundle demo --out failover.zip",
	}
}

// bundleTimePerWitness limits the delay that a witness causes if it stops responding.
const bundleTimePerWitness = time.Minute

// bundleCalls lists the requests to each witness, by the name of the file for the response. Add only
// responses in which the witness masks the secrets.
var bundleCalls = map[string]apiCall{
	"alerts.json":     getCall("/v1/alerts", nil),
	"clusters.json":   getCall("/v1/clusters", nil),
	"config.json":     getCall("/v1/config", nil),
	"events.json":     getCall("/v1/events", buildQuery("since", "-1000")),
	"executions.json": getCall("/v1/executions", nil),
	"failovers.json":  getCall("/v1/runs", nil),
	"fences.json":     getCall("/v1/fences", nil),
	"hardware.json":   getCall("/v1/hardware", nil),
	"metrics.txt":     getCall("/metrics", nil),
	"requests.json":   getCall("/v1/requests", nil),
	"routing.json":    getCall("/v1/routing", nil),
}

// supportBundle holds the collected files. Its exported fields are the output of the command, and
// the content of the file summary.json.
type supportBundle struct {
	File      string    `json:"file"`
	CreatedAt time.Time `json:"created_at"`
	Client    string    `json:"client"`
	// Witnesses names the witnesses that returned their status.
	Witnesses []string `json:"witnesses"`
	// Missing has the error for each file or witness address that could not be read.
	Missing map[string]string `json:"missing"`

	files map[string][]byte
}

// createSupportBundle defines the flags of `witnessctl support-bundle` and returns its action.
func (a *app) createSupportBundle(c *cobra.Command) action {
	file := c.Flags().String("out", "", "file to create (default: quorate-support-TIME.zip)")
	return func(ctx context.Context, clusters []string) error {
		b := &supportBundle{
			File:      *file,
			CreatedAt: time.Now().UTC().Truncate(time.Second),
			Client:    version,
			Witnesses: []string{},
			Missing:   map[string]string{},
			files:     map[string][]byte{},
		}
		if b.File == "" {
			b.File = "quorate-support-" + b.CreatedAt.Format("20060102T150405Z") + ".zip"
		}
		if _, err := os.Lstat(b.File); err == nil {
			return fmt.Errorf("%s already exists. Choose another file with --out", b.File)
		}
		a.consistent = false // The data of a witness without a quorum is needed too.
		a.collectFromWitnesses(ctx, b, clusters)
		journal, err := readJournal(ctx)
		b.addFile("journal.txt", journal, err)
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := b.writeArchive(); err != nil {
			return err
		}
		if err := a.print(b, b.writeSummary); err != nil || len(b.Witnesses) > 0 {
			return err
		}
		return &exitError{ExitError, errors.New(
			"the bundle has no data from any witness. Check --server and your credentials")}
	}
}

// collectFromWitnesses adds the files of the witnesses in --server, and of the other witnesses that
// they name. Each witness is queried, because their states differ during a network partition.
func (a *app) collectFromWitnesses(ctx context.Context, b *supportBundle, clusters []string) {
	calls := maps.Clone(bundleCalls)
	for _, name := range clusters {
		for _, part := range []string{"explain", "history"} {
			calls["cluster-"+url.PathEscape(name)+"-"+part+".json"] = getCall(apiPath("clusters", name, part), nil)
		}
	}
	servers := slices.Clone(a.servers)
	nameByServer := map[string]string{}
	for i := 0; i < len(servers); i++ {
		if slices.Contains(b.Witnesses, nameByServer[servers[i]]) {
			continue
		}
		fmt.Fprintf(newEscapingWriter(a.err), "Reading %s\n", servers[i])
		var status adminapi.StatusBody
		raw, err := a.sendToServer(ctx, servers[i], getCall("/v1/status", nil))
		if err == nil {
			err = decodeResponse(raw, &status)
		}
		if err != nil {
			b.Missing[servers[i]] = unwrapURLError(err).Error()
			continue
		}
		if slices.Contains(b.Witnesses, status.Node) {
			continue
		}
		b.Witnesses = append(b.Witnesses, status.Node)
		dir := "witness-" + url.PathEscape(status.Node) + "/"
		b.addFile(dir+"status.json", raw, nil)
		witnessCtx, cancel := context.WithTimeout(ctx, bundleTimePerWitness)
		for _, name := range slices.Sorted(maps.Keys(calls)) {
			raw, err := a.sendToServer(witnessCtx, servers[i], calls[name])
			b.addFile(dir+name, raw, err)
		}
		cancel()
		for _, w := range status.Witnesses {
			isNew := !slices.Contains(b.Witnesses, w.Name) && !slices.Contains(servers, w.API)
			if isNew && hasSameScheme(w.API, servers[i]) {
				servers = append(servers, w.API)
				nameByServer[w.API] = w.Name
			} else if isNew && w.API == "" {
				b.Missing["witness "+w.Name] = "the API address of " + w.Name + " is unknown. Add the address to " +
					"--server"
			} else if isNew {
				b.Missing["witness "+w.Name] = w.Name + " uses a different URL scheme (http or https) than " +
					"--server. To include the witness, add its URL to --server"
			}
		}
	}
	for _, name := range b.Witnesses {
		delete(b.Missing, "witness "+name)
	}
}

// hasSameScheme reports whether two URLs use the same protocol. A token that the user sends over
// TLS must not be sent unencrypted to an address that the user did not choose.
func hasSameScheme(first, second string) bool {
	a, errA := url.Parse(first)
	b, errB := url.Parse(second)
	return errA == nil && errB == nil && a.Scheme == b.Scheme
}

// readJournal returns the latest log lines of Quorate's systemd units on this machine.
func readJournal(ctx context.Context) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	lines, err := exec.CommandContext(ctx, "journalctl", "--quiet", "--no-pager", "--utc", "--lines=20000",
		"--output=short-iso-precise", "--unit=witnessd", "--unit=witness-agent", "--unit=qdevice-proxy").Output()
	const advice = "To include the logs, run the command as root on a witness"
	if err != nil {
		return nil, fmt.Errorf("journalctl failed. %s. Cause: %w", advice, err)
	}
	if len(lines) == 0 {
		return nil, errors.New("no logs were found. " + advice)
	}
	return lines, nil
}

// addFile stores a file, or records why it is missing.
func (b *supportBundle) addFile(name string, content []byte, err error) {
	if err != nil {
		b.Missing[name] = unwrapURLError(err).Error()
		return
	}
	var indented bytes.Buffer
	if json.Indent(&indented, content, "", "  ") == nil {
		content = indented.Bytes()
	}
	b.files[name] = content
}

// writeArchive writes the ZIP file, which only its owner can read.
func (b *supportBundle) writeArchive() error {
	summary, err := json.Marshal(b)
	b.addFile("summary.json", summary, err)
	var content bytes.Buffer
	archive := zip.NewWriter(&content)
	for _, name := range slices.Sorted(maps.Keys(b.files)) {
		w, err := archive.CreateHeader(&zip.FileHeader{Name: name, Method: zip.Deflate, Modified: b.CreatedAt})
		if err != nil {
			return err
		}
		if _, err := w.Write(maskCredentials(b.files[name])); err != nil {
			return err
		}
	}
	if err := archive.Close(); err != nil {
		return err
	}
	return atomicfile.Write(b.File, content.Bytes(), 0o600)
}

func (b *supportBundle) writeSummary(w io.Writer) {
	fmt.Fprintf(w, "Wrote %s. Review its contents before you share it.\n", b.File)
	for _, name := range slices.Sorted(maps.Keys(b.Missing)) {
		fmt.Fprintf(w, "Not included: %s\n  %s\n", name, b.Missing[name])
	}
}

// These patterns stop at quotes and backslashes, so that masked JSON stays valid. They continue over
// the escape sequences that JSON encoders use for characters such as &.
var (
	urlUserPattern    = regexp.MustCompile(`(://)(?:[^\s"\\/]|\\u)*@`)
	urlPathPattern    = regexp.MustCompile(`(://[^\s"\\/?#]+[/?#])(?:[^\s"\\]|\\u)+`)
	checkPathPattern  = regexp.MustCompile(`("path": "/)(?:[^"\\]|\\.)+`)
	urlQueryPattern   = regexp.MustCompile(`(\?[\w.-]+=)(?:[^\s"\\]|\\u)+`)
	credentialPattern = regexp.MustCompile(`(qt_|qg_|qj1\.)[\w.-]{16,}`)
)

// maskCredentials masks the secrets that a witness does not recognize by the name of a setting. These
// are Quorate's tokens in free text, and the parts of a URL that can carry a key.
func maskCredentials(text []byte) []byte {
	text = urlUserPattern.ReplaceAll(text, []byte("${1}"))
	for _, pattern := range []*regexp.Regexp{urlPathPattern, checkPathPattern, urlQueryPattern, credentialPattern} {
		text = pattern.ReplaceAll(text, []byte("${1}********"))
	}
	return text
}
