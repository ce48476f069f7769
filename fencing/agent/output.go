package agent

import (
	"encoding/base64"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync"
)

// maxOutput is the number of bytes of an agent's output that are kept. The end is kept, because
// errors are printed last.
const maxOutput = 64 << 10

// tailBuffer is a writer that keeps the last maxOutput bytes. It is safe for concurrent use.
type tailBuffer struct {
	mu   sync.Mutex
	data []byte
}

// Write appends p and never fails. Old data is discarded only at twice the limit, so that it is not
// copied on every call.
func (t *tailBuffer) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.data = append(t.data, p...)
	if len(t.data) > 2*maxOutput {
		t.data = append(t.data[:0], t.data[len(t.data)-maxOutput:]...)
	}
	return len(p), nil
}

// String returns at most the last maxOutput bytes that were written.
func (t *tailBuffer) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(t.data[max(0, len(t.data)-maxOutput):])
}

// secretMasker replaces secrets in an agent's output with asterisks.
type secretMasker struct{ replacer *strings.Replacer }

// newSecretMasker returns a masker for the values of all secret options. It also masks the forms in
// which an HTTP library may print them: URL-escaped, in Base64, and as basic authentication
// credentials.
func newSecretMasker(options map[string]string) secretMasker {
	var secrets []string
	user := options["username"] + options["login"]
	for _, name := range slices.Sorted(maps.Keys(options)) {
		value := options[name]
		if !isSecretOption(name) || value == "" {
			continue
		}
		encoded := base64.StdEncoding.EncodeToString([]byte(value))
		basicAuth := base64.StdEncoding.EncodeToString([]byte(user + ":" + value))
		secrets = append(secrets, value, url.QueryEscape(value), url.PathEscape(value), encoded, basicAuth)
	}
	// Longer secrets must be replaced first, because one secret may contain another.
	slices.SortFunc(secrets, func(a, b string) int { return len(b) - len(a) })
	pairs := make([]string, 0, 2*len(secrets))
	for _, value := range secrets {
		pairs = append(pairs, value, "********")
	}
	return secretMasker{strings.NewReplacer(pairs...)}
}

func (m secretMasker) maskSecrets(text string) string { return m.replacer.Replace(text) }

// summarizeOutput joins the last three non-blank lines of an agent's output into one line. The line
// tells the operator what the agent reported, for example in the error of a failed action.
func summarizeOutput(output string) string {
	lines := strings.FieldsFunc(output, func(r rune) bool { return r == '\n' || r == '\r' })
	lines = slices.DeleteFunc(lines, func(l string) bool { return strings.TrimSpace(l) == "" })
	if len(lines) > 3 {
		lines = lines[len(lines)-3:]
	}
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}
	return strings.Join(lines, " / ")
}
