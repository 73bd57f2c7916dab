/** Enumerates all blocks of a tree, for pinning, reference counting and verification. */
import { LRUCache } from 'lru-cache'
import type { CID } from 'multiformats/cid'
import type { AbortOptions } from '../base/index.js'
import {
  type ChunkKind,
  cidOf,
  type Digest,
  digestKey,
  digestOf,
  formatCid,
  kindOf,
} from './cid.js'
import { decodeManifest } from './codec.js'
import { fileChild, positionBelow, positionOf } from './file-map.js'
import {
  type DirectoryEntry,
  type DirectoryNode,
  type FileNode,
  isFileNode,
  type LoadManifest,
  type Manifest,
} from './manifest.js'
import { quoted } from './names.js'
import { type ManifestReadAheadOptions, readingAhead } from './read-ahead.js'
import { chunksBelow, type FilePosition } from './shape.js'
import { directoryChild, mismatch, rootInfo, SiblingOrder } from './walk.js'
import { checkNesting } from './walk-folder.js'

export interface TreeBlock {
  /**
   * The block's digest. It is a view of the parent manifest, so copy it before keeping it
   * long-term.
   */
  digest: Digest
  kind: ChunkKind
  /** Length, in bytes, of the chunk or of the encoded manifest. */
  sizeBytes: number
  /**
   * Offset of a chunk within its file. Absent for manifests, and for a chunk that is a whole file
   * without a manifest.
   */
  offset?: number
}

export interface TreeOptions extends AbortOptions {
  /**
   * Called before each manifest is loaded. If it returns true, the manifest and everything below it
   * are skipped. Use it to visit blocks shared by several roots only once. Without it, a block is
   * yielded once per reference.
   */
  skip?(digest: Digest): boolean
  /**
   * Called for each manifest that is malformed or can't be loaded. The walk then continues with the
   * rest of the tree.
   * @default the walk rejects with the error
   */
  onUnreadable?(digest: Digest, error: unknown): void
}

/** Maximum number of visited manifests that `eachOnce` remembers. */
const SEEN_MAX = 100_000

/**
 * Returns a `skip` callback that makes a walk read each manifest only once. Use it for data from
 * untrusted peers, because a small tree can reference the same few manifests 10^15 times.
 */
export function eachOnce(): NonNullable<TreeOptions['skip']> {
  // Use `maxSize`, because with `max` every walk would preallocate the whole cache.
  const seen = new LRUCache<string, true>({ maxSize: SEEN_MAX, sizeCalculation: () => 1 })
  return (digest) => {
    const key = digestKey(digest)
    const isSeen = seen.has(key)
    seen.set(key, true)
    return isSeen
  }
}

interface Frame {
  node: Manifest
  next: number
  /** File offset at which the next child starts. Used only for file nodes. */
  offset: number
  /** Length of the encoded node, in bytes. */
  bytes: number
  /**
   * The node's position in its file, used to validate the lengths of its children. Set only for
   * file nodes.
   */
  position?: FilePosition | undefined
  /** The order checker shared by all nodes of the same directory. Set only for directory nodes. */
  order?: SiblingOrder
}

/** A child manifest to visit next, with the function that validates it once it is loaded. */
interface Descent {
  digest: Digest
  offset?: number
  open(manifest: Manifest): Pick<Frame, 'position' | 'order'>
}

/**
 * Yields all manifests and chunks of a tree, including those of subdirectories. Each manifest is
 * yielded before its descendants, and symlinks have no blocks. Only one manifest per level is held
 * in memory.
 * @throws INVALID_ARGUMENT if the tree is malformed, or any error from `load`
 */
