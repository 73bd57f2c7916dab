/**
 * API methods for open files: opening, reading, writing, locking and closing them through handles.
 * This file only authorizes calls and converts messages; `FileEditing` owns the handles, pending
 * changes and locks.
 *
 * A handle belongs to the principal that opened it, and no other principal can use it. Most
 * requests carry only a handle, so they declare no paths up front. Instead, each use authorizes the
 * file's current path again, because the caller's rights may have changed or the file may have
 * moved since it was opened. Once a file has moved out of the caller's folders, neither errors nor
 * responses reveal where it went.
 *
 * Closing and unlocking require only the `read` verb and skip the path check, so that a caller who
 * has lost access can still release its handles and locks. Any final writes or attributes sent with
 * a close are authorized as writes. If they fail, the pending changes are discarded, because
 * committing them would store a partly updated file.
 *
 * Methods that write or commit data may have to wait until the cluster has free space, so they have
 * no deadline. A client's handles don't expire during that wait, because backpressure may keep its
 * renewals from being read. Calls that merely continue work on an open file are not audited,
 * because the call that opened it already was.
 */

import { setMaxListeners } from 'node:events'
import {
  CALL_BYTES_MAX,
  type EditService,
  type FileState,
  type Init,
  type SavedFile,
  type WantedLock,
  type WrittenRange,
} from '../../api-protocol/index.js'
import { formatCid, parseCid } from '../../content/index.js'
import { checkNotLost, type Handle } from '../../drive/index.js'
import {
  type Caller,
  END_OF_FILE,
  type FileLock,
  type LockKind,
  movedOutOfScope,
} from '../../metadata/index.js'
import { authorise, identityOf, mayUse, partyOf } from '../access/principal.js'
import type { FileEditing } from '../services.js'
import type { ApiCall } from './api-call.js'
import { noPaths, requestPath, type ServiceMethods } from './methods.js'
import { attributesFromWire, versionFromWire, type WireAttributes } from './namespace-codec.js'
import { KIB, MIB, WRITTEN_SIZE } from './sizes.js'

type LastChanges = WireAttributes & { ranges: readonly WrittenRange[] }

/**
 * Implements the `EditService`. A handle can be used only by the principal that opened it. Every
 * method authorizes the path of the open file, except those that close or unlock it.
 */
