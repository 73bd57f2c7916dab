/** API methods for clients that sync a local folder with a folder of the drive. */

import {
  type ApplyChangesResponse,
  type Init,
  type PutBatch,
  type PutEntry,
  type SyncFailure,
  type SyncService,
  UPLOAD_HEARTBEAT_MS,
  type SyncChange as WireChange,
} from '../../api-protocol/index.js'
import { DpsError, toDpsError, withDeadline } from '../../base/index.js'
import { DIGEST_BYTES, formatCid } from '../../content/index.js'
import type { AppliedChanges, BatchEntry, SyncChange, SyncPass } from '../../drive/index.js'
import { mayUse, writeScopeOf } from '../access/principal.js'
import type { AuditLog } from '../audit/audit-log.js'
import { UPLOAD_BYTES } from '../limits/budget.js'
import type { CopiesControl, NamespaceFiles, RollbackControl } from '../services.js'
import type { ApiCall } from './api-call.js'
import { audit } from './audited-calls.js'
import { noPaths, requestPath, type ServiceMethods } from './methods.js'
import { pathEntryToWire } from './namespace-codec.js'
import { LISTING_SIZE, MIB } from './sizes.js'

const DIGESTS_PAGE = 4096
const PERMISSION_BITS = 0o7777

export interface SyncServiceComponents {
  namespace: Pick<NamespaceFiles, 'sync' | 'uploads'>
  rollbacks: Pick<RollbackControl, 'noteLostPosition'>
  copies: Pick<CopiesControl, 'lost' | 'isIntact' | 'confirmUnreadable'>
  audit?: AuditLog
}

/**
 * Implements the `SyncService`: folder checks, batched changes and reads, chunk and draft listings,
 * and file hashes.
 */
