/** The settings pages, in navigation order. */

import { Advanced } from './advanced'
import { AlertChannels } from './alert-channels'
import { Audit } from './audit'
import { Backup } from './backup'
import { Blocks } from './blocks'
import { Healing } from './healing'
import { Nodes } from './nodes'
import { Overview } from './overview'
import type { SystemPage } from './page'
import { People } from './people'
import { Policies } from './policies'
import { RecoveryGuide } from './recovery'
import { Workers } from './workers'

export const PAGES: readonly SystemPage[] = [
  { name: '', title: 'Overview', icon: 'topology', Content: Overview },
  { name: 'people', title: 'People', icon: 'people', Content: People, isForAdmins: true },
  { name: 'backup', title: 'Backup', icon: 'archive', Content: Backup, isForAdmins: true },
  { name: 'alerts', title: 'Alerts', icon: 'bell', Content: AlertChannels, isForAdmins: true },
  {
    name: 'nodes',
    title: 'Nodes',
    icon: 'node',
    Content: Nodes,
    count: ({ nodes }) => nodes.length,
  },
  { name: 'audit', title: 'Audit log', icon: 'audit', Content: Audit, isForAdmins: true },
  {
    name: 'recovery',
    title: 'Recovery',
    icon: 'alert',
    Content: RecoveryGuide,
    isForAdmins: true,
    isShown: ({ cluster }) => cluster.alerts.some(({ id }) => id === 'no-leader'),
  },
  { name: 'advanced', title: 'Advanced', icon: 'settings', Content: Advanced },
  {
    name: 'healing',
    title: 'Healing',
    icon: 'heal',
    Content: Healing,
    advanced: 'Replication, integrity checks and the leader',
  },
  {
    name: 'history',
    title: 'History',
    icon: 'history',
    Content: Blocks,
    advanced: 'The signed snapshots of the drive',
  },
  {
    name: 'policies',
    title: 'Policies',
    icon: 'policy',
    Content: Policies,
    advanced: 'How many copies are kept, and where',
  },
  {
    name: 'workers',
    title: 'Workers',
    icon: 'retry',
    Content: Workers,
    isForAdmins: true,
    advanced: 'Background tasks and their errors',
  },
]
