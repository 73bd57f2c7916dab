/**
 * Pins that belong to the cluster rather than to one node. The cluster places a pinned file or
 * folder on its nodes according to a policy and heals it, just like a file that has a path.
 */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError } from '../base/index.js'
import { cidOfBytes, formatCid } from '../content/index.js'
import { checkRedundancy, type PlacementSync } from '../healing/index.js'
import type { Notice } from '../ingest/index.js'
import {
  type CallerOptions,
  clusterPinOf,
  clusterPins,
  copiesCount,
  isPrivate,
  policiesOf,
  policyOf,
  type StateClient,
  type View,
} from '../metadata/index.js'
import type { FetchEvent, FetchSummary, PinInfo } from '../read/index.js'
import type { References } from '../store/index.js'
import {
  checkCopies,
  copiesOfPut,
  repeatIfGone,
  type WantedCopies,
  type Writes,
} from '../write/index.js'
import type { FilesService } from './service.js'

export interface ClusterPinsComponents {
  writes: Pick<Writes, 'begin' | 'nodes'>
  metadata: StateClient
  files: Pick<FilesService, 'pinAdd' | 'pinRemove'>
  placementSync: Pick<PlacementSync, 'settled'>
  references: Pick<References, 'pinOf'>
  peerId: string
}

type PinAddParameters = Parameters<FilesService['pinAdd']>

export interface ClusterPinOptions extends Omit<NonNullable<PinAddParameters[1]>, 'ttlMs'> {
  policy: string
  /** Replaces the policy of an existing pin even with a weaker one. */
  force?: boolean
}

export interface ClusterPinInfo extends PinInfo {
  policy: string
}

/** Adds, removes and lists cluster-wide pins. */
export class ClusterPins {
  readonly #components: ClusterPinsComponents

  constructor(components: ClusterPinsComponents) {
    this.#components = components
  }

  /**
   * Fetches a file or folder and pins it for the whole cluster, replacing any pin that this node
   * has for it. On failure, the existing pins are left unchanged.
   *
   * @throws NOT_FOUND if the policy doesn't exist, or if no peer has the content
   * @throws FAILED_PRECONDITION if the CID is a folder and the policy uses erasure coding, or if
   *   an existing pin would lose redundancy and `force` is not set
   */
  async *add(
    cid: CID,
    { policy, force, ...options }: ClusterPinOptions,
    call: PinAddParameters[2] = {},
  ): AsyncGenerator<FetchEvent> {
    const { metadata, files, references } = this.#components
    const { signal = new AbortController().signal } = call
    const view = await metadata.read({ signal })
    const wanted = copiesOfPut(view, policy)
    if (!force) await this.#checkNotWeaker(view, cid, policy)
    const wasPinned = (await references.pinOf(cid)) !== undefined
    let summary: FetchSummary | undefined
    // Pin the content on this node first, so that its chunks can't be garbage collected.
    for await (const event of files.pinAdd(cid, options, call)) {
      if (event.type === 'summary') summary = event
      else if (!wasPinned || event.type === 'progress') yield event
    }
    if (summary === undefined) return
    try {
      const pin = { policy, name: options.name ?? '', caller: call.caller }
      const copies = await repeatIfGone(() => this.#place(cid, summary, pin, wanted, signal))
      const full = wanted.code === undefined ? wanted.copies : wanted.code.parity + 1
      if (copies < full) yield fewCopies(copies, full)
    } catch (error) {
      if (!wasPinned) await files.pinRemove(cid)
      throw error
    }
    // The cluster doesn't serve what also has a private path, so then the local pin has to.
    if (!isPrivate(await metadata.read({ signal }), cid)) await files.pinRemove(cid)
    yield summary
  }

  async #checkNotWeaker(view: View, cid: CID, policy: string): Promise<void> {
    const pin = clusterPinOf(view, cid.bytes)
    if (pin === undefined) return
    const nodes = this.#components.writes.nodes().filter(({ isCounted }) => isCounted).length
    const before = { nodes, policyOf: policiesOf(view) }
    const after = { nodes, policyOf: () => policyOf(view, policy) }
    const file = { ...pin, path: formatCid(cid), fileId: cid.bytes, wanted: pin.policy }
    await checkRedundancy([file], { before, after }, {})
  }