export function syncService({
  namespace,
  rollbacks,
  copies,
  audit: log,
}: SyncServiceComponents): ServiceMethods<typeof SyncService> {
  async function putBatch(
    { entries, policy, chunkSizeBytes, chunker, since }: PutBatch,
    pass: SyncPass,
    call: ApiCall,
  ): Promise<Init<ApplyChangesResponse>> {
    const mayRead = call.principal.verbs.has('read')
    const { allowed, merge } = checkEach(entries, (each) => entryFromWire(each, mayRead), call, log)
    const batch = {
      ...(policy !== '' && { policy }),
      ...(chunkSizeBytes > 0 && { chunkSizeBytes }),
      ...(chunker !== '' && { chunker }),
      since,
      mayRead,
    }
    const options = { ...call.options, ...pass }
    const { outcomes, redundancy, ...rest } = await namespace.sync.put(allowed, batch, options)
    const failureOf = failuresToWire(call)
    // A limited user must not learn that somebody else has stored the same data.
    const shown = merge(outcomes).map(async (outcome) => {
      if (outcome instanceof DpsError) return { failure: await failureOf(outcome) }
      if (!call.scope || !('added' in outcome) || outcome.added.chunks === 0) return outcome
      return { added: { ...outcome.added, newBytes: outcome.added.sizeBytes } }
    })
    if (call.scope && redundancy)
      redundancy.copies = Math.min(redundancy.copies, redundancy.copiesWanted)
    return { ...rest, put: { ...redundancy, outcomes: await Promise.all(shown) } }
  }

  return {
    checkFolder: {
      verb: 'read',
      paths: noPaths,
      async run({ path, seen, withHealth }, call) {
        const { options, scope, principal } = call
        // If the permission has moved with the folder, report the folder as missing, not as denied.
        const hasMoved =
          seen !== undefined &&
          !mayUse(principal, path) &&
          (await namespace.sync.wasReadable(path, seen.index, options))
        if (!hasMoved) call.usePaths([path])
        const checking = { ...options, scope, seen }
        const { folder, ...rest } = await namespace.sync.checkFolder(path, checking)
        // Recording a rollback makes every user's sync client merge, so only a caller who can write
        // to all files is trusted to report one.
        const isTrusted = writeScopeOf(principal).hasTree('/')
        const sharedIndex =
          rest.isInPast || rest.isForgotten
            ? 0
            : await rollbacks.noteLostPosition(seen!, { ...options, isTrusted })
        const isIntact = withHealth && (await copies.isIntact(options))
        return {
          ...rest,
          sharedIndex,
          isIntact,
          ...(folder && { folder: pathEntryToWire(folder) }),
        }
      },
    },
    applyChanges: {
      // The handler authorizes each change or file separately, so that a denied item doesn't fail
      // the whole batch.
      verb: 'write',
      paths: noPaths,
      waitsForRoom: true,
      // Enough for 4 MiB of data plus the paths of 1,000 changes.
      size: { requestBytesMax: 6 * MIB, workBytes: UPLOAD_BYTES },
      async run({ pass, seen, changes, put }, call) {
        if (put !== undefined) {
          if (changes.length === 0) return await putBatch(put, { pass, seen }, call)
          throw new DpsError('INVALID_ARGUMENT', "api: changes and put can't be combined")
        }
        const { allowed, merge } = checkEach(changes, changeFromWire, call, log)
        call.outlivesRights = allowed.some(({ kind }) => kind === 'move')
        const options = { ...call.options, pass, seen }
        const applied = await namespace.sync.apply(allowed, options)
        return appliedToWire({ ...applied, outcomes: merge(applied.outcomes) }, call)
      },
    },
    readFiles: {
      // See applyChanges.
      verb: 'read',
      paths: noPaths,
      // The response needs memory twice: once for the data and once for the message that contains
      // it.
      size: { requestBytesMax: 2 * MIB, answerBytes: 8 * MIB },
      async run({ files }, call) {
        const { allowed, merge } = checkEach(files, (file) => file, call, log)
        const results = merge(await namespace.sync.readFiles(allowed, call.options))
        const failureOf = failuresToWire(call)
        const outcomes = results.map(async (data) =>
          data instanceof DpsError ? { failure: await failureOf(data) } : { data },
        )
        return { outcomes: await Promise.all(outcomes) }
      },
    },
    listChunks: {
      verb: 'read',
      paths: requestPath,
      size: LISTING_SIZE,
      async *run(file, { options }) {
        let isFirst = true
        for await (const { cid, chunks } of namespace.sync.chunks(file, options)) {
          yield {
            cid: isFirst ? formatCid(cid) : '',
            digests: Buffer.concat(chunks.map(({ digest }) => digest)),
            sizes: chunks.map(({ sizeBytes }) => sizeBytes),
          }
          isFirst = false
        }
      },
    },
    listDraft: {
      verb: 'write',
      paths: requestPath,
      size: LISTING_SIZE,
      async *run({ path, name, sizeBytes, mtimeNs }, call) {
        const draft = { name, mtimeNs: mtimeIfReader(call, mtimeNs) }
        // Keep only the digests in memory while the client reads the listing.
        const listing = namespace.uploads
          .listDraft(path, { sizeBytes, draft, party: call.limitedParty }, call.options)
          .then(({ token, chunks }) => {
            return { token, digests: Buffer.concat(chunks.map(({ digest }) => digest)) }
          })
        while (!(await settlesWithin(listing, UPLOAD_HEARTBEAT_MS))) yield {}
        const { token, digests } = await listing
        call.memory.setReserved(digests.length)
        for (let at = 0; at < digests.length; at += DIGESTS_PAGE * DIGEST_BYTES)
          yield { token, digests: digests.subarray(at, at + DIGESTS_PAGE * DIGEST_BYTES) }
      },
    },
    hashFile: {
      verb: 'read',
      paths: requestPath,
      size: { workBytes: 4 * MIB },
      async *run({ sizeBytes, ...file }, { options }) {
        const { cid, sha256 } = await namespace.sync.hash(file, { ...options, sizeBytes })
        // The data may have come from this node's cache, which can evict it at any time, so check
        // that the cluster can still read it.
        const unreadable = await copies.confirmUnreadable(cid, options)
        if (unreadable) throw unreadable.error
        yield { sha256 }
      },
    },
    listLostFiles: {
      verb: 'read',
      paths: requestPath,
      size: LISTING_SIZE,
      async *run({ path }, { options, scope }) {
        for await (const files of copies.lost(path, { ...options, scope })) yield { files }
      },
    },
  }
}

