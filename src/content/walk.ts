/**
 * Reads the properties of files and directories, and the entries of directories, from their
 * manifests. Only one manifest per level is held in memory. Each child's level, counts and names
 * are checked against its parent. On a mismatch, the tree is rejected with INVALID_ARGUMENT, even
 * if every manifest is valid on its own.
 */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError } from '../base/index.js'
import type { Chunking } from './chunking.js'
import { cidOf, type Digest, digestOf, formatCid, kindOf } from './cid.js'
import { decodeManifest } from './codec.js'
import type {
  DirectoryChild,
  DirectoryEntry,
  DirectoryNode,
  LoadManifest,
  Manifest,
} from './manifest.js'
import { compareNames, quoted } from './names.js'
import { childBytes, directoryEntryBytes, fitsInNode, itemsBytes } from './sizes.js'

export interface FileInfo {
  kind: 'file'
  sizeBytes: number
  chunks: number
  /** The sha2-256 of the entire file. Undefined for a composed file. */
  sha256?: Digest
  /**
   * The parameters that the file was chunked with. Absent for an empty file, a composed file and a
   * raw CID.
   */
  chunking?: Chunking
  /** Number of levels of index manifests above the leaf manifests. */
  depth: number
}

export interface DirectoryInfo {
  kind: 'directory'
  sizeBytes: number
  /** Number of direct entries. */
  entries: number
}

export type RootInfo = FileInfo | DirectoryInfo

export interface RootOptions extends AbortOptions {
  /**
   * Size of the file in bytes, used if its CID refers to a raw chunk. If omitted, the chunk is
   * loaded to determine the size.
   */
  rawSizeBytes?: number
}

/**
 * Returns the properties of a file or directory, loading only its root.
 *
 * @throws INVALID_ARGUMENT if the manifest is malformed or is not a root, or any error from `load`
 */
export async function openRoot(
  cid: CID,
  load: LoadManifest,
  options: RootOptions = {},
): Promise<RootInfo> {
  if (kindOf(cid) === 'chunk') {
    const sizeBytes = await rawSize(cid, load, options)
    return { kind: 'file', sizeBytes, chunks: 1, sha256: digestOf(cid), depth: 0 }
  }
  const node = decodeManifest(await load(cid, { signal: options.signal }))
  return rootInfo(node, cid)
}

async function rawSize(cid: CID, load: LoadManifest, options: RootOptions): Promise<number> {
  return options.rawSizeBytes ?? (await load(cid, { signal: options.signal })).length
}

/**
 * Returns the properties of a file or directory from its already decoded root manifest. See
 * {@link openRoot}.
 * @throws INVALID_ARGUMENT if the manifest is not a root
 */
export function rootInfo(node: Manifest, cid: CID): RootInfo {
  switch (node.type) {
    case 'directory-leaf':
      return { kind: 'directory', sizeBytes: node.sizeBytes, entries: node.entries.length }
    case 'directory-index':
      if (node.children.length === 1) throw notRoot(cid)
      return { kind: 'directory', sizeBytes: node.sizeBytes, entries: node.entries }
    default: {
      const { root, level: depth, sizeBytes, chunks } = node
      if (root === undefined && node.type !== 'composed') throw notRoot(cid)
      return { kind: 'file', sizeBytes, chunks, depth, ...root }
    }
  }
}

/**
 * Creates the INVALID_ARGUMENT error for a CID that refers to an inner manifest instead of a root.
 */
export function notRoot(cid: CID): DpsError {
  return new DpsError(
    'INVALID_ARGUMENT',
    `${formatCid(cid)} is an inner manifest, not a file or directory`,
    { hint: 'use the CID that publish printed' },
  )
}

export interface EntriesOptions extends AbortOptions {
  /** Restricts the listing to names that sort after this one. */
  after?: string
  /**
   * Restricts the listing to names that sort at or after this one. Manifests that contain only
   * earlier names are not loaded.
   */
  from?: string
}

/**
 * Yields the direct entries of a directory, in the byte order of their names.
 * @throws INVALID_ARGUMENT if the CID refers to a file
 */
