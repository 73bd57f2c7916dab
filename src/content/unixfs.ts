/**
 * Builds the IPFS (UnixFS) representation of files and folders: trees of small nodes on top of the
 * existing chunks. The chunks have the same CIDs in IPFS, so none has to be stored twice.
 *
 * Spec: https://specs.ipfs.tech/unixfs/
 */
import { encode, type PBLink, prepare } from '@ipld/dag-pb'
import { UnixFS } from 'ipfs-unixfs'
import { CID } from 'multiformats/cid'
import { create as createDigest } from 'multiformats/hashes/digest'
import { DpsError } from '../base/index.js'
import { CODE_SHA256, cidOf, type Digest, sha256 } from './cid.js'
import { isText } from './names.js'

/** The multicodec code `dag-pb`, used by UnixFS nodes. */
export const CODEC_DAG_PB = 0x70
/** Maximum size of an IPFS block, in bytes. IPFS implementations reject larger blocks. */
const IPFS_BLOCK_BYTES_MAX = 2 * 1024 * 1024
/** Maximum number of links in a file node, matching the trees that `ipfs add` builds. */
const LINKS_MAX = 174

/**
 * Checks whether `cid` is the empty raw block, which is how `ipfs add --cid-version 1` represents
 * an empty file. That block is never stored.
 */
export function isEmptyBlock(cid: CID): boolean {
  return cid.equals(emptyBlockCid())
}

let emptyCid: CID | undefined

function emptyBlockCid(): CID {
  emptyCid ??= cidOf('chunk', sha256(new Uint8Array()))
  return emptyCid
}

export interface UnixfsBlock {
  cid: CID
  bytes: Uint8Array
}

/** A reference to a UnixFS subtree, with its sizes. */
export interface UnixfsLink {
  cid: CID
  /** Number of file bytes in the subtree. */
  sizeBytes: number
  /** Total size, in bytes, of all blocks in the subtree. */
  treeBytes: number
}

type Save = (block: UnixfsBlock) => Promise<void>

/**
 * Builds the UnixFS tree of a file and returns a link to its root. A single-chunk file needs no
 * tree, because the chunk itself is the root.
 *
 * @throws FAILED_PRECONDITION if a chunk is too large for IPFS
 */
export async function unixfsFile(
  chunks: AsyncIterable<{ digest: Digest; sizeBytes: number }>,
  save: Save,
): Promise<UnixfsLink> {
  /** Links that have no parent node yet, indexed by height. */
  const open: UnixfsLink[][] = []
  // A full node is closed only when another link follows, so that the last one can become the root.
  const push = async (height: number, link: UnixfsLink): Promise<void> => {
    const links = open[height] ?? []
    if (links.length < LINKS_MAX) {
      open[height] = [...links, link]
      return
    }
    open[height] = [link]
    await push(height + 1, await fileNode(links, save))
  }
  for await (const { digest, sizeBytes } of chunks) {
    if (sizeBytes > IPFS_BLOCK_BYTES_MAX) {
      throw new DpsError(
        'FAILED_PRECONDITION',
        'the file has chunks larger than 2 MiB, which IPFS does not support',
        {
          hint: 'publish it again with: --chunk-size 1MiB',
        },
      )
    }
    await push(0, { cid: cidOf('chunk', digest.slice()), sizeBytes, treeBytes: sizeBytes })
  }
  if (open.length === 0) return { cid: emptyBlockCid(), sizeBytes: 0, treeBytes: 0 }
  for (let height = 0; ; height++) {
    const links = open[height] ?? []
    if (height >= open.length - 1 && links.length === 1) return links[0]!
    await push(height + 1, await fileNode(links, save))
  }
}

function fileNode(children: readonly UnixfsLink[], save: Save): Promise<UnixfsLink> {
  const file = new UnixFS({ type: 'file' })
  for (const { sizeBytes } of children) file.addBlockSize(BigInt(sizeBytes))
  const links = children.map(({ cid, treeBytes }) => ({ Name: '', Hash: cid, Tsize: treeBytes }))
  return saveNode(file, links, children, save)
}

/**
 * Builds the UnixFS node of a folder. The result is always a single block, never a HAMT.
 *
 * @throws FAILED_PRECONDITION if a name is not valid UTF-8, or if the block would exceed 2 MiB
 */
export function unixfsFolder(
  entries: readonly (UnixfsLink & { name: string })[],
  save: Save,
): Promise<UnixfsLink> {
  const links = entries.map(({ name, cid, treeBytes }) => {
    if (!isText(name)) {
      throw new DpsError(
        'FAILED_PRECONDITION',
        `the name ${JSON.stringify(name)} is not valid Unicode, which IPFS requires`,
      )
    }
    return { Name: name, Hash: cid, Tsize: treeBytes }
  })
  return saveNode(new UnixFS({ type: 'directory' }), links, entries, save)
}

/** Builds and saves the UnixFS node of a symlink, and returns a link to it. */
export function unixfsSymlink(target: string, save: Save): Promise<UnixfsLink> {
  const data = new TextEncoder().encode(target)
  return saveNode(new UnixFS({ type: 'symlink', data }), [], [], save)
}

async function saveNode(
  data: UnixFS,
  links: PBLink[],
  children: readonly UnixfsLink[],
  save: Save,
): Promise<UnixfsLink> {
  const bytes = encode(prepare({ Data: data.marshal(), Links: links }))
  if (bytes.length > IPFS_BLOCK_BYTES_MAX) {
    throw new DpsError(
      'FAILED_PRECONDITION',
      `a folder with ${links.length} entries is too large for IPFS`,
      {
        hint: 'split it into several folders',
      },
    )
  }
  const cid = CID.createV1(CODEC_DAG_PB, createDigest(CODE_SHA256, sha256(bytes)))
  await save({ cid, bytes })
  const sum = (of: (child: UnixfsLink) => number) =>
    children.reduce((total, child) => total + of(child), 0)
  return {
    cid,
    sizeBytes: sum(({ sizeBytes }) => sizeBytes),
    treeBytes: bytes.length + sum(({ treeBytes }) => treeBytes),
  }
}
