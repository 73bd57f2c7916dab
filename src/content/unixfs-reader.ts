/** Reads IPFS (UnixFS) files and folders from their blocks. The writer is in `unixfs.ts`. */
import { decode, type PBLink } from '@ipld/dag-pb'
import { UnixFS } from 'ipfs-unixfs'
import type { CID } from 'multiformats/cid'
import { DpsError } from '../base/index.js'
import { CODEC_RAW } from './cid.js'
import { nameOfBytes } from './names.js'
import { CODEC_DAG_PB } from './unixfs.js'

/** A function that loads a block and returns its bytes, already verified against the CID. */
export type LoadBlock = (cid: CID) => Promise<Uint8Array>

export interface UnixfsEntry {
  cid: CID
  kind: 'file' | 'directory' | 'symlink'
  /**
   * Size of the file in bytes. For a folder, this is the approximate total size of its contents, as
   * claimed by its author.
   */
  sizeBytes: number
  /** The target of a symlink, or an empty string for other kinds. */
  target: string
}

/** Number of blocks to prefetch while the current one is being processed. */
const BLOCKS_AHEAD = 8
/**
 * Maximum depth of a UnixFS tree. A one-exabyte file needs only 7 levels, so deeper trees would
 * just waste memory.
 */
const LEVELS_MAX = 16

/**
 * Loads a UnixFS root block and returns its kind, size and symlink target.
 * @throws FAILED_PRECONDITION if the block is not a file, folder or symlink
 */
export async function openUnixfs(cid: CID, load: LoadBlock): Promise<UnixfsEntry> {
  return describe(cid, await load(cid))
}

function describe(cid: CID, bytes: Uint8Array): UnixfsEntry {
  if (cid.code === CODEC_RAW) return { cid, kind: 'file', sizeBytes: bytes.length, target: '' }
  const { unixfs, links } = parse(cid, bytes)
  if (unixfs.isDirectory()) {
    const sizeBytes = links.reduce((sum, { Tsize = 0 }) => sum + Tsize, 0)
    return { cid, kind: 'directory', sizeBytes, target: '' }
  }
  if (unixfs.type === 'symlink') {
    const target = nameOfBytes(unixfs.data ?? new Uint8Array())
    return { cid, kind: 'symlink', sizeBytes: 0, target }
  }
  return { cid, kind: 'file', sizeBytes: Number(unixfs.fileSize()), target: '' }
}

/**
 * Yields the entries of a UnixFS folder. IPFS shards large folders into a tree of blocks (a HAMT),
 * where each name has a prefix that is stripped here.
 *
 * @throws FAILED_PRECONDITION if the CID is not a folder or a block is malformed
 */
export async function* unixfsEntries(
  cid: CID,
  load: LoadBlock,
): AsyncGenerator<UnixfsEntry & { name: string }> {
  for await (const { name, link, bytes } of folderLinks(cid, await load(cid), load, LEVELS_MAX)) {
    yield { ...describe(link.Hash, bytes), name }
  }
}

async function* folderLinks(
  cid: CID,
  bytes: Uint8Array,
  load: LoadBlock,
  levels: number,
): AsyncGenerator<{ name: string; link: PBLink; bytes: Uint8Array }> {
  const { unixfs, links } = parse(cid, bytes)
  if (!unixfs.isDirectory()) throw unreadable(cid, 'it is not a folder')
  const isTree = unixfs.type === 'hamt-sharded-directory'
  const prefix = isTree ? (Number(unixfs.fanout ?? 256n) - 1).toString(16).length : 0
  for await (const { part: link, bytes } of loadAhead(links, ({ Hash }) => load(Hash))) {
    const name = (link.Name ?? '').slice(prefix)
    if (!isTree || name !== '') yield { name, link, bytes }
    else if (levels === 0) throw unreadable(cid, 'it has too many levels')
    else yield* folderLinks(link.Hash, bytes, load, levels - 1)
  }
}