export async function* directoryEntries(
  cid: CID,
  load: LoadManifest,
  options: EntriesOptions = {},
): AsyncGenerator<DirectoryEntry, void, undefined> {
  const { after, from, signal } = options
  const isWanted = (name: string) =>
    (after === undefined || compareNames(name, after) > 0) &&
    (from === undefined || compareNames(name, from) >= 0)
  const root = directoryRoot(
    kindOf(cid) === 'chunk' ? undefined : decodeManifest(await load(cid, { signal })),
    cid,
  )
  const order = new SiblingOrder()
  const stack: DirectoryFrame[] = [{ node: root, next: 0 }]
  for (let frame = stack.at(-1); frame !== undefined; frame = stack.at(-1)) {
    const { node } = frame
    if (node.type === 'directory-leaf') {
      stack.pop()
      for (const entry of node.entries) if (isWanted(entry.name)) yield entry
      continue
    }
    const index = frame.next++
    const ref = node.children[index]
    if (ref === undefined) {
      stack.pop()
      continue
    }
    // Every entry below this child sorts before the next child's first name.
    const behind = node.children[index + 1]
    if (behind !== undefined && !isWanted(behind.firstName)) {
      order.skip()
      continue
    }
    const bytes = await load(cidOf('manifest', ref.digest), { signal })
    const child = directoryChild(decodeManifest(bytes), node, ref)
    order.check(child, behind)
    stack.push({ node: child, next: 0 })
  }
}

interface DirectoryFrame {
  node: DirectoryNode
  next: number
}

function directoryRoot(manifest: Manifest | undefined, cid: CID): DirectoryNode {
  if (manifest?.type === 'directory-leaf') return manifest
  if (manifest?.type === 'directory-index') {
    if (manifest.children.length === 1) throw notRoot(cid)
    return manifest
  }
  throw new DpsError('INVALID_ARGUMENT', `${formatCid(cid)} is a file, not a directory`)
}

/**
 * Checks that a child manifest of a directory has the level, entry count, first name and size that
 * its parent declares, and returns it.
 * @throws INVALID_ARGUMENT on a mismatch
 */
export function directoryChild(
  child: Manifest,
  parent: DirectoryNode,
  ref: DirectoryChild,
): DirectoryNode {
  const where = `directory manifest from ${quoted(ref.firstName)}`
  if (child.type !== 'directory-leaf' && child.type !== 'directory-index') throw mismatch(where)
  const entries = child.type === 'directory-leaf' ? child.entries.length : child.entries
  const first =
    child.type === 'directory-leaf' ? child.entries[0]?.name : child.children[0]?.firstName
  if (
    child.level !== parent.level - 1 ||
    entries !== ref.entries ||
    first !== ref.firstName ||
    child.sizeBytes !== ref.sizeBytes
  ) {
    throw mismatch(where)
  }
  return child
}

/**
 * Validates adjacent nodes of a directory against each other: names must be in ascending order, and
 * every node except the last must be as full as possible.
 */
export class SiblingOrder {
  readonly #before = new Map<number, { items: number; bytes: number; lastName: string }>()

  /**
   * Checks `node` against the previous node of its level, and against `behind`, the next child of
   * its parent.
   * @throws INVALID_ARGUMENT if names are out of order or the previous node was not full
   */
  check(node: DirectoryNode, behind: DirectoryChild | undefined): void {
    const last = lastNameOf(node)
    if (behind !== undefined && compareNames(last, behind.firstName) >= 0) {
      throw mismatch(`directory manifest up to ${quoted(last)}`)
    }
    const before = this.#before.get(node.level)
    const firstBytes =
      node.type === 'directory-leaf'
        ? directoryEntryBytes(node.entries[0]!)
        : childBytes(node.children[0]!)
    if (before !== undefined) {
      const isFull = !fitsInNode(before.items, before.bytes, firstBytes)
      if (!isFull || compareNames(before.lastName, firstNameOf(node)) >= 0) {
        throw mismatch(`directory manifest before ${quoted(firstNameOf(node))}`)
      }
    }
    const items = node.type === 'directory-leaf' ? node.entries.length : node.children.length
    this.#before.set(node.level, { items, bytes: itemsBytes(node), lastName: last })
  }

  /** Records that a node was skipped, so that the next node is not compared with a predecessor. */
  skip(): void {
    this.#before.clear()
  }
}

function firstNameOf(node: DirectoryNode): string {
  return node.type === 'directory-leaf' ? node.entries[0]!.name : node.children[0]!.firstName
}

/**
 * Returns the last name stored in the node itself: the name of its last entry, or the first name of
 * its last child.
 */
function lastNameOf(node: DirectoryNode): string {
  return node.type === 'directory-leaf'
    ? node.entries.at(-1)!.name
    : node.children.at(-1)!.firstName
}

/** Creates the INVALID_ARGUMENT error for a manifest that contradicts its parent. */
export function mismatch(what: string): DpsError {
  // Use exit code 1 rather than 2, because the data is invalid, not the command line.
  return new DpsError('INVALID_ARGUMENT', `${what} does not match its parent`, { exitCode: 1 })
}