  /**
   * Stores the content on the nodes that the policy requires and commits the cluster pin.
   *
   * @returns the number of online nodes that now have the content
   */
  async #place(
    cid: CID,
    { kind, sizeBytes }: FetchSummary,
    { policy, name, caller }: CallerOptions & { policy: string; name: string },
    wanted: WantedCopies,
    signal: AbortSignal,
  ): Promise<number> {
    const { metadata, writes, placementSync, peerId } = this.#components
    const before = await metadata.read({ signal })
    const isFolder = kind === 'directory'
    if (isFolder && policyOf(before, policy).needed > 1) throw uncodedFolder(cid, policy)
    // Pinned content is public, and swarm peers fetch a file from a single provider. Each holder
    // must therefore have the whole file, unless it is erasure coded.
    const isWhole = wanted.code === undefined
    const write = await writes.begin({ wanted: { ...wanted, isWhole }, caller, signal })
    const copiesOnline = (view: View) => {
      const online = writes.nodes().filter(({ isOnline }) => isOnline)
      return copiesCount(view, cid.bytes, (id) => online.some((node) => node.peerId === id))
    }
    try {
      const ended = await (await write.addStored(cid, sizeBytes)).end()
      checkCopies(Math.max(ended?.copies ?? 0, copiesOnline(before)), wanted, ended?.problem)
      const pin = { fileId: cid.bytes, sizeBytes, isFolder, policy, name, written: ended?.written }
      await write.execute({ type: 'pinContent', ...pin, by: peerId, copies: wanted.copies })
    } finally {
      write.close()
    }
    // Once the placement has settled, this node's own pin is no longer needed.
    await placementSync.settled({ signal })
    return copiesOnline(await metadata.read({ signal }))
  }

  /**
   * Removes the cluster's pin for a CID.
   *
   * @returns whether the cluster had pinned it
   */
  async remove(cid: CID, options: AbortOptions = {}): Promise<boolean> {
    const { metadata } = this.#components
    // Use a stale read, so that a node that can't reach its cluster can still remove its own pins.
    const view = await metadata.read({ ...options, stale: true })
    if (clusterPinOf(view, cid.bytes) === undefined) return false
    const command = { type: 'unpinContent' as const, fileId: cid.bytes }
    return (await metadata.execute(command, options)).wasPinned
  }

  /** Yields all cluster pins. It reads the local replica, so the latest changes may be missing. */
  async *list(options: AbortOptions = {}): AsyncGenerator<ClusterPinInfo> {
    const view = await this.#components.metadata.read({ ...options, stale: true })
    for await (const { fileId, isFolder, pinnedAtMs, ...pin } of clusterPins(view, options)) {
      const kind = isFolder ? 'directory' : 'file'
      yield { ...pin, cid: cidOfBytes(fileId), kind, createdAt: pinnedAtMs, expiresAt: undefined }
    }
  }

  /**
   * Returns the name of the policy that the cluster uses for a pinned CID, or undefined if the
   * cluster has not pinned it.
   */
  async policyOf(cid: CID, options: AbortOptions = {}): Promise<string | undefined> {
    const view = await this.#components.metadata.read({ ...options, stale: true })
    return clusterPinOf(view, cid.bytes)?.policy
  }
}

function fewCopies(copies: number, wanted: number): Notice {
  const exist = copies === 1 ? '1 copy exists' : `${copies} copies exist`
  const message = `${exist} so far; the policy requires ${wanted}`
  return { type: 'notice', code: 'KEPT', message, path: '' }
}

function uncodedFolder(cid: CID, policy: string): DpsError {
  return new DpsError(
    'FAILED_PRECONDITION',
    `the policy '${policy}' requires erasure coding, but a published folder can't be erasure coded`,
    {
      hint: `put it in the drive instead, where each file is erasure coded separately: dps-node put ${formatCid(cid)} /NAME --policy ${policy}`,
    },
  )
}
