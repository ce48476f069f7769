<?xml version="1.0"?>
<!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd">
<resource-agent name="lease" version="1.0">
  <version>1.1</version>
  <longdesc lang="en">
Runs on the node that holds a lease of the witnesses of Quorate, and so on one node of all. Make it the first of the group
that may run only once. It needs witness-agent on each node, with the driver pacemaker for this lease.

start waits for the lease: give it the time that a failover takes. monitor fails when the lease is about to end: its
interval is part of the time in which everything has to stop. stop tells witness-agent that everything has stopped.
  </longdesc>
  <shortdesc lang="en">Holds a lease of the witnesses of Quorate</shortdesc>
  <parameters>
    <parameter name="lease" required="1" unique="1">
      <longdesc lang="en">The name of the lease, as the witnesses and witness-agent have it.</longdesc>
      <shortdesc lang="en">Name of the lease</shortdesc>
      <content type="string"/>
    </parameter>
    <parameter name="state_dir">
      <longdesc lang="en">The folder in which witness-agent writes down what it holds: state_dir of its configuration.</longdesc>
      <shortdesc lang="en">State of witness-agent</shortdesc>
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
