/**
 * Files and folders as IPFS describes them (UnixFS): trees of small nodes above the chunks, which have the same CIDs
 * there. So no chunk is stored twice.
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

/** The multicodec `dag-pb`, which the nodes of UnixFS have. */
export const CODEC_DAG_PB = 0x70
/** Programs for IPFS refuse larger blocks. */
const IPFS_BLOCK_BYTES_MAX = 2 * 1024 * 1024
/** As `ipfs add` builds its trees. */
const LINKS_MAX = 174

/** An empty file is a raw block without bytes, as `ipfs add --cid-version 1` makes it. No store has this chunk. */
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

/** A part of a tree. */
export interface UnixfsLink {
  cid: CID
  /** Bytes of the file below. */
  sizeBytes: number
  /** Bytes of all blocks below. */
  treeBytes: number
}

type Save = (block: UnixfsBlock) => Promise<void>

/**
 * Builds the tree of a file. A file with one chunk needs none: it is the chunk.
 *
 * @throws FAILED_PRECONDITION if a chunk is too large for IPFS
 */
export async function unixfsFile(
  chunks: AsyncIterable<{ digest: Digest; sizeBytes: number }>,
  save: Save,
): Promise<UnixfsLink> {
  /** Links that have no node above them yet, by their height. */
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
        'the file has chunks of more than 2 MiB, which IPFS refuses',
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
 * Builds the node of a folder. It is always one block, and never a HAMT.
 *
 * @throws FAILED_PRECONDITION if a name is not UTF-8, or if the block would be larger than 2 MiB
 */
export function unixfsFolder(
  entries: readonly (UnixfsLink & { name: string })[],
  save: Save,
): Promise<UnixfsLink> {
  const links = entries.map(({ name, cid, treeBytes }) => {
    if (!isText(name)) {
      throw new DpsError(
        'FAILED_PRECONDITION',
        `the name ${JSON.stringify(name)} is not Unicode text, which IPFS needs`,
      )
    }
    return { Name: name, Hash: cid, Tsize: treeBytes }
  })
  return saveNode(new UnixFS({ type: 'directory' }), links, entries, save)
}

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
        hint: 'divide it into several folders',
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
