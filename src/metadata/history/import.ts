/** Copies a node's previous namespace into the cluster that it has joined. */

import { type AbortOptions, DpsError, UPLOADS_FOLDER } from '../../base/index.js'
import type { StateClient } from '../client/index.js'
import {
  DEFAULT_COPIES,
  isPlacedOn,
  isPublicPolicy,
  policyNamed,
  privateCounterpart,
  type Segment,
  segmentsOf,
  storedAs,
} from '../contents/index.js'
import {
  ADDED_SEGMENTS_MAX,
  clusterPins,
  DEFAULT_POLICY,
  type EntryInfo,
  isBucketName,
  namesOfPath,
  type Place,
  PutBatch,
  type PutContent,
  type PutItem,
  pathOfNames,
  ROOT_DIRECTORY,
  statEntry,
  walkEntries,
  withoutPublicMark,
} from '../namespace/index.js'
import { refusal, type View } from '../state-machine/index.js'
import { FolderReaders } from './readers.js'

const TRANSACTION_TTL_MS = 24 * 3600 * 1000

/** The methods of the target's metadata client that an import needs. */
export type ImportTarget = StateClient

export interface ImportOptions extends AbortOptions {
  /**
   * Checks whether the holder has all blocks of a file. If omitted, the placements in `from`
   * decide, and files keep their segments.
   */
  isStored?: ((fileId: Uint8Array) => boolean) | undefined
  /**
   * Called for each entry that can't be copied. If omitted, the first failure aborts the import.
   */
  onFailure?: ((item: PutItem, message: string) => void) | undefined
  /**
   * Keeps public files public. Set it only if `from` is a current state, because their public access
   * may have ended since an earlier one.
   */
  keepsPublic?: boolean | undefined
}

/** Checks whether the namespace has any entries. */
export function holdsFiles(view: View): boolean {
  return (statEntry(view, { directoryId: ROOT_DIRECTORY, names: [] }).entries ?? 0) > 0
}

/** Checks whether the cluster has any pins. */
export async function holdsPins(view: View): Promise<boolean> {
  for await (const _ of clusterPins(view)) return true
  return false
}

/**
 * Copies the pins of one cluster into another, skipping files that are not stored on `holder`.
 * Policies that don't exist in the target become `default`.
 */
export async function importPins(
  from: View,
  into: ImportTarget,
  holder: string,
  options: AbortOptions,
): Promise<void> {
  const view = await into.read(options)
  for await (const { pinnedAtMs: _, ...pin } of clusterPins(from, options)) {
    if (!isStoredOn(from, holder, pin.fileId)) continue
    const policy = policyNamed(view, pin.policy) === undefined ? DEFAULT_POLICY : pin.policy
    const holders = [{ peerId: holder, state: 'confirmed' as const }]
    // The node has all blocks, even for a segmented file, which is split into segments again later.
    const where = { written: { holders }, by: holder, copies: DEFAULT_COPIES }
    await into.execute({ type: 'pinContent', ...pin, policy, ...where }, options)
  }
}

/** Returns whether a node stores a complete replica of every part of a file. */
function isStoredOn(state: View, peerId: string, fileId: Uint8Array): boolean {
  return storedAs(state, fileId).every((stored) => isPlacedOn(state, peerId, stored))
}

/**
 * Checks that importing a namespace shows its files only to those who can read the whole target
 * folder. An import merges folders by name, and can't tell whether they are the same ones.
 *
 * @throws FAILED_PRECONDITION if other people can read a folder that would receive entries
 */
export async function checkNoSharedFolders(
  from: View,
  into: View,
  under: string,
  options: AbortOptions,
): Promise<void> {
  const target = namesOfPath(under)
  const readers = await FolderReaders.read(into, options)
  const known = new Set(readers.ofAll(target))
  for await (const { folder, entries } of walkEntries(from, ROOT_DIRECTORY, options)) {
    if (folder.length === 0 || folder[0] === UPLOADS_FOLDER || entries.length === 0) continue
    const names = importedNames(target, folder)
    if (readers.ofAny(names).every((reader) => known.has(reader))) continue
    const elsewhere = isBucketName(names[0]) ? 'rename the bucket' : 'choose a new folder with --to'
    throw new DpsError(
      'FAILED_PRECONDITION',
      `nothing was imported: other people can read ${pathOfNames(names)}, which may not be the original folder`,
      { hint: `${elsewhere}, or confirm with --into-shared` },
    )
  }
}

/** Returns the path that an entry gets in the target. Buckets always stay at the top level. */
function importedNames(target: readonly string[], names: readonly string[]): readonly string[] {
  return isBucketName(names[0]) ? names : [...target, ...names]
}

/**
 * Copies all entries of a namespace into another cluster. An interrupted import can be resumed by
 * calling this again, because entries that were already copied are skipped.
 *
 * @param from the namespace to copy
 * @param under path of the target directory, which is created if it doesn't exist
 * @param holder peer id of the node that stores the files' data
 * @throws ALREADY_EXISTS if a different entry has the same path
 * @throws FAILED_PRECONDITION if the holder doesn't have a file's data
 */