export async function* treeBlocks(
  cid: CID,
  load: LoadManifest,
  options: TreeOptions = {},
): AsyncGenerator<TreeBlock, void, undefined> {
  const { signal } = options
  if (kindOf(cid) === 'chunk') {
    const bytes = await load(cid, { signal })
    yield { digest: digestOf(cid), kind: 'chunk', sizeBytes: bytes.length }
    return
  }
  const stack: Frame[] = []
  let descent: Descent | undefined = rootDescent(cid)
  for (;;) {
    if (descent !== undefined) {
      const frame: Frame | undefined = await enter(descent, stack, load, options)
      if (frame !== undefined) {
        yield { digest: descent.digest, kind: 'manifest', sizeBytes: frame.bytes }
        stack.push(frame)
      }
      descent = undefined
    }
    const frame = stack.at(-1)
    if (frame === undefined) return
    const index = frame.next++
    const { node } = frame
    switch (node.type) {
      case 'file-leaf':
      case 'file-index':
      case 'composed': {
        const digest = node.digests[index]
        const { offset } = frame
        frame.offset += node.sizesBytes[index] ?? 0
        if (digest === undefined) stack.pop()
        else if (node.level > 0) descent = { ...fileDescent(node, index, frame), offset }
        else yield { digest, kind: 'chunk', sizeBytes: node.sizesBytes[index]!, offset }
        break
      }
      case 'directory-index':
        if (index === node.children.length) stack.pop()
        else descent = directoryDescent(node, index, frame)
        break
      case 'directory-leaf': {
        const entry = node.entries[index]
        if (entry === undefined) stack.pop()
        else if (entry.kind === 'symlink') break
        else if (kindOf(entry.cid) === 'manifest') descent = entryDescent(entry)
        else yield { digest: digestOf(entry.cid), kind: 'chunk', sizeBytes: entry.sizeBytes }
      }
    }
  }
}

/**
 * Like {@link treeBlocks} with {@link eachOnce}, for manifests that may come from peers. It loads
 * many of them concurrently.
 */
export function remoteTreeBlocks(
  cid: CID,
  load: LoadManifest,
  options: Omit<ManifestReadAheadOptions, 'withFiles'> = {},
): AsyncGenerator<TreeBlock, void, undefined> {
  const { signal, isSkipped } = options
  const isRepeated = eachOnce()
  const skip = (digest: Digest) => isSkipped?.(digest) || isRepeated(digest)
  const walk = (load: LoadManifest) => treeBlocks(cid, load, { signal, skip })
  return readingAhead(load, walk, { ...options, withFiles: true })
}

async function enter(
  { digest, offset = 0, open }: Descent,
  stack: Frame[],
  load: LoadManifest,
  { signal, skip, onUnreadable }: TreeOptions,
): Promise<Frame | undefined> {
  const parent = stack.at(-1)
  if (skip?.(digest)) {
    parent?.order?.skip()
    return undefined
  }
  try {
    const bytes = await load(cidOf('manifest', digest), { signal })
    let held = bytes.length
    for (const frame of stack) held += frame.bytes
    checkNesting(stack.length + 1, held)
    const node = decodeManifest(bytes)
    return { node, next: 0, offset, bytes: bytes.length, ...open(node) }
  } catch (error) {
    if (onUnreadable === undefined || signal?.aborted) throw error
    parent?.order?.skip()
    onUnreadable(digest, error)
    return undefined
  }
}

/** Validates a root manifest and returns the fields that its stack frame needs. */
function openAsRoot(node: Manifest, cid: CID): Pick<Frame, 'position' | 'order'> {
  rootInfo(node, cid)
  return isFileNode(node) ? { position: positionOf(node) } : { order: new SiblingOrder() }
}

function rootDescent(cid: CID): Descent {
  return { digest: digestOf(cid), open: (node) => openAsRoot(node, cid) }
}

function entryDescent(entry: DirectoryEntry & { kind: 'file' | 'directory' }): Descent {
  const { cid, name } = entry
  return {
    digest: digestOf(cid),
    open: (node) => {
      const { kind, sizeBytes } = rootInfo(node, cid)
      if (kind !== entry.kind || sizeBytes !== entry.sizeBytes) {
        throw mismatch(`${formatCid(cid)}, entry ${quoted(name)} of a directory,`)
      }
      return openAsRoot(node, cid)
    },
  }
}

function fileDescent(parent: FileNode, index: number, frame: Frame): Descent {
  const { level } = parent
  const position = positionBelow(frame.position, level, index)
  const chunks = chunksBelow(parent, index)
  const claim = { level: level - 1, chunks, sizeBytes: parent.sizesBytes[index]! }
  return {
    digest: parent.digests[index]!,
    open: (node) => {
      fileChild(node, claim, position)
      return { position }
    },
  }
}

function directoryDescent(
  parent: DirectoryNode & { type: 'directory-index' },
  index: number,
  frame: Frame,
): Descent {
  const ref = parent.children[index]!
  const order = frame.order!
  return {
    digest: ref.digest,
    open: (node) => {
      order.check(directoryChild(node, parent, ref), parent.children[index + 1])
      return { order }
    },
  }
}
