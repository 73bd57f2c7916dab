/** The settings pages, in navigation order. A phone shows the first five without scrolling. */
import type { ComponentType } from 'react'
import type { Watched } from '../state/cluster'
import { AlertChannels } from './alert-channels'
import { Audit } from './audit'
import { Backup } from './backup'
import { Blocks } from './blocks'
import { Healing } from './healing'
import { Nodes } from './nodes'
import { Overview } from './overview'
import { People } from './people'
import { Policies } from './policies'
import { RecoveryGuide } from './recovery'
import { Workers } from './workers'

export interface PageProps {
  watched: Watched
  /** The part of the URL after the page's name, such as a node's peer id. */
  subject: string
}

interface SystemPage {
  /** The page's name in the URL: `#system/<name>`. */
  name: string
  title: string
  icon: string
  Content: ComponentType<PageProps>
  /**
   * Returns whether the page currently appears in the navigation.
   *
   * @default always
   */
  isShown?(watched: Watched): boolean
  isForAdmins?: boolean
  /** Returns the number to show beside the page's title in the navigation. */
  count?(watched: Watched): number
}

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
  {
    name: 'healing',
    title: 'Healing',
    icon: 'heal',
    Content: Healing,
    count: ({ nodes }) => nodes.filter(({ pendingBytes }) => pendingBytes > 0).length,
  },
  { name: 'history', title: 'History', icon: 'history', Content: Blocks },
  { name: 'policies', title: 'Policies', icon: 'policy', Content: Policies },
  { name: 'audit', title: 'Audit log', icon: 'audit', Content: Audit, isForAdmins: true },
  { name: 'workers', title: 'Workers', icon: 'retry', Content: Workers, isForAdmins: true },
  {
    name: 'recovery',
    title: 'Recovery',
    icon: 'alert',
    Content: RecoveryGuide,
    isForAdmins: true,
    isShown: ({ cluster }) => cluster.alerts.some(({ id }) => id === 'no-leader'),
  },
]
