<?xml version="1.0" ?>
<resource-agent name="fence_witness" shortdesc="Fence agent for the witnesses of Quorate">
<longdesc>fence_witness asks the witnesses to power a node off, and succeeds when they have proven it off. The witnesses know the node's
power devices and the quorum device's vote: a request by the side that lost the vote is refused. It tries every witness, waits for them to elect a
leader within its own time limit, and repeating a request does not fence twice. What may pass, such as a busy device, it tries again until then.</longdesc>
<vendor-url></vendor-url>
<parameters>
	<parameter name="action" unique="0" required="1">
		<getopt mixed="-o, --action=[action]" />
		<content type="string" default="reboot" />
		<shortdesc lang="en">Fencing action</shortdesc>
	</parameter>
	<parameter name="url" unique="0" required="1">
		<getopt mixed="-u, --url=[url,url,url]" />
		<content type="string" />
		<shortdesc lang="en">HTTP API of the witnesses, separated by commas; all of them are tried</shortdesc>
	</parameter>
	<parameter name="port" unique="0" required="0" deprecated="1">
		<getopt mixed="--port=[node]" />
		<content type="string" />
		<shortdesc lang="en">The node to fence</shortdesc>
	</parameter>
	<parameter name="plug" unique="0" required="0" obsoletes="port">
		<getopt mixed="-n, --plug=[node]" />
		<content type="string" />
		<shortdesc lang="en">The node to fence: the name of the host, or of the cluster's member, at the witnesses</shortdesc>
	</parameter>
	<parameter name="cluster" unique="0" required="0">
		<getopt mixed="-c, --cluster=[name]" />
		<content type="string" />
		<shortdesc lang="en">Name of the cluster at the witnesses: only its own nodes are known then</shortdesc>
	</parameter>
	<parameter name="ca_file" unique="0" required="0">
		<getopt mixed="--ca-file=[file]" />
		<content type="string" />
		<shortdesc lang="en">Certificates (PEM) that the witnesses' certificates must be signed by; default: the machine's</shortdesc>
	</parameter>
	<parameter name="cert_file" unique="0" required="0">
		<getopt mixed="--cert-file=[file]" />
		<content type="string" />
		<shortdesc lang="en">Certificate (PEM) to identify this cluster by</shortdesc>
	</parameter>
	<parameter name="key_file" unique="0" required="0">
		<getopt mixed="--key-file=[file]" />
		<content type="string" />
		<shortdesc lang="en">Private key (PEM) of that certificate</shortdesc>
	</parameter>
	<parameter name="token_file" unique="0" required="0">
		<getopt mixed="--token-file=[file]" />
		<content type="string" />
		<shortdesc lang="en">File that holds the token of this cluster's principal, instead of a certificate</shortdesc>
	</parameter>
	<parameter name="timeout" unique="0" required="0">
		<getopt mixed="-t, --timeout=[seconds]" />
		<content type="second" default="50" />
		<shortdesc lang="en">Give up after this time; keep it a few seconds below Pacemaker's stonith-timeout</shortdesc>
	</parameter>
	<parameter name="help" unique="0" required="0">
		<getopt mixed="-h, --help" />
		<content type="boolean" />
		<shortdesc lang="en">Display help and exit</shortdesc>
	</parameter>
	<parameter name="version" unique="0" required="0">
		<getopt mixed="-V, --version" />
		<content type="boolean" />
		<shortdesc lang="en">Display version information and exit</shortdesc>
	</parameter>
</parameters>
<actions>
	<action name="on" automatic="0" />
	<action name="off" />
	<action name="reboot" />
	<action name="status" />
	<action name="list" />
	<action name="list-status" />
	<action name="monitor" />
	<action name="metadata" />
	<action name="manpage" />
	<action name="validate-all" />
</actions>
</resource-agent>
