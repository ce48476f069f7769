// This module lists all screens except the overview. app.js loads it after the first render, so that
// these screens do not delay the overview.

import { Access } from './access.js'
import { Alert, Alerts } from './alerts.js'
import { Audit } from './audit.js'
import { Change, Changes } from './change.js'
import { Cluster } from './cluster.js'
import { Clusters } from './clusters.js'
import { DNS } from './dns.js'
import { Drills } from './drills.js'
import { Hardware, HostHardware } from './hardware.js'
import { Devices, Hosts } from './hosts.js'
import { Infrastructure } from './infrastructure.js'
import { Request } from './request.js'
import { Risks } from './risk.js'
import { Routing } from './routing.js'
import { Service, Services } from './service.js'
import { Setup } from './setup.js'
import { Execution, Run, Timelines } from './timeline.js'
import { Topology } from './topology.js'
import { WhatIf } from './whatif.js'
import { Witnesses } from './witnesses.js'

// screens maps the path in the URL fragment to a component. The component receives the groups of
// the pattern as the property "names", and the URL parameters as "params". "menu" is the path of the
// menu entry to highlight, if that is not the path of the screen.
export const screens = [
  { path: /^\/setup$/, component: Setup, menu: '/' },
  { path: /^\/topology$/, component: Topology },
  { path: /^\/services$/, component: Services },
  { path: /^\/services\/([\w.-]+)$/, component: Service, menu: '/services' },
  { path: /^\/clusters$/, component: Clusters },
  { path: /^\/clusters\/([\w.-]+)$/, component: Cluster, menu: '/clusters' },
  { path: /^\/clusters\/([\w.-]+)\/runs\/(\d+)$/, component: Run, menu: '/timeline' },
  { path: /^\/alerts$/, component: Alerts },
  { path: /^\/alerts\/(\d+)$/, component: Alert, menu: '/alerts' },
  { path: /^\/timeline$/, component: Timelines },
  { path: /^\/executions\/(\d+)$/, component: Execution, menu: '/timeline' },
  { path: /^\/requests\/(\d+)$/, component: Request, menu: '/timeline' },
  { path: /^\/risks$/, component: Risks },
  { path: /^\/whatif$/, component: WhatIf },
  { path: /^\/drills$/, component: Drills },
  { path: /^\/hosts$/, component: Hosts },
  { path: /^\/devices$/, component: Devices },
  { path: /^\/witnesses$/, component: Witnesses },
  { path: /^\/infrastructure$/, component: Infrastructure },
  { path: /^\/hardware$/, component: Hardware },
  { path: /^\/hardware\/([\w.-]+)$/, component: HostHardware, menu: '/hardware' },
  { path: /^\/routing$/, component: Routing },
  { path: /^\/dns$/, component: DNS },
  { path: /^\/audit$/, component: Audit },
  { path: /^\/changes$/, component: Changes },
  { path: /^\/changes\/(\d+)$/, component: Change, menu: '/changes' },
  { path: /^\/access$/, component: Access },
]
