package agent

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"unicode"

	"github.com/quorate/quorate/internal/options"
)

// A user who may edit fence devices must not be able to run programs or to write files on the
// witnesses. The rules in this file enforce that for the agents in fence-agents 4.12.1.

const (
	reasonSetByQuorate = "Quorate sets this option itself"
	reasonRunsProgram  = "Device settings are not allowed to run programs"
	reasonWritesFile   = "Device settings are not allowed to write files"
	reasonFalseOff     = "The fence agent could report a running machine as off"
)

// reservedOptions maps each option that the settings must not contain to the explanation for the
// operator. This package either sets the option itself, or the option would break a guarantee, for
// example by delaying fencing, logging the password or running a script. The keys are in the form
// that normalizeOptionName returns.
var reservedOptions = map[string]string{
	"action":        reasonSetByQuorate,
	"option":        reasonSetByQuorate,
	"nodename":      reasonSetByQuorate,
	"plug":          "Use the setting `plug` instead",
	"port":          "Use the setting `plug` instead",
	"port_as_ip":    "Remove it, and put the device's address in the setting `option.ip`",
	"delay":         "The option would delay a power-off that the witnesses have already decided on",
	"debug":         "The debug file would contain the password",
	"debug_file":    "The debug file would contain the password",
	"boto3_debug":   "The debug file would contain the password",
	"verbose":       "The output would contain the password",
	"verbose_level": "The output would contain the password",
	"help":          "The fence agent would only print text and exit",
	"version":       "The fence agent would only print text and exit",
	"quiet":         "Quorate needs the output of the fence agent to record the result of a power-off",

	"missing_as_off":  reasonFalseOff,
	"network_fencing": reasonFalseOff,

	"exec":       reasonRunsProgram,
	"runonfail":  reasonRunsProgram,
	"runonwarn":  reasonRunsProgram,
	"openrc":     reasonRunsProgram, // The agent runs this file in a shell.
	"kubeconfig": reasonRunsProgram, // This file can name a program that returns credentials.

	"logfile":     reasonWritesFile,
	"serial_port": reasonWritesFile,
	"store_path":  reasonWritesFile,
	"use_cookies": reasonWritesFile, // The name of the cookie file contains the values of other options.
}

// reservedSuffixes extends reservedOptions to families of options, so that the rules also cover
// other agents and later versions.
var reservedSuffixes = map[string]string{
	"_path":    reasonRunsProgram,
	"_script":  reasonRunsProgram,
	"_options": reasonRunsProgram,
	"_file":    reasonWritesFile,
}

// harmlessOptions have a reserved suffix, but are part of a URL or name a key that is only read.
var harmlessOptions = []string{"api_path", "identity_file"}

// freeTextOptions may contain any character. The agents either quote these values, or never put
// them on a command line.
var freeTextOptions = []string{
	"password", "passwd", "snmp_priv_passwd", "community", "token", "apikey", "access_key", "secret_key",
	"cmd_prompt", "command_prompt", "filter", "vmware_datacenter",
	"project_name", "project_domain_name", "user_domain_name",
}

var optionNamePattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^\w[\w.-]*$`) })

// normalizeOptionName returns the same result for all spellings of an option. The agents accept a
// hyphen in place of an underscore.
func normalizeOptionName(name string) string {
	return strings.ReplaceAll(strings.ToLower(name), "-", "_")
}

// findReservation returns why the settings must not contain the option with the normalized name.
func findReservation(name string) (reason string, isReserved bool) {
	if reason, isReserved = reservedOptions[name]; isReserved || slices.Contains(harmlessOptions, name) {
		return reason, isReserved
	}
	reason, isReserved = reservedSuffixes[name[max(0, strings.LastIndexByte(name, '_')):]]
	return reason, isReserved
}

// isPlainWord reports whether a value stays one ordinary argument on a command line. Many agents
// put values such as the user name on the command line of ssh or ipmitool without quoting them.
//
// A backslash is allowed for user names of the form DOMAIN\user, and an asterisk for masked secrets.
func isPlainWord(value string) bool {
	isSpecial := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune(`_-.,:/@+=%[]*\`, r)
	}
	isEscapeAtEdge := strings.HasPrefix(value, `\`) || strings.HasSuffix(value, `\`)
	if value == "" || value[0] == '-' || isEscapeAtEdge {
		return false
	}
	return !strings.ContainsFunc(value, isSpecial)
}

// checkOptions adds an error to problems for each option that is reserved, would make the power-off
// unverifiable, would add arguments to a command line, or would corrupt the name=value lines that
// the agent reads.
func (t agentProfile) checkOptions(problems *options.Errors, options map[string]string) {
	for _, name := range slices.Sorted(maps.Keys(options)) {
		value := options[name]
		normalized := normalizeOptionName(name)
		reason, isReserved := findReservation(normalized)
		switch {
		case !optionNamePattern().MatchString(name):
			problems.Add("option.%q is not a valid option name", name)
		case isReserved:
			problems.Add("option.%s is not allowed. %s", name, reason)
		case strings.ContainsAny(value, "\r\n\x00"):
			problems.Add("option.%s must be a single line. "+
				"The fence agent would read further lines as additional options", name)
		case slices.Contains(t.restrictedOptions, normalized) && value != "onoff":
			problems.Add("option.%s=%s is not allowed. It would prevent Quorate from confirming a power-off. "+
				"Remove the option", name, value)
		case !slices.Contains(freeTextOptions, normalized) && !isPlainWord(value):
			problems.Add("option.%s must be one word, because the fence agent may use it in a shell command. Remove "+
				"any spaces, quotes, shell metacharacters and leading '-'", name)
		}
	}
}
