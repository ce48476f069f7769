package synthetic

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
)

// Env is what a client needs from its witness. It is the zero value when settings are only
// validated.
type Env struct {
	Node witness.Node
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Resolver is nil if this witness serves no DNS. The addresses then come from the state.
	Resolver Resolver
	Log      *slog.Logger
}

// Resolver is the DNS server of a witness. Names end with a dot.
type Resolver interface {
	// Addresses returns the addresses with which the server answers now. It returns none if the
	// answer is an error.
	Addresses(name string) []string
	// ForEachChange calls each for every recent change of the answer, with the time of the change
	// and the TTL of the previous answer.
	ForEachChange(name string, each func(at time.Time, ttl time.Duration))
}

// Settings has the settings that all synthetic clients share.
type Settings struct {
	Address  string        // Address is a host:port to use instead of the cluster's DNS name.
	Port     uint16        // Port replaces the member's port.
	Interval time.Duration // Interval is the time between two attempts in normal operation.
	Timeout  time.Duration // Timeout limits one attempt.
}

// FastInterval is the time between two attempts while a cluster changes its primary or has a
// problem.
const FastInterval = 100 * time.Millisecond

// ParseSettings parses the shared settings and fills in the defaults. It returns all validation
// errors at once. own names the additional settings that the driver parses itself.
func ParseSettings(settings map[string]string, own ...string) (Settings, error) {
	s := Settings{Address: settings["address"], Interval: time.Second, Timeout: 2 * time.Second}
	known := append([]string{"address", "port", "interval", "timeout"}, own...)
	var errs []error
	for _, name := range textutil.SortedKeys(settings) {
		text, problem := settings[name], ""
		switch name {
		case "address":
			if host, port, err := net.SplitHostPort(text); err != nil || host == "" || parsePort(port) == 0 {
				problem = "is not in the form HOST:PORT, such as 10.0.1.5:6432"
			}
		case "port":
			if s.Port = parsePort(text); s.Port == 0 {
				problem = "is not a number from 1 to 65535"
			} else if s.Address != "" {
				problem = "cannot be combined with `address`. The address already includes a port. Remove the " +
					"`port` setting"
			}
		case "interval", "timeout":
			d, err := time.ParseDuration(text)
			if err != nil || d < FastInterval || d > time.Hour {
				problem = "is not a duration between 100ms and 1h"
			}
			if name == "interval" {
				s.Interval = d
			} else {
				s.Timeout = d
			}
		default:
			if !slices.Contains(own, name) {
				errs = append(errs,
					fmt.Errorf("unknown setting %q. The valid settings are %s", name, strings.Join(known, ", ")))
			}
		}
		if problem != "" {
			errs = append(errs, fmt.Errorf("%s: %q %s", name, text, problem))
		}
	}
	return s, errors.Join(errs...)
}

// parsePort returns the port number in text, or 0 if text is not a valid port.
func parsePort(text string) uint16 {
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return 0
	}
	return uint16(n)
}