export function editService(editing: FileEditing): ServiceMethods<typeof EditService> {
  const opened = ({ handle, created }: { handle: Handle; created: boolean }, call: ApiCall) => ({
    handle: handle.id,
    file: stateOf(handle, call),
    created,
  })
  const own = (id: number, { principal }: ApiCall) => editing.handle(id, identityOf(principal))
  const reads = (id: number, call: ApiCall) => authorised(own(id, call), call)
  const writes = (id: number, call: ApiCall) => {
    reads(id, call)
    // A caller who has been downgraded to a reader may still close the file, but may no longer
    // change it.
    authorise(call.principal, { verb: 'write', paths: call.paths })
    return editing.writable(id, identityOf(call.principal), { caller: writerOf(call) })
  }
  const setAttributes = (id: number, given: WireAttributes, call: ApiCall) => {
    const attributes = attributesFromWire(given)
    if (Object.keys(attributes).length === 0) return
    writes(id, call).named.file.setAttributes(attributes)
  }
  /** Applies the final changes, closes the file, and resolves once all changes are committed. */
  const close = async (handle: Handle, { ranges, ...given }: LastChanges, call: ApiCall) => {
    try {
      if (ranges.length > 0) await write(writes(handle.id, call), ranges, editing)
      setAttributes(handle.id, given, call)
    } catch (error) {
      // Discard the pending changes, because without the final ones the file would be only partly
      // updated.
      await editing.close(handle, { discard: true })
      throw error
    }
    await waitFor(handle, editing.close(handle, call.options))
    return stateOf(handle, call)
  }
  const save = async (
    { client, replays }: { client: string; replays: boolean },
    { path, data, version, ...given }: SavedFile,
    call: ApiCall,
  ) => {
    const attributes = attributesFromWire(given)
    const options = {
      client,
      replays,
      ...ownerOf(call),
      canWrite: true,
      create: true,
      truncate: true,
      attributes,
    }
    const { handle } = await editing.open(
      path,
      { ...options, ...versionFromWire(version) },
      call.options,
    )
    const ranges = data.length > 0 ? [{ offset: 0, data }] : []
    return await close(handle, { ranges, ...given }, call)
  }
  return {
    openRead: {
      verb: 'read',
      paths: requestPath,
      run: async ({ client, path }, call) =>
        opened(await editing.open(path, { client, ...ownerOf(call) }, call.options), call),
    },
    openWrite: {
      verb: 'write',
      paths: requestPath,
      async run({ path, mode, uid, gid, version, ...options }, call) {
        const attributes = attributesFromWire({ mode, uid, gid })
        const all = {
          ...options,
          ...versionFromWire(version),
          attributes,
          ...ownerOf(call),
          canWrite: true,
        }
        return opened(await editing.open(path, all, call.options), call)
      },
    },
    readFile: {
      verb: 'read',
      paths: noPaths,
      // Reserve twice the length: once for the data and once for the message that contains it.
      size: {
        answerBytes: ({ length }) => 2 * Math.min(length, 8 * MIB),
      },
      async run({ handle, offset, length }, call) {
        const { file } = reads(handle, call).named
        return { data: await file.read(offset, length, call.options) }
      },
    },
    seekFile: {
      verb: 'read',
      paths: noPaths,
      async run({ handle, offset, hole }, call) {
        const { file } = reads(handle, call).named
        return { offset: await file.seek(offset, hole ? 'hole' : 'data') }
      },
    },
    writeFile: {
      verb: 'write',
      paths: noPaths,
      waitsForRoom: true,
      size: WRITTEN_SIZE,
      audit: 'continued',
      async run({ handle: id, ranges }, call) {
        const handle = writes(id, call)
        const offset = await write(handle, ranges, editing)
        return { ...stateOf(handle, call), offset }
      },
    },
    resizeFile: {
      verb: 'write',
      paths: noPaths,
      audit: 'continued',
      async run({ handle: id, sizeBytes, growOnly }, call) {
        const handle = writes(id, call)
        const { file } = handle.named
        await editing.checkQuota(handle, sizeBytes)
        if (!growOnly || sizeBytes > file.sizeBytes) file.resize(sizeBytes)
        return stateOf(handle, call)
      },
    },
    zeroRange: {
      verb: 'write',
      paths: noPaths,
      waitsForRoom: true,
      audit: 'continued',
      async run({ handle: id, keepSize, offset, length: wanted }, call) {
        const handle = writes(id, call)
        const { file } = handle.named
        const length = keepSize ? Math.min(wanted, file.sizeBytes - offset) : wanted
        await editing.checkQuota(handle, offset + length)
        if (length > 0) await waitFor(handle, file.write(offset, [{ length }]))
        return stateOf(handle, call)
      },
    },
    copyRange: {
      verb: 'write',
      paths: noPaths,
      waitsForRoom: true,
      audit: 'continued',
      async run({ fromHandle, fromOffset, handle: id, offset, length }, call) {
        const handle = writes(id, call)
        const from = own(fromHandle, call)
        call.usePaths([lastPathOf(handle)], { sources: [visiblePathOf(from, call)] })
        const source = from.named.file
        await editing.checkQuota(handle, offset + length)
        await waitFor(handle, handle.named.file.copyFrom(source, fromOffset, offset, length))
        return stateOf(handle, call)
      },
    },
    copyStored: {
      verb: 'write',
      paths: noPaths,
      waitsForRoom: true,
      audit: 'continued',
      async run({ handle: id, checkpoint, path, cid, fromOffset: from, ...range }, call) {
        const handle = writes(id, call)
        if (checkpoint === '') call.usePaths([lastPathOf(handle)], { sources: [path] })
        const source = checkpoint === '' ? { path, cid: parseCid(cid) } : { checkpoint }
        const options = { ...call.options, mayUse: (each: string) => mayUse(call.principal, each) }
        await waitFor(handle, editing.copyStored(handle, source, { from, ...range }, options))
        return stateOf(handle, call)
      },
    },
    saveCheckpoint: {
      verb: 'write',
      paths: noPaths,
      waitsForRoom: true,
      audit: 'continued',
      async run({ handle: id, checkpoint }, call) {
        const handle = writes(id, call)
        await waitFor(handle, editing.saveCheckpoint(handle, checkpoint, call.options))
        return stateOf(handle, call)
      },
    },
    dropCheckpoint: {
      verb: 'write',
      paths: noPaths,
      audit: 'continued',
      async run({ checkpoint }, call) {
        await editing.dropCheckpoint(checkpoint, identityOf(call.principal), call.options)
        return {}
      },
    },
    setFileAttributes: {
      verb: 'write',
      paths: noPaths,
      audit: 'continued',
      run({ handle: id, ...given }, call) {
        const handle = writes(id, call)
        setAttributes(id, given, call)
        return stateOf(handle, call)
      },
    },
    statFile: {
      verb: 'read',
      paths: noPaths,
      run({ handle: id }, call) {
        const handle = reads(id, call)
        checkNotLost(handle.named)
        return stateOf(handle, call)
      },
    },
    syncFile: {
      verb: 'write',
      paths: noPaths,
      waitsForRoom: true,
      audit: 'continued',
      async run({ handle: id, writers, ...given }, call) {
        const handle = reads(id, call)
        if (writers > 0) editing.noteWriters(handle, writers)
        setAttributes(id, given, call)
        await waitFor(handle, editing.sync(handle, call.options))
        return stateOf(handle, call)
      },
    },
    closeFile: {
      verb: 'read',
      paths: noPaths,
      waitsForRoom: true,
      size: WRITTEN_SIZE,
      async run({ handle: id, discard, writers, ...changes }, call) {
        const handle = own(id, call)
        if (writers > 0) editing.noteWriters(handle, writers)
        if (!discard) return await close(handle, changes, call)
        await editing.close(handle, { discard })
        return stateOf(handle, call)
      },
    },
    saveFiles: {
      verb: 'write',
      paths: ({ saved }) => saved.map((file) => file.path),
      waitsForRoom: true,
      size: { requestBytesMax: CALL_BYTES_MAX, workBytes: 8 * MIB },
      audit: 'stepwise',
      async run({ saved, ...sender }, call) {
        // Each file adds an abort listener while it is being opened.
        setMaxListeners(0, call.options.signal)
        const outcomes = await Promise.allSettled(saved.map((file) => save(sender, file, call)))
        return {
          files: outcomes.map((each) => {
            if (each.status === 'rejected') throw each.reason
            return each.value
          }),
        }
      },
    },
    lockFile: {
      // Locking requires write access, because even a shared lock keeps others from writing.
      verb: 'write',
      paths: noPaths,
      audit: 'continued',
      async run({ wait: waits, ...request }, call) {
        const handle = reads(request.handle, call)
        const options = { ...call.options, waits }
        const { state, conflict } = await editing.lock(
          handle,
          kindOf(request),
          wantedLock(request, call),
          options,
        )
        return {
          state,
          file: stateOf(handle, call),
          ...(conflict && { conflict: lockToWire(conflict) }),
        }
      },
    },
    unlockFile: {
      verb: 'read',
      paths: noPaths,
      waitsForRoom: true,
      async run(request, call) {
        const handle = own(request.handle, call)
        await editing.unlock(handle, kindOf(request), wantedLock(request, call))
        return stateOf(handle, call)
      },
    },
    testLock: {
      verb: 'read',
      paths: noPaths,
      async run(request, call) {
        const handle = reads(request.handle, call)
        const conflict = await editing.conflict(handle, kindOf(request), wantedLock(request, call))
        if (conflict === undefined) return { state: 'held' }
        return { state: 'refused', conflict: lockToWire(conflict) }
      },
    },
    claimMapping: {
      verb: 'write',
      paths: noPaths,
      async run({ handle: id }, call) {
        const handle = reads(id, call)
        return {
          isGranted: await editing.claimMapping(handle, call.options),
          file: stateOf(handle, call),
        }
      },
    },
    renamePath: {
      verb: 'write',
      paths: ({ from, to }) => [from, to],
      waitsForRoom: true,
      run({ from, to, noReplace, versionFrom, versionTo }, call) {
        call.outlivesRights = true
        return editing.rename(from, to, { noReplace, versionFrom, versionTo }, call.options)
      },
    },
    unlinkPath: {
      verb: 'write',
      paths: requestPath,
      waitsForRoom: true,
      async run({ path, version, client }, call) {
        const by = client === '' ? undefined : { client, owner: identityOf(call.principal) }
        await editing.unlink(path, { ...versionFromWire(version), by, ...call.options })
        return {}
      },
    },
    setUserAttribute: {
      verb: 'write',
      paths: requestPath,
      size: { requestBytesMax: 128 * KIB },
      run({ path, name, value, remove, exists, version }, call) {
        const attribute = {
          expected: versionFromWire(version).version,
          name,
          ...(!remove && { value: new Uint8Array(value) }),
          ...(exists !== undefined && { exists }),
        }
        return editing.setUserAttribute(path, attribute, call.options)
      },
    },
    keepOpen: {
      verb: 'read',
      paths: noPaths,
      size: { requestBytesMax: MIB },
      run({ client, closesOthers, handles }, call) {
        const used = closesOthers ? new Set(handles.map(({ handle }) => handle)) : undefined
        return editing.keepOpen(client, ownerOf(call), used)
      },
    },
  }
}

