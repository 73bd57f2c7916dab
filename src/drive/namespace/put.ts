/**
 * Puts that report progress events while they run. The source is either a file or folder that the
 * node can read directly, or a stream.
 */

import { basename, resolve as resolvePath } from 'node:path'
import type { UploadPart } from '../../api-protocol/index.js'
import {
  childController,
  DpsError,
  type EventQueue,
  nowNs,
  streamEvents,
  toDpsError,
} from '../../base/index.js'
import { cidOfBytes } from '../../content/index.js'
import {
  checkSource,
  chunkingOf,
  ProgressReporter,
  type PublishSource,
} from '../../ingest/index.js'
import {
  checkVersion,
  type MetadataClient,
  policyOfNew,
  unsetAttributes,
} from '../../metadata/index.js'
import { requestIdsOf } from '../../observability/index.js'
import type { CallOptions } from '../../read/index.js'
import { copiesOfPut, repeatIfGone, SharedChange } from '../../write/index.js'
import { destinationOf, folderDestinationOf } from './paths.js'
import { fileItem, type PutFileComponents, type PutFileResult, putFile } from './put-file.js'
import { addedFile, copiesSummary, isSmallFile, PutRun, type PutRunComponents } from './put-run.js'
import { allowanceAt, checkQuota } from './quotas.js'
import { planAttempt, startIndexOf } from './repeated-put.js'
import type { PutEvent, PutFileOptions, PutOptions, RepeatedPut } from './types.js'
import type { UploadDraft, Uploads } from './uploads.js'

export type PutComponents = PutFileComponents &
  PutRunComponents & { uploads: Pick<Uploads, 'receive'>; metadata: Pick<MetadataClient, 'status'> }

/**
 * Stores a file or folder from this node's local file system. Yields progress events, an event for
 * each added entry, and a summary.
 *
 * @throws an error with the reason NEEDS_UPLOAD if this node cannot read the source. The caller's
 *   process may be able to read and upload it instead
 */
export function putPath(
  components: PutComponents,
  source: PublishSource,
  path: string,
  options: PutOptions & RepeatedPut & { recursive?: boolean },
  { signal, caller, ...call }: CallOptions,
): AsyncGenerator<PutEvent> {
  let firstIndex: number | undefined
  const attempt = async (push: EventQueue<PutEvent>['push'], parent: AbortSignal) => {
    const chunking = chunkingOf(options)
    const file = await checkSource(source, options.recursive ?? false, 'put').catch(needsUpload)
    const name = options.name ?? basename(resolvePath(file.path))
    const view = await components.metadata.read({ signal: parent })
    const since = startIndexOf(components.metadata, view, options) ?? firstIndex
    firstIndex ??= view.appliedIndex
    const at = (file.stats.isDirectory() ? folderDestinationOf : destinationOf)(view, path, name)
    if (file.stats.isFile()) checkQuota(allowanceAt(view, at.place), Number(file.stats.size))
    // The files of a folder get that folder's policy, if it exists, and not its parent's.
    const names = file.stats.isDirectory() ? [...at.place.names, name] : at.place.names
    const wanted = copiesOfPut(view, policyOfNew(view, { ...at.place, names }, options.policy))
    const controller = childController(parent)
    const stop = (reason: unknown) => controller.abort(reason)
    let run: PutRun | undefined
    try {
      const init = {
        options,
        chunking,
        push,
        caller,
        wanted,
        change: new SharedChange(),
        clusterId: components.writes.clusterId,
        signal: controller.signal,
        stop,
        ...requestIdsOf(call),
      }
      const write = isSmallFile(file) ? undefined : await components.writes.begin(init)
      run = new PutRun(components, { ...init, view, since }, write)
      if (options.total) run.progress.expect([file])
      await (file.stats.isDirectory() ? run.folder(file, at) : run.onlyFile(file, at))
      await run.end()
    } finally {
      run?.close()
      await components.known.flush()
      controller.dispose()
    }
  }
  return streamEvents<PutEvent>(
    // An unchanged file is not read if the cluster already has it, so retry if the cluster drops it
    // before the commit.
    (push, signal) => repeatIfGone(() => attempt(push, signal)),
    signal,
    components.running,
  )
}

