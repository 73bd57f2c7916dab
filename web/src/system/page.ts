/** What a settings page consists of, and what it receives. */
import type { ComponentType } from 'react'
import type { Watched } from '../state/cluster'

export interface PageProps {
  watched: Watched
  /** The part of the URL after the page's name, such as a node's peer id. */
  subject: string
  /** The advanced pages that the user may open. */
  advancedPages: readonly SystemPage[]
}

export interface SystemPage {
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
  /** If set, the page is listed under Advanced with this description, and not in the navigation. */
  advanced?: string
  /** Returns the number to show beside the page's title in the navigation. */
  count?(watched: Watched): number
}