function ownerOf({ principal, from }: ApiCall) {
  return { owner: identityOf(principal), party: partyOf(principal, from) }
}

/**
 * Writes the ranges to an open file, after checking that there is space for them. Returns the
 * offset at which the first range was written.
 */
async function write(
  handle: Handle,
  ranges: readonly WrittenRange[],
  editing: Pick<FileEditing, 'checkQuota'>,
): Promise<number> {
  const { appends, named } = handle
  const { file } = named
  const ends = ranges.map(({ offset, data }) => (appends ? file.sizeBytes : offset) + data.length)
  const writtenBytes = ranges.reduce((sum, { data }) => sum + data.length, 0)
  await editing.checkQuota(handle, Math.max(0, ...ends), writtenBytes)
  const first = appends ? file.sizeBytes : (ranges[0]?.offset ?? 0)
  for (const { offset, data } of ranges) {
    const at = appends ? file.sizeBytes : offset
    const pieces = [{ length: data.length, bytes: compact(data) }]
    await waitFor(handle, file.write(at, pieces, { isOwner: ranges.length === 1 }))
  }
  return first
}

/**
 * Waits for `work` and keeps the client's handles from expiring meanwhile. The client may be unable
 * to renew them, because the node may have stopped reading its calls.
 */
async function waitFor({ client }: Handle, work: Promise<void>): Promise<void> {
  client.waits++
  try {
    await work
  } finally {
    client.waits--
  }
}