function needsUpload(error: unknown): never {
  const { code, message } = toDpsError(error)
  if (!['NOT_FOUND', 'PERMISSION_DENIED', 'FAILED_PRECONDITION'].includes(code)) throw error
  throw new DpsError(code, message, {
    cause: error,
    reason: 'NEEDS_UPLOAD',
    hint: 'upload the file instead',
  })
}

/** Stores a byte stream with {@link putFile}, and yields the same events as {@link putPath}. */
export function putStream(
  components: PutComponents,
  source: AsyncIterable<Uint8Array>,
  path: string,
  options: PutFileOptions,
  call: CallOptions,
): AsyncGenerator<PutEvent> {
  return reported(components, call, (onRead, signal) =>
    putFile(components, source, path, { ...options, onRead }, { ...call, signal }),
  )
}

/**
 * Stores a file from a resumable upload, saving the progress in a draft, and yields the same events
 * as {@link putStream}. The sender must be able to reread the file. The file gets the same CID no
 * matter how often the upload was interrupted, provided that all chunks fit into the draft.
 *
 * @throws the same errors as {@link Uploads.receive}
 */
export function putParts(
  components: PutComponents,
  parts: AsyncIterable<UploadPart>,
  path: string,
  {
    sizeBytes,
    draft,
    party,
    change: shared,
    ...options
  }: PutOptions & RepeatedPut & UploadDraft & { change?: SharedChange | undefined },
  call: CallOptions,
): AsyncGenerator<PutEvent> {
  const { metadata, writes, uploads, clock } = components
  return reported(components, call, async (onRead, signal) => {
    const chunking = chunkingOf(options)
    const view = await metadata.read({ signal })
    const { place, path: at } = destinationOf(view, path, options.name ?? '')
    const policy = policyOfNew(view, place, options.policy)
    // A caller without read permission has no `mtimeNs`, so it never matches an existing file and
    // cannot learn its CID.
    const { done, ...expected } = planAttempt(
      view,
      { place, path: at },
      { sizeBytes, mtimeNs: draft?.mtimeNs },
      { since: startIndexOf(metadata, view, options), version: options.version },
    )
    if (done !== undefined) {
      const cid = cidOfBytes(done.fileId!)
      const kept = {
        cid,
        sizeBytes,
        chunks: 0,
        newBytes: 0,
        copies: writes.copiesOnline(view, cid),
      }
      const entry = { path: at, version: done.version, replaced: true, unchanged: true }
      return { ...kept, ...entry, change: 0, wanted: copiesOfPut(view, policy) }
    }
    if (expected.version !== undefined) checkVersion(view, place, expected.version)
    const file = { path, place, policy, sizeBytes, draft, chunking, isOrdinary: true, onRead }
    const init = {
      ...file,
      change: shared,
      party,
      view,
      caller: call.caller,
      signal,
      ...requestIdsOf(call),
    }
    return await uploads.receive(parts, init, async (write, { file, ...stored }) => {
      const unset = unsetAttributes('file', nowNs(clock))
      // In a folder upload, the attributes describe the source, so a replaced file keeps its owner.
      const own = shared ? { ...unset, ...options.attributes } : unset
      const how = { ...options, ...expected, ...(shared && { attributes: {} }) }
      const item = fileItem({ ...file, ...stored }, place, own, how)
      const made = await write.commit(item, file)
      const [change, { wanted }] = [shared?.number ?? write.change, write]
      return { ...file, ...stored, ...made, path: made.path ?? at, change, wanted }
    })
  })
}

function reported(
  components: PutComponents,
  call: CallOptions,
  put: (onRead: (sizeBytes: number) => void, signal: AbortSignal) => Promise<PutFileResult>,
): AsyncGenerator<PutEvent> {
  const work = async (push: EventQueue<PutEvent>['push'], signal: AbortSignal) => {
    const progress = new ProgressReporter(push)
    try {
      const file = await put((sizeBytes) => progress.read(sizeBytes), signal)
      const { change, sizeBytes, newBytes } = file
      progress.files++
      await push(addedFile(file))
      await push({
        type: 'summary',
        path: file.path,
        change,
        files: 1,
        directories: 0,
        symlinks: 0,
        sizeBytes,
        newBytes,
        failed: 0,
        ...copiesSummary(components.writes, file.wanted, file.copies),
      })
    } finally {
      progress.end()
    }
  }
  return streamEvents<PutEvent>(work, call.signal, components.running)
}