export async function importNamespace(
  from: View,
  into: ImportTarget,
  under: string,
  holder: string,
  { isStored, onFailure, keepsPublic, ...options }: ImportOptions = {},
): Promise<{ files: number }> {
  const names = namesOfPath(under)
  const { transactionId } = await into.execute(
    { type: 'openTransaction', holder, ttlMs: TRANSACTION_TTL_MS },
    options,
  )
  const close = {
    type: 'closeTransactions' as const,
    transactionIds: [transactionId],
    expiredOnly: false,
  }
  try {
    const init = { names, transactionId, holder, isStored, onFailure, keepsPublic }
    return await copy(from, into, init, options)
  } finally {
    // If closing fails, the transaction eventually expires.
    await into.execute(close, options).catch(() => {})
  }
}

interface CopyInit extends Pick<ImportOptions, 'isStored' | 'onFailure' | 'keepsPublic'> {
  holder: string
  /** The path of the target directory. */
  names: readonly string[]
  transactionId: number
}

async function copy(
  from: View,
  into: ImportTarget,
  { names, transactionId, holder, isStored, onFailure, keepsPublic }: CopyInit,
  options: AbortOptions,
): Promise<{ files: number }> {
  const root = statEntry(from, { directoryId: ROOT_DIRECTORY, names: [] })
  const target = await into.read(options)
  const policyOf = ({ policy }: EntryInfo): string => {
    if (!policy) return DEFAULT_POLICY
    if (isPublicPolicy(from, policy)) return keepsPublic ? policy : privateCounterpart(from, policy)
    // A private policy may have the name of one that is public in the target.
    return isPublicPolicy(target, policy) ? privateCounterpart(from, policy) : policy
  }
  let files = 0
  /**
   * The directories that this import created. Adding entries changes their timestamps, so their
   * attributes are restored at the end.
   */
  const made: PutItem[] = []
  const batch = new PutBatch(async (items) => {
    const result = await into.execute(
      { type: 'put', transactionId, items, closes: false, copies: DEFAULT_COPIES },
      options,
    )
    for (const [i, outcome] of result.items.entries()) {
      if (!('code' in outcome)) {
        const item = items[i]!
        const isNew = item.content.kind === 'directory' && !outcome.replaced
        if (isNew) made.push({ ...item, content: { kind: 'directory', restore: true } })
        continue
      }
      if (outcome.code === 'ALREADY_EXISTS' && (await isThere(into, items[i]!, options))) continue
      const error = refusal(outcome)
      if (onFailure === undefined) throw error
      onFailure(items[i]!, error.message)
    }
  })
  const addSegmented = async (item: PutItem, all: readonly Segment[]) => {
    const written = { holders: [{ peerId: holder, state: 'confirmed' as const }] }
    const added = all.map(({ fileId, sizeBytes }, at) => ({
      fileId,
      sizeBytes,
      written,
      isIndex: at === 0,
    }))
    const command = {
      type: 'addSegments' as const,
      transactionId,
      policy: DEFAULT_POLICY,
      copies: DEFAULT_COPIES,
    }
    while (added.length > 0) {
      await into.execute({ ...command, segments: added.splice(0, ADDED_SEGMENTS_MAX) }, options)
    }
    await batch.add(item)
    await batch.flush()
  }
  if (names.length > 0) {
    const { attributes } = root
    const place = { directoryId: ROOT_DIRECTORY, names }
    await into.execute({ type: 'mkdir', place, attributes, parents: true }, options)
  }
  for await (const { folder, entries } of walkEntries(from, ROOT_DIRECTORY, options)) {
    for (const info of entries) {
      const path = [...folder, info.name]
      // Skip unfinished uploads, because no client could resume them.
      if (path[0] === UPLOADS_FOLDER) continue
      const place = { directoryId: ROOT_DIRECTORY, names: importedNames(names, path) }
      const item = itemOf(info, place, policyOf(info))
      if (info.kind === 'file') files++
      const { content } = item
      if (content.kind !== 'file' || isStored?.(content.fileId)) {
        await batch.add(item)
        continue
      }
      if (isStored === undefined && isStoredOn(from, holder, content.fileId)) {
        const segments = segmentsOf(from, content.fileId)
        if (segments === undefined) await batch.add(item)
        else
          await addSegmented({ ...item, content: { ...content, written: { segments } } }, segments)
        continue
      }
      const message = `the content of /${place.names.join('/')} is not stored on this node`
      if (onFailure === undefined) throw new DpsError('FAILED_PRECONDITION', message)
      onFailure(item, message)
    }
  }
  await batch.flush()
  for (const item of made.splice(0)) await batch.add(item)
  await batch.flush()
  return { files }
}

function itemOf(info: EntryInfo, place: Place, policy: string): PutItem {
  const { attributes, kind } = info
  const common = { place, attributes, ...(kind !== 'directory' && { expected: 0 }) }
  return { ...common, content: putContentOf(info, policy) }
}

function putContentOf(info: EntryInfo, policy: string): PutContent {
  const { kind, fileId, sizeBytes, target = '', details, sha256 } = info
  if (kind === 'directory') return { kind }
  if (kind === 'symlink' || fileId === undefined) return { kind: 'symlink', target }
  const file = { kind, fileId, sizeBytes, policy, ...(sha256 && { sha256 }) }
  return { ...file, ...(details && { details: withoutPublicMark(details) }) }
}

async function isThere(into: ImportTarget, item: PutItem, options: AbortOptions): Promise<boolean> {
  const { content, place } = item
  const there = statEntry(await into.read(options), place)
  if (content.kind === 'symlink') return there.target === content.target
  const { fileId } = there
  return (
    content.kind === 'file' && fileId !== undefined && Buffer.compare(fileId, content.fileId) === 0
  )
}
