package agent_test

import (
	"testing"

	"github.com/quorate/quorate/fencing/agent"
	"github.com/quorate/quorate/fencing/fencetest"
)

// TestOptionsCannotRunProgramsOrWriteFiles checks the names of options, in each spelling that the
// agents accept.
func TestOptionsCannotRunProgramsOrWriteFiles(t *testing.T) {
	t.Parallel()
	for reason, names := range map[string][]string{
		"Device settings are not allowed to run programs": {
			"ssh_path", "ssh-path", "SSH_PATH", "sudo_path", "ipmitool_path", "future_path", "ssh_options",
			"password-script", "snmp_priv_passwd_script", "exec", "runonfail", "runonwarn", "openrc", "kubeconfig",
		},
		"Device settings are not allowed to write files": {
			"status_file", "cookie-file", "token_file", "logfile", "store_path", "use_cookies", "serial_port",
		},
		"The debug file":                  {"debug-file", "boto3_debug"},
		"The fence agent could report a ": {"missing_as_off", "network-fencing"},
	} {
		for _, name := range names {
			settings := map[string]string{"agent": "fence_test", "option." + name: "x"}
			fencetest.ExpectInvalidSettings(t, agent.Open, settings, "", "option."+name+" is not allowed. "+reason)
		}
	}
	// The agents remove white space around a name.
	fencetest.ExpectInvalidSettings(t, agent.Open, map[string]string{"agent": "fence_test", "option.\vexec": "x"},
		"", "not a valid option name")
	fencetest.ExpectInvalidSettings(t, agent.Open, map[string]string{"agent": "fence_legacy"}, "", "not supported")
}

func TestValuesCannotAddArguments(t *testing.T) {
	t.Parallel()
	for _, value := range []string{"", "a b", "a\tb", "-a", `\-a`, `a\`, `"a"`, "'a'", "a;b", "a|b", "$a", "`a`"} {
		for _, name := range []string{"username", "ip", "ipport", "identity_file", "privlvl"} {
			settings := map[string]string{"agent": "fence_test", "option." + name: value}
			fencetest.ExpectInvalidSettings(t, agent.Open, settings, "", "option."+name+" must be one word")
		}
	}
	for _, plug := range []string{"-a", "a;b", "'a'"} {
		settings := map[string]string{"agent": "fence_test", "plug": plug}
		fencetest.ExpectInvalidSettings(t, agent.Open, settings, "", "A plug must be one word")
	}
	fencetest.Open(t, agent.Open, map[string]string{
		"agent":                "fence_test",
		"plug":                 "db-1.example",
		"option.ip":            "[2001:db8::1]",
		"option.username":      `EXAMPLE\fence`,
		"option.password":      `-a "b" $c`,
		"option.privlvl":       "********",
		"option.project-name":  "Team A",
		"option.api_path":      "/rest",
		"option.identity_file": "/etc/quorate/id_ed25519",
	})
}
