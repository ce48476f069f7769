// This module has the screen with the setup checklist. The overview shows the same checklist until
// the first cluster is configured.

import { Loaded, Title } from '../components/layout.js'
import { SetupChecklist } from '../components/setup.js'
import { healthStatuses } from '../components/status.js'
import { url, withQuery } from '../core/api.js'
import { html } from '../core/html.js'
import { bodyOf, useLive } from '../core/live.js'
import { useState } from '../lib/hooks.js'

export function Setup() {
  const [status, setStatus] = useState()
  const [name, setName] = useState()
  const { overview, best, cluster } = useLive({
    overview: '/v1/overview?limit=1',
    best: status && withQuery('/v1/overview', { status, limit: 1 }),
    cluster: name && url`/v1/clusters/${name}`,
  })
  // The checklist follows the healthiest cluster, because that one is the closest to being protected.
  const body = bodyOf(overview)
  const bestStatus = body && healthStatuses.findLast(s => s in body.status_counts)
  if (bestStatus !== status) setStatus(bestStatus)
  const bestName = bodyOf(best)?.services[0]?.name
  if (bestName && bestName !== name) setName(bestName)
  return html`
    <${Title} text="Setup" />
    <${Loaded} response=${overview}>${() => html`<${SetupChecklist} overview=${body} health=${name && bodyOf(cluster)?.cluster.health} />`}<//>`
}
