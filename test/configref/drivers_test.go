package configref

import (
	"errors"
	"fmt"
	"go/scanner"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/dnsfailover/provider"
	"github.com/quorate/quorate/internal/options"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/alert/check"
	"github.com/quorate/quorate/witness/alert/notify"
	"github.com/quorate/quorate/witness/host/drivers"
	"github.com/quorate/quorate/witness/manifest"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/runner"
	"github.com/quorate/quorate/witness/recovery/webhook"
)

// driverList is a list in the cluster configuration whose items have a driver and settings.
type driverList struct {
	title string
	names []string
	// open passes settings to a driver. The result is nil if the driver's package does not export
	// it.
	open func(driver string, settings map[string]string) (any, error)
}

var driverLists = map[string]driverList{
	"devices":   {"Fence driver", slices.Sorted(maps.Keys(drivers.All("", nil))), openDevice},
	"providers": {"DNS provider driver", providerNames(), openProvider},
	"receivers": {"Receiver driver", alert.Drivers, openReceiver},
	"checks":    {"Health check driver", alert.CheckDrivers, openCheck},
	"endpoints": {"Endpoint driver", slices.Sorted(maps.Keys(runner.Drivers)), openEndpoint},
}

func openDevice(driver string, settings map[string]string) (any, error) {
	return drivers.All("", nil)[driver](settings)
}

func openProvider(driver string, settings map[string]string) (any, error) {
	return provider.Open(driver, settings, nil)
}

// providerNames returns the names of the DNS provider drivers, which it takes from the error
// message for an unknown driver.
func providerNames() []string {
	return acceptedValues(nil, func(name string) error {
		_, err := openProvider(name, nil)
		return err
	})
}

// openReceiver validates the settings of an alert receiver. The first result is always nil.
func openReceiver(driver string, settings map[string]string) (any, error) {
	// notify.ValidateReceiver skips the settings that name a file. All receivers read those through
	// webhook.Client.
	files := maps.Clone(settings)
	for name := range options.WithoutFiles(settings) {
		delete(files, name)
	}
	errs := options.Errors{Driver: driver}
	new(webhook.Client).Configure(&errs, nil, files, options.Fields{})
	return nil, errors.Join(errs.Err(),
		notify.ValidateReceiver(&alert.Receiver{Driver: driver, Settings: settings}, manifest.SecretMask))
}

func openCheck(driver string, settings map[string]string) (any, error) {
	return nil, check.Validate(&alert.Check{Driver: driver, Settings: settings})
}

func openEndpoint(driver string, settings map[string]string) (any, error) {
	return runner.Drivers[driver](runner.Env{}, &recovery.EndpointSpec{Driver: driver}, settings)
}

// unknownWord is neither a key, a setting nor a value anywhere.
const unknownWord = "zzunknown"

// filterAccepted returns, in sorted order, the candidates that try does not reject in the same way
// as an unknown word. The result therefore does not depend on the wording of any error message.
func filterAccepted(candidates []string, try func(candidate string) error) []string {
	errorLines := func(word string) []string { return strings.Split(strings.ToLower(fmt.Sprint(try(word))), "\n") }
	rejection := errorLines(unknownWord)
	var out []string
	for _, candidate := range slices.Compact(slices.Sorted(slices.Values(candidates))) {
		lines := errorLines(candidate)
		isMissing := func(line string) bool {
			return !slices.Contains(lines, strings.ReplaceAll(line, unknownWord, strings.ToLower(candidate)))
		}
		if slices.ContainsFunc(rejection, isMissing) {
			out = append(out, candidate)
		}
	}
	return out
}

var valueWord = regexp.MustCompile(`[A-Za-z0-9][A-Za-z0-9-]*`)

// acceptedValues is like accepted. It also tries every word of the error message, which lists the
// valid values.
func acceptedValues(candidates []string, try func(candidate string) error) []string {
	return filterAccepted(slices.Concat(candidates, valueWord.FindAllString(fmt.Sprint(try(unknownWord)), -1)), try)
}

// driverSources are the directories in which the names of settings can be defined.
var driverSources = []string{"fencing", "dnsfailover/provider", "internal", "witness/alert", "witness/recovery"}

var settingLiteral = regexp.MustCompile(`^"[a-z][a-z0-9_]*"$`)

// possibleSettings returns every string literal in the drivers' source code that could be the name
// of a setting. Drivers parse their settings in different ways, so each driver is asked about each
// of these names.
func possibleSettings() ([]string, error) {
	names := []string{agentOption}
	visit := func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go") {
			return nil
		}
		source, err := os.ReadFile(path)
		var s scanner.Scanner
		s.Init(token.NewFileSet().AddFile(path, -1, len(source)), source, nil, 0)
		for _, kind, literal := s.Scan(); kind != token.EOF; _, kind, literal = s.Scan() {
			if kind == token.STRING && settingLiteral.MatchString(literal) {
				names = append(names, strings.Trim(literal, `"`))
			}
		}
		return err
	}
	for _, dir := range driverSources {
		if err := filepath.WalkDir(repository+dir, visit); err != nil {
			return nil, err
		}
	}
	return names, nil
}

// agentOption stands for all options that the fence driver "agent" passes on.
const agentOption = "option.NAME"

// settingsOf returns the candidates that a driver accepts as the name of a setting.
func (l driverList) settingsOf(driver string, candidates []string) []string {
	return filterAccepted(candidates, func(name string) error {
		_, err := l.open(driver, map[string]string{name: "x"})
		return err
	})
}