/**
 * Returns `mtimeNs` if the caller has read access, and undefined otherwise. An upload uses this
 * time to match the existing file at its path, which reveals that file's digests.
 */
export function mtimeIfReader(
  { principal }: ApiCall,
  mtimeNs: bigint | undefined,
): bigint | undefined {
  return principal.verbs.has('read') ? mtimeNs : undefined
}

/**
 * Validates and authorizes each item separately. Only the first denial is recorded in the audit
 * log.
 *
 * @returns the `allowed` items, and a `merge` function that interleaves their results with the
 *   errors of the other items in the original order
 */
function checkEach<W, T extends { path: string; to?: string }>(
  items: readonly W[],
  fromWire: (item: W) => T,
  call: ApiCall,
  log: AuditLog | undefined,
) {
  const pathsOf = ({ path, to }: T) => (to === undefined ? [path] : [path, to])
  const allowed: T[] = []
  let isAudited = false
  const errors = items.map((wire) => {
    try {
      const item = fromWire(wire)
      call.usePaths(pathsOf(item))
      allowed.push(item)
      return undefined
    } catch (thrown) {
      const error = toDpsError(thrown)
      if (log !== undefined && !isAudited && error.code === 'PERMISSION_DENIED') {
        audit(log, call, error)
        isAudited = true
      }
      return error
    }
  })
  call.usePaths(allowed.flatMap(pathsOf))
  const merge = <R>(results: readonly R[]) => {
    let next = 0
    return errors.map((error) => error ?? results[next++]!)
  }
  return { allowed, merge }
}

function entryFromWire(entry: PutEntry, mayRead: boolean): BatchEntry {
  const { kind, mode, uid, gid, mtimeNs, cid, ttlMs, ...rest } = entry
  if (kind === '') throw new DpsError('INVALID_ARGUMENT', 'the kind of entry is missing')
  if (mode > PERMISSION_BITS)
    throw new DpsError('INVALID_ARGUMENT', `invalid mode ${mode.toString(8)}`)
  return {
    ...rest,
    kind,
    attributes: { mode, uid, gid, mtimeNs },
    // A match would confirm a guess about the file, so it requires the permission to read.
    ...(cid !== '' && { cid: mayRead ? cid : '' }),
    ...(ttlMs > 0 && { ttlMs }),
  }
}

function changeFromWire({ kind, to, toParentId, ...change }: WireChange): SyncChange {
  if (kind === '') throw new DpsError('INVALID_ARGUMENT', 'the kind of change is missing')
  return { ...change, kind, ...(kind === 'move' && { to, toParentId }) }
}

/**
 * Converts the outcomes of a batch of changes to the API response, with errors in the form that the
 * caller may see.
 */
export async function appliedToWire(
  applied: AppliedChanges,
  call: ApiCall,
): Promise<Init<ApplyChangesResponse>> {
  const failureOf = failuresToWire(call)
  const outcomes = applied.outcomes.map(async (outcome) =>
    outcome instanceof DpsError
      ? { failure: await failureOf(outcome) }
      : { ...outcome, cid: outcome.cid === undefined ? '' : formatCid(outcome.cid) },
  )
  return { ...applied, outcomes: await Promise.all(outcomes) }
}

/**
 * Returns a function that converts the error of one batch item to its API message, with the same
 * redaction and explanation as for a failed call. Results are cached, because all files of a write
 * may share one error.
 */
function failuresToWire(call: ApiCall) {
  const explained = new Map<DpsError, unknown>()
  return async (error: DpsError): Promise<SyncFailure> => {
    if (!explained.has(error)) explained.set(error, call.explain(error))
    const { code, message, reason = '', hint = '' } = toDpsError(await explained.get(error))
    return { code, message, reason, hint }
  }
}

function settlesWithin(work: Promise<unknown>, ms: number): Promise<boolean> {
  return withDeadline(ms, 'the work', () => Promise.allSettled([work])).then(Boolean, () => false)
}
