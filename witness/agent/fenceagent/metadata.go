package fenceagent

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/escape"
)

// parameter describes one option of the agent. The same description is used for standard input, the
// command line and the metadata.
type parameter struct {
	name        string // name is the key on standard input and in the metadata.
	short       string // short is the one-letter flag, or "".
	long        string
	placeholder string // placeholder names the value in the help. It is "" for a boolean flag.
	kind        string // kind is "string", "second" or "boolean".
	// defaultValue is only displayed. The effective defaults are in defaultOptions and
	// defaultTimeout.
	defaultValue string
	required     bool
	deprecated   bool
	obsoletes    string // obsoletes names the deprecated parameter that this one replaces.
	text         string
	set          func(*options, string)
}

// parameters lists all options. They have the same names as in other fence agents, where those have
// the option. port is the former name of plug, and Pacemaker's fencer still sends it.
var parameters = []parameter{
	{
		name:         "action",
		short:        "o",
		long:         "action",
		placeholder:  "action",
		kind:         "string",
		defaultValue: "reboot",
		required:     true,
		text:         "Fencing action",
		set:          func(o *options, v string) { o.action = v },
	},
	{
		name: "url", short: "u", long: "url", placeholder: "url,url,url", kind: "string", required: true,
		text: "Comma-separated URLs of the HTTP API of the witnesses. The agent tries all of them",
		set:  func(o *options, v string) { o.urls = splitURLs(v) },
	},
	{
		name: "port", long: "port", placeholder: "node", kind: "string", deprecated: true,
		text: "Node to fence (deprecated, use plug)", set: func(o *options, v string) { o.plug = v },
	},
	{
		name: "plug", short: "n", long: "plug", placeholder: "node", kind: "string", obsoletes: "port",
		text: "Node to fence, by its host name or member name in the Quorate configuration",
		set:  func(o *options, v string) { o.plug = v },
	},
	{
		name: "cluster", short: "c", long: "cluster", placeholder: "name", kind: "string",
		text: "Name of the cluster in the Quorate configuration. Limits fencing to the nodes of that cluster",
		set:  func(o *options, v string) { o.cluster = v },
	},
	{
		name: "ca_file", long: "ca-file", placeholder: "file", kind: "string",
		text: "PEM file with the CA certificate of the witnesses. Default: the system's CAs",
		set:  func(o *options, v string) { o.caFile = v },
	},
	{
		name:        "cert_file",
		long:        "cert-file",
		placeholder: "file",
		kind:        "string",
		text:        "PEM file with the client certificate that authenticates this cluster to the witnesses",
		set:         func(o *options, v string) { o.certFile = v },
	},
	{
		name: "key_file", long: "key-file", placeholder: "file", kind: "string",
		text: "PEM file with the private key for cert_file", set: func(o *options, v string) { o.keyFile = v },
	},
	{
		name: "token_file", long: "token-file", placeholder: "file", kind: "string",
		text: "File with the access token of this cluster's service account. An alternative to a client certificate",
		set:  func(o *options, v string) { o.tokenFile = v },
	},
	{
		name: "timeout", short: "t", long: "timeout", placeholder: "seconds", kind: "second", defaultValue: "50",
		text: "Time limit in seconds. Keep it a few seconds below Pacemaker's stonith-timeout",
		set:  func(o *options, v string) { o.timeout = v },
	},
	{
		name: "help", short: "h", long: "help", kind: "boolean",
		text: "Display help and exit", set: func(o *options, v string) { o.help = isTrue(v) },
	},
	{
		name: "version", short: "V", long: "version", kind: "boolean",
		text: "Display version information and exit", set: func(o *options, v string) { o.version = isTrue(v) },
	},
}

// isTrue parses a boolean option. Every value is true unless it is an explicit negative.
func isTrue(v string) bool { return !slices.Contains([]string{"0", "no", "false", "off"}, v) }

// action describes one action of the agent, with its extra XML attributes and its help text.
type action struct{ name, attributes, text string }

