/**
 * The types of decoded manifests. Digests are views on the manifest's own bytes, because a leaf
 * with 16,384 chunks would otherwise need as many CID objects before its first byte can be read.
 */
import type { CID } from 'multiformats/cid'
import type { AbortOptions } from '../base/index.js'
import type { Chunking } from './chunking.js'
import { type ChunkKind, type Digest, digestOf, kindOf } from './cid.js'

/** Largest number of children in one manifest. 16,384 chunk CIDs with their lengths take about 0.7 MB. */
export const MANIFEST_CHILDREN_MAX = 16_384

/**
 * Largest size of one manifest: the limit of an IPFS block. With long names, a directory manifest
 * reaches it before 16,384 entries.
 */
export const MANIFEST_BYTES_MAX = 2 * 1024 * 1024

/** Largest number of children in a manifest of a composed file: a small change writes it anew. */
export const COMPOSED_CHILDREN_MAX = 1024

/** An encoded manifest that is ready to be stored. */
export interface ManifestBlock {
  digest: Digest
  bytes: Uint8Array
}

/** Fields that only the root of a file's tree has. */
export interface FileRoot {
  /** sha2-256 of the whole content. */
  sha256: Digest
  /** The parameters that had an effect on this content. Absent only for an empty file. */
  chunking?: Chunking
}

/** A file's chunks, in order. */
export interface FileLeaf {
  type: 'file-leaf'
  level: 0
  digests: Digest[]
  /**
   * Length of each chunk. Invariant: one for each digest, none is zero, and their sum is
   * `sizeBytes`.
   */
  sizesBytes: number[]
  sizeBytes: number
  chunks: number
  root?: FileRoot
}

/** File manifests of the next lower level, in order. All but the last are full. */
export interface FileIndex {
  type: 'file-index'
  level: number
  digests: Digest[]
  /** Content bytes below each child. */
  sizesBytes: number[]
  sizeBytes: number
  /**
   * Number of chunks below. Invariant: it determines the number of children at each level, because
   * nodes are filled from the left.
   */
  chunks: number
  root?: FileRoot
}

/**
 * A file that was composed of parts, or a part of one. Its chunks have any length, and there is no
 * hash of the whole content. Its children may also be inner manifests of ordinary files.
 */
export interface ComposedNode {
  type: 'composed'
  /** 0: the children are chunks. n: they are manifests of level n - 1. */
  level: number
  digests: Digest[]
  sizesBytes: number[]
  /** Number of chunks below each child; 1 for a chunk. */
  chunkCounts: number[]
  sizeBytes: number
  chunks: number
  root?: undefined
}

/**
 * `name` is one name, without a slash; see `nameOfBytes` for bytes that are not UTF-8. The `sizeBytes` of a directory
 * is that of all content below it.
 */
export type DirectoryEntry =
  | { name: string; kind: 'file' | 'directory'; cid: CID; sizeBytes: number }
  | { name: string; kind: 'symlink'; target: string; sizeBytes: 0 }

/** A directory's entries, in the byte order of their names. */
export interface DirectoryLeaf {
  type: 'directory-leaf'
  level: 0
  entries: DirectoryEntry[]
  /** Content bytes below. */
  sizeBytes: number
}

export interface DirectoryChild {
  digest: Digest
  sizeBytes: number
  /** Number of entries below. */
  entries: number
  /** Invariant: the name of the first entry below. */
  firstName: string
}

/** Directory manifests of the next lower level, in order. */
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
 * Loads manifests, for example from a store or a peer. The bytes must have been verified against
 * the CID. For a raw CID it returns the chunk.
 *
 * @param options.offset where the block begins in its file. An erasure coded file is searched from there
 */
export type LoadManifest = (
  cid: CID,
  options?: AbortOptions & { offset?: number | undefined },
) => Promise<Uint8Array>

export function isFileNode(manifest: Manifest): manifest is FileNode {
  return manifest.type !== 'directory-leaf' && manifest.type !== 'directory-index'
}

export interface ManifestChild {
  digest: Digest
  kind: ChunkKind
  /** Length of a chunk, or the content bytes below a manifest. */
  sizeBytes: number
}

/**
 * Returns the direct children, repeated ones too, so that references can be counted. Symlinks have
 * none.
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