/**
 * Returns a copy of `data` if it is a view that would keep a much larger message buffer in memory.
 */
function compact(data: Uint8Array): Uint8Array {
  return data.length > 0.9 * data.buffer.byteLength ? data : new Uint8Array(data)
}

/**
 * Authorizes a use of an open file and returns its handle. Every use is checked, because the
 * caller's rights may have changed or the file may have moved since it was opened. A deleted file
 * is checked against its last path.
 */
function authorised(handle: Handle, call: ApiCall): Handle {
  call.usePaths([visiblePathOf(handle, call)])
  return handle
}

/**
 * Returns the last known path of an open file.
 *
 * @throws PERMISSION_DENIED if the file has moved out of the caller's folders. The error doesn't
 *   reveal the new path
 */
function visiblePathOf(handle: Handle, { principal }: ApiCall): string {
  const path = lastPathOf(handle)
  if (!mayUse(principal, path)) throw movedOutOfScope()
  return path
}

function lastPathOf({ named }: Handle): string {
  return named.path || named.formerPath || '/'
}

/**
 * Returns the call's caller identity, marked as requiring write access. Closing a file needs only
 * read access, but committing its final changes needs write access.
 */
function writerOf({ options: { caller } }: ApiCall): Caller | undefined {
  return caller && { ...caller, needs: 'write' }
}

function kindOf({ flock }: Pick<WantedLock, 'flock'>): LockKind {
  return flock ? 'flock' : 'range'
}

function wantedLock(
  { owner, exclusive, start, end }: Omit<WantedLock, 'wait'>,
  { principal }: ApiCall,
) {
  return {
    owner: `${identityOf(principal)} ${owner}`,
    isExclusive: exclusive,
    start,
    end: end || END_OF_FILE,
  }
}

function lockToWire({ owner, isExclusive, start, end }: FileLock) {
  const wireEnd = end === END_OF_FILE ? 0 : end
  return { owner: owner.slice(owner.indexOf(' ') + 1), exclusive: isExclusive, start, end: wireEnd }
}

/**
 * Returns the state of an open file, or an empty state if the file has moved out of the caller's
 * folders.
 */
function stateOf(handle: Handle, { principal }: ApiCall): Init<FileState> {
  if (!mayUse(principal, lastPathOf(handle))) return {}
  const { file, path, quotaFolder } = handle.named
  const { committed, sizeBytes, isChanged, attributes } = file
  const { version, cid } = committed
  return {
    sizeBytes,
    version,
    isChanged,
    path,
    hasQuota: quotaFolder !== undefined,
    ...attributes,
    cid: cid === undefined ? '' : formatCid(cid),
  }
}
