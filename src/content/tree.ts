/** Lists all blocks of a tree, for pinning, reference counting and verifying. */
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
import { chunksBelow, type FilePosition } from './shape.js'
import { directoryChild, mismatch, rootInfo, SiblingOrder } from './walk.js'
import { checkNesting } from './walk-folder.js'

export interface TreeBlock {
  /** A view on its manifest. Copy it to keep it for longer. */
  digest: Digest
  kind: ChunkKind
  /** Length of the chunk, or of the encoded manifest. */
  sizeBytes: number
  /** Where a chunk begins in its file. Absent if it is a file by itself. */
  offset?: number
}

export interface TreeOptions extends AbortOptions {
  /**
   * Asked before each manifest is loaded. If it returns true, the manifest and everything below it
   * are skipped. Use it to visit blocks that several roots share only once. Without it, a block is
   * returned as often as it is referenced.
   */
  skip?(digest: Digest): boolean
  /**
   * Called for each manifest that can't be loaded or is malformed. The rest of the tree is still
   * visited.
   * @default the walk rejects with the error
   */
  onUnreadable?(digest: Digest, error: unknown): void
}

/** Largest number of manifests that a walk remembers. */
const SEEN_MAX = 100_000

/**
 * A `skip` with which a walk reads each manifest once. Use it for content from strangers: a small tree can refer to a
 * few manifests 10^15 times.
 */
export function eachOnce(): NonNullable<TreeOptions['skip']> {
  // With `max`, each walk would allocate all places at its start.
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
  /** For nodes of a file: where the next child begins in it. */
  offset: number
  /** Length of the encoded node. */
  bytes: number
  /** For nodes of a file: what the lengths of its children are checked against. */
  position?: FilePosition | undefined
  /** For nodes of a directory: one object for all nodes of the same directory. */
  order?: SiblingOrder
}

/** A child to visit, and a check of its manifest. */
interface Descent {
  digest: Digest
  offset?: number
  open(manifest: Manifest): Pick<Frame, 'position' | 'order'>
}

/**
 * Returns all manifests and chunks of a tree, including those of subdirectories. Each manifest
 * comes before what is below it. Symlinks have no blocks. One manifest for each level is in memory.
 * @throws INVALID_ARGUMENT if the content is malformed, and errors of `load`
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

/** Checks a root, and returns the fields that its frame needs. */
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
