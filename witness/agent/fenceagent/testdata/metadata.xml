<?xml version="1.0" ?>
<resource-agent name="fence_witness" shortdesc="Fence agent that powers off nodes through the Quorate witnesses">
<longdesc>fence_witness asks the Quorate witnesses to power off a node.
It succeeds when the node is confirmed off.
The witnesses control the node's fence devices and also act as the quorum device. They refuse requests from
a partition that has lost the quorum vote. fence_witness tries every witness. After a temporary error, such
as a busy device or a Raft leader election, it retries until its time limit. Repeating a request does
not fence the node twice.</longdesc>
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
		<shortdesc lang="en">Comma-separated URLs of the HTTP API of the witnesses. The agent tries all of them</shortdesc>
	</parameter>
	<parameter name="port" unique="0" required="0" deprecated="1">
		<getopt mixed="--port=[node]" />
		<content type="string" />
		<shortdesc lang="en">Node to fence (deprecated, use plug)</shortdesc>
	</parameter>
	<parameter name="plug" unique="0" required="0" obsoletes="port">
		<getopt mixed="-n, --plug=[node]" />
		<content type="string" />
		<shortdesc lang="en">Node to fence, by its host name or member name in the Quorate configuration</shortdesc>
	</parameter>
	<parameter name="cluster" unique="0" required="0">
		<getopt mixed="-c, --cluster=[name]" />
		<content type="string" />
		<shortdesc lang="en">Name of the cluster in the Quorate configuration. Limits fencing to the nodes of that cluster</shortdesc>
	</parameter>
	<parameter name="ca_file" unique="0" required="0">
		<getopt mixed="--ca-file=[file]" />
		<content type="string" />
		<shortdesc lang="en">PEM file with the CA certificate of the witnesses. Default: the system's CAs</shortdesc>
	</parameter>
	<parameter name="cert_file" unique="0" required="0">
		<getopt mixed="--cert-file=[file]" />
		<content type="string" />
		<shortdesc lang="en">PEM file with the client certificate that authenticates this cluster to the witnesses</shortdesc>
	</parameter>
	<parameter name="key_file" unique="0" required="0">
		<getopt mixed="--key-file=[file]" />
		<content type="string" />
		<shortdesc lang="en">PEM file with the private key for cert_file</shortdesc>
	</parameter>
	<parameter name="token_file" unique="0" required="0">
		<getopt mixed="--token-file=[file]" />
		<content type="string" />
		<shortdesc lang="en">File with the access token of this cluster's service account. An alternative to a client certificate</shortdesc>
	</parameter>
	<parameter name="timeout" unique="0" required="0">
		<getopt mixed="-t, --timeout=[seconds]" />
		<content type="second" default="50" />
		<shortdesc lang="en">Time limit in seconds. Keep it a few seconds below Pacemaker's stonith-timeout</shortdesc>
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