// allActions is published in the metadata, from which Pacemaker's fencer learns which actions it
// may request. automatic="0" means that a node needs no unfencing before it joins.
var allActions = []action{
	{"on", ` automatic="0"`, "power the node on"},
	{"off", "", "power the node off and confirm that it is off"},
	{"reboot", "", "power the node off, confirm that it is off, and power it on"},
	{"status", "", "exit with code 2 if the node is confirmed off, and with code 0 otherwise"},
	{"list", "", "list the nodes that can be fenced, in the format NAME,ALIAS"},
	{"list-status", "", "list the nodes with their power state: on, off or unknown"},
	{"monitor", "", "check that the witnesses have a quorum and a way to fence every node"},
	{"metadata", "", "print the agent's metadata as XML"},
	{"manpage", "", "print this help"},
	{"validate-all", "", "check the options"},
}

func actionNames() []string {
	names := make([]string, len(allActions))
	for i, a := range allActions {
		names[i] = a.name
	}
	return names
}

const (
	shortDescription = "Fence agent that powers off nodes through the Quorate witnesses"
	longDescription  = `fence_witness asks the Quorate witnesses to power off a node.
It succeeds when the node is confirmed off.
The witnesses control the node's fence devices and also act as the quorum device. They refuse requests from
a partition that has lost the quorum vote. fence_witness tries every witness. After a temporary error, such
as a busy device or a Raft leader election, it retries until its time limit. Repeating a request does
not fence the node twice.`
)

// formatMetadata returns the XML description of the agent, in the format of metadata.rng in the
// fence-agents project. It must work for any user, without configuration, network or a writable
// disk.
//
// Pacemaker requests the metadata when a device is registered, and pcs requests it to check the
// options of a new device.
func formatMetadata() string {
	var b strings.Builder
	add := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	add(`<?xml version="1.0" ?>`)
	add(`<resource-agent name="fence_witness" shortdesc="%s">`, shortDescription)
	add("<longdesc>%s</longdesc>", escape.HTML(longDescription))
	add("<vendor-url></vendor-url>")
	add("<parameters>")
	for _, p := range parameters {
		extra := ""
		if p.deprecated {
			extra += ` deprecated="1"`
		}
		if p.obsoletes != "" {
			extra += fmt.Sprintf(` obsoletes="%s"`, p.obsoletes)
		}
		add(`	<parameter name="%s" unique="0" required="%d"%s>`, p.name, boolToInt(p.required), extra)
		add(`		<getopt mixed="%s" />`, escape.HTML(p.flagSyntax()))
		if p.defaultValue != "" {
			add(`		<content type="%s" default="%s" />`, p.kind, p.defaultValue)
		} else {
			add(`		<content type="%s" />`, p.kind)
		}
		add(`		<shortdesc lang="en">%s</shortdesc>`, escape.HTML(p.text))
		add("	</parameter>")
	}
	add("</parameters>\n<actions>")
	for _, a := range allActions {
		add(`	<action name="%s"%s />`, a.name, a.attributes)
	}
	add("</actions>\n</resource-agent>")
	return b.String()
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// flagSyntax returns the command line syntax of the option, such as "-n, --plug=[node]".
func (p *parameter) flagSyntax() string {
	s := "--" + p.long
	if p.placeholder != "" {
		s += "=[" + p.placeholder + "]"
	}
	if p.short != "" {
		s = "-" + p.short + ", " + s
	}
	return s
}

// formatHelp returns the help text for --help and the manpage action.
func formatHelp() string {
	var b strings.Builder
	add := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	add("%s\n\n%s\n\nUsage:\n  fence_witness [options]\n", shortDescription, longDescription)
	add("Without arguments, the options are read from standard input. " +
		"Write one key=value per line, as Pacemaker does.\n\nOptions:")
	for _, p := range parameters {
		text := p.text
		if p.defaultValue != "" {
			text += " (default: " + p.defaultValue + ")"
		}
		add("  %-28s %s", p.flagSyntax(), text)
	}
	add("\nActions:")
	for _, a := range allActions {
		add("  %-28s %s", a.name, a.text)
	}
	add("\nExample:\n  fence_witness -u http://10.0.1.11:8080,http://10.0.2.11:8080,http://10.0.3.11:8080 -o " +
		"status -n node2")
	add("  pcs stonith create witness fence_witness " +
		"url=http://10.0.1.11:8080,http://10.0.2.11:8080,http://10.0.3.11:8080 cluster=mycluster \\\n    " +
		"pcmk_host_list=\"node1 node2\" meta failure-timeout=60s")
	add("\nExit codes:\n  0  the action succeeded (for the status action: the node is not confirmed off)\n" +
		"  1  the action failed, or its result is unconfirmed\n" +
		"  2  only for the status action: the node is confirmed off")
	return b.String()
}
