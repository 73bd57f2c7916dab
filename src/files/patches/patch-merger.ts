/**
 * Turns patched files into ordinary ones: those that waste much space or are to have whole copies, and public ones,
 * because peers outside of the cluster can't read a patch. A holder of the patch fetches the whole file, and sends it to new holders as a put does.
 * After a crash, the next look finds the same work.
 */
import type { CID } from 'multiformats/cid'
import { DpsError, PacedWorker, type Part, systemTime } from '../../base/index.js'
import { cidOfBytes, formatCid } from '../../content/index.js'
import {
  type Authority,
  contentOf,
  copiesCount,
  DEFAULT_POLICY,
  keepingPolicies,
  type PatchedParts,
  partsOf,
  patchedFiles,
  plainPolicy,
  policiesOf,
  policyNamed,
  type View,
  wholeHoldersOf,
} from '../../metadata/index.js'
import type { ChunkStore } from '../../store/index.js'
import type { ContentHasher } from '../namespace/content-hasher.js'
import { Copies, type CopiesComponents } from '../namespace/copies.js'
import { copiesOfPut, currentPolicies, isPublic, type WantedCopies } from '../namespace/policies.js'
import { sendStored } from '../namespace/stored-copies.js'
import { leaseNameOf, Upload, type UploadComponents } from '../namespace/upload.js'
import type { PlacementSync } from '../placement-sync.js'
import type { FilesService } from '../service.js'

const LOOK_MS = 10_000
/** A file that is still being changed is left alone, because its next version would be patched again. */
const REST_MS = 10 * 60_000
const RETRY_MS_MAX = 3600_000
/** Users' requests come first. */
const SHARE_OF_TIME = 0.25
/** A patch may have this part of the size of its file. */
const RESTING_PATCH_SHARE_MAX = 1 / 8
/** A file that was shortened must have this part of the size of its base. */
const BASE_SHARE_MIN = 1 / 2

export interface PatchMergerComponents extends CopiesComponents, UploadComponents {
  authority: UploadComponents['authority'] & Pick<Authority, 'read'>
  files: Pick<FilesService, 'complete'>
  hasher: Pick<ContentHasher, 'add'>
  store: Pick<ChunkStore, 'get' | 'barrier'>
  placementSync: UploadComponents['placementSync'] & Pick<PlacementSync, 'place'>
}

export class PatchMerger implements Part {
  readonly serviceId = 'patch-merger'
  readonly #components: PatchMergerComponents
  readonly #worker: PacedWorker
  /** When each file that should be merged was first seen, by the text of its CID. */
  #seenMs = new Map<string, number>()

  constructor(components: PatchMergerComponents) {
    const log = components.log.child({ component: 'files', service_id: this.serviceId })
    this.#components = { ...components, log }
    const context = { ...systemTime, log }
    this.#worker = new PacedWorker(context, (signal) => this.#look(signal), {
      name: 'patch-merging',
      share: SHARE_OF_TIME,
      retryMinMs: LOOK_MS,
      retryMaxMs: RETRY_MS_MAX,
      onError: (err) => log.debug({ err }, 'could not merge a patch into its file'),
    })
  }

  async start(): Promise<void> {
    this.#worker.start()
  }

  stop(): Promise<void> {
    return this.#worker.stop()
  }

  async #look(signal: AbortSignal): Promise<number> {
    const failures: unknown[] = []
    // One file that can't be read must not hold up the others.
    for (const cid of await this.#due(signal)) {
      await this.#merge(cid, signal).catch((error) => failures.push(error))
      signal.throwIfAborted()
    }
    if (failures.length > 0) throw failures[0]
    return LOOK_MS
  }

  async #due(signal: AbortSignal): Promise<CID[]> {
    const { authority, holderChoice, peerId } = this.#components
    const view = await authority.read({ stale: true, signal })
    const nowMs = systemTime.clock.monotonicMs()
    const seenMs = new Map<string, number>()
    const due: CID[] = []
    for await (const { fileId, ...parts } of patchedFiles(view, { signal })) {
      const cid = cidOfBytes(fileId)
      // Past versions end by themselves.
      if (currentPolicies(view, cid).length === 0) continue
      const holders = wholeHoldersOf(view, parts.patch.fileId)
      if (holders.find((each) => each === peerId || holderChoice.isOnline(each)) !== peerId)
        continue
      const sinceMs = this.#seenMs.get(formatCid(cid)) ?? nowMs
      if (wastesSpace(view, cid, parts) || !isCoded(view, cid)) seenMs.set(formatCid(cid), sinceMs)
      const hasRested = seenMs.has(formatCid(cid)) && nowMs - sinceMs >= REST_MS
      if (hasRested || isPublic(view, cid)) due.push(cid)
    }
    this.#seenMs = seenMs
    return due
  }

  async #merge(cid: CID, signal: AbortSignal): Promise<void> {
    const { authority, files, hasher, placementSync, store, peerId, log } = this.#components
    const view = await authority.read({ signal })
    const parts = partsOf(view, cid.bytes)
    if (parts === undefined) return
    const wanted = strictestCopies(view, cid)
    const upload = await Upload.open(this.#components, signal)
    const lease = leaseNameOf(upload.name)
    const all = new Copies(this.#components, { peerId, lease, wanted, signal })
    try {
      await files.complete(cid, { lease: upload.lease, signal, from: { membersOnly: true } })
      const copies = all.begin(
        wholeHoldersOf(view, parts.base.fileId).filter((id) => id !== peerId),
      )
      await sendStored(cid, this.#components, copies, { signal })
      const [holders] = await Promise.all([copies.end([cid]), store.barrier({ signal })])
      if (copies.copies < Math.min(wanted.copies, wanted.copiesMin, copiesCount(view, cid.bytes))) {
        throw new DpsError('UNAVAILABLE', `too few copies could be made: ${copies.problem}`)
      }
      await hasher.add(cid)
      const { uploadId, clusterId } = upload.name
      const { version } = await authority.execute(
        { type: 'mergePatch', fileId: cid.bytes, holders, uploadId },
        { signal, clusterId },
      )
      await placementSync.place([cid], undefined, version)
      log.info({ cid: formatCid(cid) }, 'merged a patch into its file')
    } finally {
      all.close()
      // The holders keep the chunks until the upload has ended. By then the content is placed on them.
      upload.abandon()
    }
  }
}

/** Whether a path or pin of the file has an erasure code. */
function isCoded(view: View, cid: CID): boolean {
  return currentPolicies(view, cid).some((name) => policiesOf(view)(plainPolicy(name)).needed > 1)
}

/** The most copies that any policy of the file demands from a put. */
function strictestCopies(view: View, { bytes }: CID): WantedCopies {
  const names = keepingPolicies(contentOf(view, bytes)!)
  const all = names.map((name) =>
    copiesOfPut(view, policyNamed(view, name) ? name : DEFAULT_POLICY),
  )
  const [strictest] = all.sort((a, b) => b.copies - a.copies) as [WantedCopies]
  return { ...strictest, copiesMin: Math.max(...all.map(({ copiesMin }) => copiesMin)) }
}

function wastesSpace(view: View, cid: CID, { base, patch }: PatchedParts): boolean {
  const { sizeBytes = 0 } = contentOf(view, cid.bytes) ?? {}
  return (
    patch.sizeBytes > RESTING_PATCH_SHARE_MAX * sizeBytes ||
    sizeBytes < BASE_SHARE_MIN * base.sizeBytes
  )
}
