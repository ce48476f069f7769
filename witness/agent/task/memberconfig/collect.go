package memberconfig

import (
	"bytes"
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
)

const (
	// readTimeout limits the reading of all sources.
	readTimeout = 10 * time.Second
	// minKeyBytes is the length of 128 random bits in hexadecimal notation.
	minKeyBytes = 32
	// maxSourcesBytes is the part of a report that the sources may use. The rest is for the slots.
	maxSourcesBytes = api.MaxMemberReportBytes * 3 / 4
)

// item is a value as it was read on this host.
type item struct {
	name, value string
	// isPublic means that the value cannot contain a secret. Every other value is hashed.
	isPublic bool
}

// reading is the content of one source.
type reading struct {
	items    []item
	postgres *api.PostgresReport
}

// readFunc reads one source. Its error may contain secrets, and must not leave this host.
type readFunc func(context.Context) (reading, error)

// secretNamePattern matches the names of settings that are hashed whatever their type is, because
// a password can look like a number.
var secretNamePattern = regexp.MustCompile(`(?i)pass|secret|token|credential|auth$|(^|[._-])(key|pin)$`)

// namePattern returns a regular expression that matches a whole name from a list of regular
// expressions, which are separated by white space.
func namePattern(list string) *regexp.Regexp {
	return regexp.MustCompile(`^(?:` + strings.Join(strings.Fields(list), "|") + `)$`)
}

// Collect reads all sources, and returns the report of the member on the given host. It also
// returns the errors of the sources that could not be read. The report does not quote these errors,
// because they may contain secrets.
//
// The configuration must have passed [Config.ValidationErrors].
func (c *Config) Collect(ctx context.Context, host, cluster string) (api.MemberConfigReport, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	key, keyErr := readKey(c.KeyFile)
	hasher := hasher{key, cluster}
	readers := c.listSources()
	names := textutil.SortedKeys(readers)
	readings := make([]reading, len(names))
	errs := make([]error, len(names))
	var group panics.Group
	for i, name := range names {
		group.Go(func() {
			// A panic would end the agent, and with it the leases of this host.
			errs[i] = panics.Try(func() (err error) {
				readings[i], err = readers[name](ctx)
				return err
			})
		})
	}
	group.Wait()

	report := api.MemberConfigReport{Host: host}
	if keyErr == nil {
		report.KeyID = hasher.hashValue("", "", "key ID")
	}
	for i, name := range names {
		source := api.ConfigSource{Name: name}
		switch {
		case errs[i] != nil:
			source.Error = "the agent cannot read this part of the configuration. See the agent's log for the cause"
			errs[i] = fmt.Errorf("%s: %w", name, errs[i])
		case keyErr != nil:
			source.Error = "the agent cannot use the key file with which it hashes secret settings. See the agent's " +
				"log for the cause"
		default:
			source = hasher.encodeSource(name, readings[i].items)
		}
		report.Sources = append(report.Sources, source)
		report.Postgres = cmp.Or(report.Postgres, readings[i].postgres)
	}
	digest := sha256.Sum256(append(fitSources(report.Sources), report.KeyID...))
	report.Digest = hex.EncodeToString(digest[:])
	return report, errors.Join(keyErr, errors.Join(errs...))
}

// readKey returns the key for hashes. It rejects a key that is short or that other users can read,
// because anyone who knows the key and a hash can test guesses of the secret.
func readKey(path string) ([]byte, error) {
	content, info, err := readRegularFile(path)
	key := bytes.TrimSpace(content)
	switch {
	case err != nil:
		return nil, fmt.Errorf("cannot read the key file: %w", err)
	case info.Mode().Perm()&0o077 != 0:
		return nil, fmt.Errorf("other users have access to the key file for drift detection. Run `chmod 600 %s`", path)
	case len(key) < minKeyBytes:
		return nil, fmt.Errorf("the key in %s is too short. Generate a longer key with `openssl rand -hex 32`", path)
	}
	return key, nil
}

// hasher replaces the values of one cluster that may contain secrets.
type hasher struct {
	key     []byte
	cluster string
}

// hashValue returns the first 128 bits of an HMAC-SHA-256 of a value. Without the key, a witness
// cannot test guesses of a weak password. The hash also covers the place of the value, so it does
// not reveal that two settings or two clusters have the same password.
func (h hasher) hashValue(source, name, value string) string {
	mac := hmac.New(sha256.New, h.key)
	fmt.Fprintf(mac, "%q %q %q %s", h.cluster, source, name, value)
	return api.HashedValuePrefix + hex.EncodeToString(mac.Sum(nil)[:16])
}

const errorTooLarge = "this part of the configuration is too large to send to the witnesses"

// encodeSource converts items to the form in which they leave this host, sorted by name.
func (h hasher) encodeSource(name string, items []item) api.ConfigSource {
	source := api.ConfigSource{Name: name}
	for _, it := range items {
		value := it.value
		if !it.isPublic || len(value) > api.MaxConfigValueBytes || !utf8.ValidString(value) {
			value = h.hashValue(name, it.name, value)
		}
		if len(it.name) > api.MaxConfigNameBytes || len(source.Items) == api.MaxConfigItems {
			return api.ConfigSource{Name: name, Error: errorTooLarge}
		}
		source.Items = append(source.Items, api.ConfigItem{Name: it.name, Value: value})
	}
	slices.SortStableFunc(source.Items, func(a, b api.ConfigItem) int { return cmp.Compare(a.Name, b.Name) })
	return source
}

// fitSources replaces the largest sources with an error until the rest fit into a report. It
// returns the resulting sources as JSON.
func fitSources(sources []api.ConfigSource) []byte {
	for range sources {
		largest, largestSize, total := 0, 0, 0
		for i := range sources {
			size := len(encodeJSON(sources[i]))
			total += size
			if size > largestSize {
				largest, largestSize = i, size
			}
		}
		if total <= maxSourcesBytes {
			break
		}
		sources[largest] = api.ConfigSource{Name: sources[largest].Name, Error: errorTooLarge}
	}
	return encodeJSON(sources)
}

func encodeJSON(partOfReport any) []byte {
	raw, _ := json.Marshal(partOfReport) // A report contains only strings and Booleans.
	return raw
}
