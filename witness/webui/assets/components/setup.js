// This module has the checklist that leads from a new installation to the first protected cluster.
// Each step is checked off only when the witnesses observe its result.

import { formatCount } from '../core/format.js'
import { html } from '../core/html.js'
import { store } from '../core/store.js'
import { useState } from '../lib/hooks.js'
import { isRunning } from './incident.js'
import { Choice, Command, clusterLink, renderNextSteps } from './layout.js'
import { renderStatus } from './status.js'

const sites = '--site db1=north,db2=south'
const bmcs = '--bmc db1=https://USER@BMC1,db2=https://USER@BMC2'

// products has the adoption command for each kind of database, from its guide.
const products = {
  patroni: {
    name: 'PostgreSQL (Patroni)',
    guide: 'patroni.md',
    text: 'Copy patroni.yml from each member (db1.yml and db2.yml below). The command reads these files and writes a script. That script points Patroni at the witnesses instead of etcd.',
    command: `witnessctl cluster adopt db1.yml db2.yml ${sites} --site-failover sync ${bmcs}`,
  },
  mariadb: {
    name: 'MariaDB',
    guide: 'mariadb.md',
    text: 'Install the package quorate-agent on both hosts. This command then configures the hosts through SSH.',
    command: `witnessctl cluster adopt --mariadb db1,db2 --name shop ${sites} ${bmcs}`,
  },
  redis: {
    name: 'Redis or Valkey',
    guide: 'redis.md',
    text: 'Install the package quorate-agent on both hosts. This command then configures the hosts through SSH.',
    command: `witnessctl cluster adopt --redis db1,db2 --name cache ${sites} --fencing self`,
  },
  pacemaker: {
    name: 'Pacemaker',
    guide: 'pacemaker.md',
    text: 'Pass the corosync.conf of one node to this command. It prints the remaining steps for the nodes.',
    command: `ssh root@db1 cat /etc/corosync/corosync.conf | witnessctl cluster adopt --corosync - ${sites}`,
  },
}

function AdoptionHelp() {
  const [selected, setSelected] = useState('patroni')
  const { text, command, guide } = products[selected]
  const options = Object.fromEntries(Object.entries(products).map(([id, product]) => [id, product.name]))
  return html`
    <${Choice} label="Type of cluster" options=${options} value=${selected} onChange=${setSelected} />
    <p>First check the requirements in docs/guides/${guide}. ${text} Replace the example values with your own.</p>
    <${Command}>${command}<//>`
}

// listSetupSteps returns the steps, each with a title, whether it is done, and its instructions.
// health is the health of the cluster that is closest to being protected, if that is known.
function listSetupSteps(overview, health) {
  const voters = overview.witnesses.filter(w => w.voter && w.alive).length
  const statuses = Object.keys(overview.status_counts)
  const hasRunningCluster = !!health && isRunning(health)
  const advice =
    health && html`<p><b>${clusterLink(health.cluster)}</b>: ${health.reason}.</p>${renderNextSteps(health.next_steps)}`
  return [
    {
      title: 'Start three witnesses',
      isDone: voters >= 3,
      help: html`<p>${formatCount(voters, 'witness', 'witnesses')} can vote. Create a join token, and run the printed command on a machine at another site.</p>
        <${Command}>witnessctl witness invite<//>`,
    },
    {
      title: 'Enable access control',
      isDone: !store.session.access_control_disabled,
      help: html`<p>Any client that can reach a witness has full access. This command creates the first administrator, and prints a token for signing in.</p>
        <${Command}>witnessctl access grant "$USER" admin --reason 'first administrator'<//>`,
    },
    { title: 'Add a cluster', isDone: statuses.length > 0, help: html`<${AdoptionHelp} />` },
    { title: "Connect the cluster's members", isDone: hasRunningCluster, help: advice },
    {
      title: "Complete the cluster's protection",
      isDone: statuses.includes('protected'),
      help: hasRunningCluster && advice,
    },
  ]
}

// SetupChecklist renders the steps, with the instructions for those that are not done.
export function SetupChecklist({ overview, health }) {
  const steps = listSetupSteps(overview, health)
  const doneCount = steps.filter(step => step.isDone).length
  return html`<section>
    <div class="heading"><h2>Protect your first cluster</h2><small role="status">${doneCount} of ${steps.length} steps done</small></div>
    <ol class="checklist">${steps.map(
      ({ title, isDone, help }) => html`<li key=${title} class=${isDone ? 'good' : 'busy'}>
        <h3>${title} ${isDone && renderStatus('done')}</h3>${!isDone && help}</li>`,
    )}</ol>
    ${doneCount === steps.length && html`<p>Setup is complete. Next, add an alert receiver (docs/guides/alerts.md) and run a drill (docs/guides/drills.md).</p>`}
  </section>`
}
