/**
 * Pins that belong to the cluster. It places such a file or folder on its nodes with a policy, and heals it, as if it
 * were at a path.
 */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError } from '../base/index.js'
import { cidOfBytes, formatCid } from '../content/index.js'
import { type Authority, clusterPinOf, clusterPins, contentOf } from '../metadata/index.js'
import type { ChunkStore, References } from '../store/index.js'
import { Copies, type CopiesComponents } from './namespace/copies.js'
import { checkCopies, copiesOfPut, policyOf, type WantedCopies } from './namespace/policies.js'
import { sendStored } from './namespace/stored-copies.js'
import { leaseNameOf, Upload, type UploadComponents } from './namespace/upload.js'
import type { PlacementSync } from './placement-sync.js'
import type { FilesService } from './service.js'
import type { FetchEvent, FetchSummary, Notice, PinInfo } from './types.js'

export interface ClusterPinsComponents extends CopiesComponents, UploadComponents {
  authority: UploadComponents['authority'] & Pick<Authority, 'read'>
  files: Pick<FilesService, 'pinAdd' | 'pinRemove'>
  placementSync: UploadComponents['placementSync'] & Pick<PlacementSync, 'place'>
  references: UploadComponents['references'] & Pick<References, 'pinOf'>
  store: Pick<ChunkStore, 'get'>
}

type PinAddParameters = Parameters<FilesService['pinAdd']>

export interface ClusterPinOptions extends Omit<NonNullable<PinAddParameters[1]>, 'ttlMs'> {
  policy: string
}

export interface ClusterPinInfo extends PinInfo {
  policy: string
}

export class ClusterPins {
  readonly #components: ClusterPinsComponents

  constructor(components: ClusterPinsComponents) {
    this.#components = components
  }

  /**
   * Fetches a content and pins it for the cluster. This replaces a pin of this node. If it fails, the pins stay as they
   * were.
   *
   * @throws NOT_FOUND if there is no such policy, or if no peer has the content
   */
  async *add(
    cid: CID,
    { policy, ...options }: ClusterPinOptions,
    call: PinAddParameters[2] = {},
  ): AsyncGenerator<FetchEvent> {
    const { authority, files, references } = this.#components
    const { signal = new AbortController().signal } = call
    const wanted = copiesOfPut(await authority.read({ signal }), policy)
    const wasPinned = (await references.pinOf(cid)) !== undefined
    let summary: FetchSummary | undefined
    // While this node pins the content, its chunks can't be freed.
    for await (const event of files.pinAdd(cid, options, call)) {
      if (event.type === 'summary') summary = event
      else if (!wasPinned || event.type === 'progress') yield event
    }
    if (summary === undefined) return
    try {
      const pin = { policy, name: options.name ?? '' }
      const copies = await this.#place(cid, summary, pin, wanted, signal)
      if (copies < wanted.copies) yield fewCopies(copies, wanted.copies)
    } catch (error) {
      if (!wasPinned) await files.pinRemove(cid)
      throw error
    }
    await files.pinRemove(cid)
    yield summary
  }

  /** @returns how many nodes have the content now */
  async #place(
    cid: CID,
    { kind, sizeBytes }: FetchSummary,
    { policy, name }: { policy: string; name: string },
    wanted: WantedCopies,
    signal: AbortSignal,
  ): Promise<number> {
    const { authority, holderChoice, placementSync, peerId } = this.#components
    const before = await authority.read({ signal })
    const isFolder = kind === 'directory'
    if (isFolder && policyOf(before, policy).needed > 1) throw uncodedFolder(cid, policy)
    const upload = await Upload.open(this.#components, signal)
    const lease = leaseNameOf(upload.name)
    const all = new Copies(this.#components, { peerId, lease, wanted, signal })
    try {
      const copies = all.begin()
      if (contentOf(before, cid.bytes) !== undefined) copies.skip()
      else await sendStored(cid, this.#components, copies, { signal })
      const holders = await copies.end([cid])
      const copiesOnline = holderChoice.onlineCounter()
      const made = Math.max(copies.copies, copiesOnline(before, cid.bytes))
      checkCopies(made, wanted, copies.problem)
      const pin = { fileId: cid.bytes, sizeBytes, isFolder, policy, name }
      const { version } = await authority.execute(
        { type: 'pinContent', ...pin, holders, by: peerId, copies: wanted.copies },
        { signal, clusterId: upload.name.clusterId },
      )
      await placementSync.place([cid], undefined, version)
      return copiesOnline(await authority.read({ signal }), cid.bytes)
    } finally {
      all.close()
      // The holders keep the chunks until the upload has ended. By then the content is placed on them.
      upload.abandon()
    }
  }

  /** @returns whether the cluster had pinned the content */
  async remove(cid: CID, options: AbortOptions = {}): Promise<boolean> {
    const { authority } = this.#components
    // A node without a cluster that answers can still remove its own pins.
    const view = await authority.read({ ...options, stale: true })
    if (clusterPinOf(view, cid.bytes) === undefined) return false
    const command = { type: 'unpinContent' as const, fileId: cid.bytes }
    return (await authority.execute(command, options)).wasPinned
  }

  async *list(options: AbortOptions = {}): AsyncGenerator<ClusterPinInfo> {
    const view = await this.#components.authority.read({ ...options, stale: true })
    for await (const { fileId, isFolder, pinnedAtMs, ...pin } of clusterPins(view, options)) {
      const kind = isFolder ? 'directory' : 'file'
      yield { ...pin, cid: cidOfBytes(fileId), kind, createdAt: pinnedAtMs, expiresAt: undefined }
    }
  }

  /** The policy with which the cluster keeps a pinned content. Undefined if the cluster hasn't pinned it. */
  async policyOf(cid: CID, options: AbortOptions = {}): Promise<string | undefined> {
    const view = await this.#components.authority.read({ ...options, stale: true })
    return clusterPinOf(view, cid.bytes)?.policy
  }
}

function fewCopies(copies: number, wanted: number): Notice {
  const exist = copies === 1 ? '1 copy exists' : `${copies} copies exist`
  const message = `${exist} so far; ${wanted} are wanted`
  return { type: 'notice', code: 'KEPT', message, path: '' }
}

function uncodedFolder(cid: CID, policy: string): DpsError {
  return new DpsError(
    'FAILED_PRECONDITION',
    `a published folder can't be erasure coded, and the policy '${policy}' asks for that`,
    {
      hint: `give it a path, where each file is coded: dps-node put ${formatCid(cid)} /NAME --policy ${policy}`,
    },
  )
}
