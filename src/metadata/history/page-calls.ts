/** Exchanges pages of sealed states with other members. */
import { deflateRawSync, inflateRawSync } from 'node:zlib'
import { type AbortOptions, DpsError, toDpsError } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { type NewPage, type PageName, pageName } from '../../signed-history/index.js'
import { CLUSTER_METHOD, type ClusterCall, type ClusterNetwork } from '../client/index.js'
import {
  type ClusterMembers,
  decodePages,
  decodePagesRequest,
  encodePages,
  encodePagesRequest,
  PAGES_MAX,
} from '../members/index.js'
import type { CurrentReplica, RemotePageSource } from '../replica/index.js'

export interface PageCallsComponents {
  current: CurrentReplica
  members: Pick<ClusterMembers, 'others'>
  /** The cluster network, or undefined if the node runs without one. */
  network: Pick<ClusterNetwork, 'call'> | undefined
  log: Log
}

/**
 * Maximum total size, in bytes, of the compressed pages in one response. It must stay below the
 * payload limit of 64 KiB.
 */
const ANSWER_BYTES_MAX = 48 * 1024
const PAGE_BYTES_MAX = 2 ** 16
const TIMEOUT_MS = 5_000

/** The client and server side of the cluster call that transfers pages of sealed states. */
export class PageCalls implements RemotePageSource {
  readonly #components: PageCallsComponents

  constructor(components: PageCallsComponents) {
    this.#components = components
  }

  /** True if there is a network and at least one other member to request pages from. */
  get canAsk(): boolean {
    const { members, network } = this.#components
    return network !== undefined && members.others().length > 0
  }

  /**
   * Handles another member's request for pages. Pages that are missing or corrupt on this node are
   * omitted.
   */
  async receive({ payload }: ClusterCall): Promise<{ payload: Uint8Array }> {
    const { clusterId, names } = decodePagesRequest(payload)
    const { replica } = this.#components.current
    if (replica?.clusterId !== clusterId) {
      throw new DpsError('FAILED_PRECONDITION', `this node is not in cluster ${clusterId}`)
    }
    const store = await replica.pages.open()
    const pages: Uint8Array[] = []
    let size = 0
    for (const name of names) {
      const page = store.intact(Buffer.from(name).toString('hex'))
      if (page === undefined) continue
      const compressed = deflateRawSync(page)
      size += compressed.length
      if (size > ANSWER_BYTES_MAX) break
      pages.push(compressed)
    }
    return { payload: encodePages(pages) }
  }

  /**
   * Requests pages from each member in turn. Pages that no member provides are omitted from the
   * result.
   */
  async fetch(names: readonly PageName[], options: AbortOptions = {}): Promise<NewPage[]> {
    const { members, log } = this.#components
    const found: NewPage[] = []
    const wanted = new Set(names)
    for (const peer of members.others()) {
      for (let isUseful = true; isUseful && wanted.size > 0; ) {
        const pages = await this.#ask(peer, [...wanted], options).catch((error) => {
          options.signal?.throwIfAborted()
          log.debug({ component: 'history', err: toDpsError(error), peer }, 'could not fetch pages')
          return []
        })
        for (const page of pages) if (wanted.delete(page.name)) found.push(page)
        isUseful = pages.length > 0
      }
    }
    return found
  }

  async #ask(peer: string, names: readonly PageName[], options: AbortOptions): Promise<NewPage[]> {
    const { current, network } = this.#components
    const clusterId = current.replica?.clusterId
    if (network === undefined || clusterId === undefined) return []
    const hashes = names.slice(0, PAGES_MAX).map((name) => Buffer.from(name, 'hex'))
    const answer = await network.call(
      peer,
      CLUSTER_METHOD.pages,
      encodePagesRequest(clusterId, hashes),
      { ...options, timeoutMs: TIMEOUT_MS },
    )
    const pages = decodePages(answer).map((compressed) => {
      const bytes = inflateRawSync(compressed, { maxOutputLength: PAGE_BYTES_MAX })
      return { name: pageName(bytes), bytes }
    })
    if (pages.every(({ name }) => names.includes(name))) return pages
    throw new DpsError('DATA_LOSS', `${peer} sent a page that was not requested`)
  }
}
