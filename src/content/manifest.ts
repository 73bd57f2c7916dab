/**
 * The types of decoded manifests. Digests are views of the manifest's own bytes, because otherwise
 * a leaf with 16,384 chunks would need that many CID objects before its first byte could be read.
 */
import type { CID } from 'multiformats/cid'
import type { AbortOptions } from '../base/index.js'
import type { Chunking } from './chunking.js'
import { type ChunkKind, type Digest, digestOf, kindOf } from './cid.js'

/**
 * Maximum number of children in one manifest. 16,384 chunk CIDs and their lengths take about 0.7
 * MB.
 */
export const MANIFEST_CHILDREN_MAX = 16_384

/**
 * Maximum size of an encoded manifest, in bytes, equal to the IPFS block size limit. A directory
 * manifest with long names reaches it before it has 16,384 entries.
 */
export const MANIFEST_BYTES_MAX = 2 * 1024 * 1024

/**
 * Maximum number of children in a manifest of a composed file. It is kept low because even a small
 * change rewrites the whole manifest.
 */
export const COMPOSED_CHILDREN_MAX = 1024

/** An encoded manifest that is ready to be stored. */
export interface ManifestBlock {
  digest: Digest
  bytes: Uint8Array
}

/** Fields that only the root of a file's tree has. */
export interface FileRoot {
  /** The sha2-256 of the entire file. */
  sha256: Digest
  /** The chunking parameters that affected this file. Absent only if the file is empty. */
  chunking?: Chunking
}

/** A leaf manifest of a file, which lists chunks in file order. */
export interface FileLeaf {
  type: 'file-leaf'
  level: 0
  digests: Digest[]
  /**
   * Length of each chunk, in bytes. Invariant: there is one length per digest, none is zero, and
   * they add up to `sizeBytes`.
   */
  sizesBytes: number[]
  sizeBytes: number
  chunks: number
  root?: FileRoot
}

/**
 * An inner manifest of a file, which lists the manifests of the next lower level in order. All
 * children except the last are full.
 */
export interface FileIndex {
  type: 'file-index'
  level: number
  digests: Digest[]
  /** Number of file bytes below each child. */
  sizesBytes: number[]
  sizeBytes: number
  /**
   * Total number of chunks below this node. Invariant: it determines the number of children at each
   * level, because nodes are filled from left to right.
   */
  chunks: number
  root?: FileRoot
}

/**
 * A manifest of a composed file, either its root or an inner node. Chunks may have any length, and
 * there is no whole-file hash. Its children may also be inner manifests of ordinary files.
 */
export interface ComposedNode {
  type: 'composed'
  /**
   * Level of the node. At level 0 the children are chunks, and at level n they are manifests of
   * level n - 1.
   */
  level: number
  digests: Digest[]
  sizesBytes: number[]
  /** Number of chunks below each child, or 1 if the child is itself a chunk. */
  chunkCounts: number[]
  sizeBytes: number
  chunks: number
  root?: undefined
}

/**
 * A file, directory or symlink in a directory manifest. `name` is a single path component; see
 * `nameOfBytes` for names that are not valid UTF-8. For a directory, `sizeBytes` is the total size
 * of all files below it.
 */
export type DirectoryEntry =
  | { name: string; kind: 'file' | 'directory'; cid: CID; sizeBytes: number }
  | { name: string; kind: 'symlink'; target: string; sizeBytes: 0 }

/** A leaf manifest of a directory, which lists entries in the byte order of their names. */
export interface DirectoryLeaf {
  type: 'directory-leaf'
  level: 0
  entries: DirectoryEntry[]
  /** Total size, in bytes, of all files below this node. */
  sizeBytes: number
}

export interface DirectoryChild {
  digest: Digest
  sizeBytes: number
  /** Number of directory entries below this child. */
  entries: number
  /** Name of the first directory entry below this child. */
  firstName: string
}

/** An inner manifest of a directory, which lists the manifests of the next lower level in order. */
export interface DirectoryIndex {
  type: 'directory-index'
  level: number
  children: DirectoryChild[]
  entries: number
  sizeBytes: number
}

export type FileNode = FileLeaf | FileIndex | ComposedNode
export type DirectoryNode = DirectoryLeaf | DirectoryIndex
export type Manifest = FileNode | DirectoryNode

/**
 * A function that loads a manifest, for example from a store or a peer, or a chunk if given a raw
 * CID. It must verify the bytes against the CID.
 *
 * @param options.offset the block's offset within its file. For an erasure-coded file, the search
 *   for the block starts there
 */
export type LoadManifest = (
  cid: CID,
  options?: AbortOptions & { offset?: number | undefined },
) => Promise<Uint8Array>

/**
 * Checks whether a manifest belongs to a file, ordinary or composed, rather than to a directory.
 */
export function isFileNode(manifest: Manifest): manifest is FileNode {
  return manifest.type !== 'directory-leaf' && manifest.type !== 'directory-index'
}

export interface ManifestChild {
  digest: Digest
  kind: ChunkKind
  /** Length of the chunk, or the number of file bytes below the manifest. */
  sizeBytes: number
}

/**
 * Yields the direct children of a manifest, including duplicates, so that references can be
 * counted. Symlinks are skipped.
 */
export function* manifestChildren(manifest: Manifest): Generator<ManifestChild, void, undefined> {
  switch (manifest.type) {
    case 'file-leaf':
    case 'file-index':
    case 'composed': {
      const kind = manifest.level === 0 ? 'chunk' : 'manifest'
      for (let i = 0; i < manifest.digests.length; i++) {
        yield { digest: manifest.digests[i]!, kind, sizeBytes: manifest.sizesBytes[i]! }
      }
      return
    }
    case 'directory-leaf':
      for (const entry of manifest.entries) {
        if (entry.kind === 'symlink') continue
        yield { digest: digestOf(entry.cid), kind: kindOf(entry.cid), sizeBytes: entry.sizeBytes }
      }
      return
    case 'directory-index':
      for (const { digest, sizeBytes } of manifest.children) {
        yield { digest, kind: 'manifest', sizeBytes }
      }
  }
}