/**
 * Reads up to `length` bytes of a UnixFS file, starting at `offset`. Only the blocks needed for
 * that range are loaded.
 *
 * @throws FAILED_PRECONDITION if the CID is not a file, or a block is malformed or contradicts its
 *   parent
 */
export async function* readUnixfs(
  cid: CID,
  load: LoadBlock,
  { offset = 0, length = Number.POSITIVE_INFINITY, blocksAhead = BLOCKS_AHEAD } = {},
): AsyncGenerator<Uint8Array> {
  yield* readBelow(
    cid,
    await load(cid),
    load,
    { from: offset, to: offset + length, blocksAhead },
    LEVELS_MAX,
  )
}

interface Reading {
  from: number
  to: number
  blocksAhead: number
}

async function* readBelow(
  cid: CID,
  bytes: Uint8Array,
  load: LoadBlock,
  { from, to, blocksAhead }: Reading,
  levels: number,
): AsyncGenerator<Uint8Array> {
  if (cid.code === CODEC_RAW) {
    if (from < bytes.length && from < to) yield bytes.subarray(from, to)
    return
  }
  const { unixfs, links } = parse(cid, bytes)
  if (unixfs.type !== 'file' && unixfs.type !== 'raw') throw unreadable(cid, 'it is not a file')
  if (unixfs.blockSizes.length !== links.length)
    throw unreadable(cid, 'its block sizes do not match its links')
  if (levels === 0) throw unreadable(cid, 'it has too many levels')
  const { data = new Uint8Array() } = unixfs
  if (from < data.length && from < to) yield data.subarray(from, to)
  let end = data.length
  const parts = links.map(({ Hash }, index) => {
    const start = end
    end += Number(unixfs.blockSizes[index])
    return { cid: Hash, start, end }
  })
  const wanted = parts.filter(({ start, end }) => start < to && end > from)
  for await (const { part, bytes } of loadAhead(wanted, ({ cid }) => load(cid), blocksAhead)) {
    if (describe(part.cid, bytes).sizeBytes !== part.end - part.start) {
      throw unreadable(cid, 'one of its parts does not have the declared size')
    }
    const range = { from: Math.max(0, from - part.start), to: to - part.start, blocksAhead }
    yield* readBelow(part.cid, bytes, load, range, levels - 1)
  }
}

/**
 * Yields each part with its bytes, in order, prefetching the following parts while the caller
 * processes the current one.
 */
async function* loadAhead<T>(
  parts: readonly T[],
  load: (part: T) => Promise<Uint8Array>,
  blocksAhead = BLOCKS_AHEAD,
): AsyncGenerator<{ part: T; bytes: Uint8Array }> {
  const started: { part: T; bytes: Promise<Uint8Array> }[] = []
  let next = 0
  while (next < parts.length || started.length > 0) {
    while (next < parts.length && started.length < blocksAhead) {
      const part = parts[next++]!
      const bytes = load(part)
      // Avoid an unhandled rejection. The error is thrown when the iteration reaches this part.
      bytes.catch(() => {})
      started.push({ part, bytes })
    }
    const { part, bytes } = started.shift()!
    yield { part, bytes: await bytes }
  }
}

function parse(cid: CID, bytes: Uint8Array): { unixfs: UnixFS; links: PBLink[] } {
  if (cid.code !== CODEC_DAG_PB) throw unreadable(cid, 'it is not UnixFS data')
  try {
    const { Data, Links } = decode(bytes)
    return { unixfs: UnixFS.unmarshal(Data ?? new Uint8Array()), links: Links }
  } catch (cause) {
    throw unreadable(cid, 'its block is malformed', cause)
  }
}

function unreadable(cid: CID, why: string, cause?: unknown): DpsError {
  return new DpsError('FAILED_PRECONDITION', `${cid} can't be read as a file or folder: ${why}`, {
    cause,
  })
}
