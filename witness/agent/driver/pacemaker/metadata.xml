<?xml version="1.0"?>
<!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd">
<resource-agent name="lease" version="1.0">
  <version>1.1</version>
  <longdesc lang="en">
This resource runs only on the node that holds a Quorate lease. Make it the first resource in a group that must never
run on two nodes at once. Every node must run witness-agent with the pacemaker driver for this lease.

The start action waits for the lease, so its timeout must be longer than a failover. The monitor action fails when the
lease is about to expire. Keep the monitor interval short, because it reduces the time that the group has to stop.
The stop action tells witness-agent that all resources in the group have stopped.
  </longdesc>
  <shortdesc lang="en">Runs only on the node that holds a Quorate lease</shortdesc>
  <parameters>
    <parameter name="lease" required="1" unique="1">
      <longdesc lang="en">The name of the lease in the configuration of the witnesses and of witness-agent.</longdesc>
      <shortdesc lang="en">Name of the lease</shortdesc>
      <content type="string"/>
    </parameter>
    <parameter name="state_dir">
      <longdesc lang="en">The directory in which witness-agent stores its lease state. It must match state_dir in agent.yaml.</longdesc>
      <shortdesc lang="en">State directory of witness-agent</shortdesc>
      <content type="string" default="/var/lib/witness-agent"/>
    </parameter>
  </parameters>
  <actions>
    <action name="start" timeout="180s"/>
    <action name="stop" timeout="20s"/>
    <action name="monitor" timeout="20s" interval="1s" depth="0"/>
    <action name="validate-all" timeout="20s"/>
    <action name="meta-data" timeout="5s"/>
  </actions>
</resource-agent>
