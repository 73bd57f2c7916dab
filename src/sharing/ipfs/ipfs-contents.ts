/**
 * Offers published contents to programs that speak IPFS. A table keeps the small nodes above the chunks. The chunks
 * themselves are those that the node stores already.
 */
import { decode } from '@ipld/dag-pb'
import { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError, type Table } from '../../base/index.js'
import {
  CODEC_DAG_PB,
  CODEC_RAW,
  type Digest,
  digestHex,
  digestKey,
  digestOf,
  fileChunks,
  formatCid,
  isEmptyBlock,
  type LoadManifest,
  openRoot,
  type UnixfsBlock,
  type UnixfsLink,
  unixfsFile,
  unixfsFolder,
  unixfsSymlink,
  verifyChunk,
  walkFolder,
} from '../../content/index.js'
import type { ChunkStore, References } from '../../store/index.js'

export interface IpfsContentsComponents {
  store: Pick<ChunkStore, 'get'>
  references: Pick<References, 'arePublic' | 'isPublicRoot'>
  /** The nodes by their digest. */
  table: Pick<Table, 'get' | 'put'>
  /** The CID of each content that was published for IPFS, by its CID there. */
  roots: Pick<Table, 'put' | 'del' | 'iterator'>
}

/** Time to wait until a content that was just published counts as public. */
const PUBLIC_WAIT_MS = 5_000

/** The public contents of this node as UnixFS (https://specs.ipfs.tech/unixfs/). */
export class IpfsContents {
  /** Whether the API answers requests for blocks. */
  readonly hasGateway: boolean
  /** Whether others can fetch blocks from this node in any way. */
  readonly isReachable: boolean
  readonly #components: IpfsContentsComponents
  readonly #listeners: (() => void)[] = []

  constructor(
    components: IpfsContentsComponents,
    { gateway, bitswap }: { gateway: boolean; bitswap: boolean },
  ) {
    this.#components = components
    this.hasGateway = gateway
    this.isReachable = gateway || bitswap
  }

  /**
   * Creates the IPFS form of a file or folder that is stored here. It can be repeated.
   *
   * @throws NOT_FOUND if a manifest is missing, FAILED_PRECONDITION if the content is private or IPFS can't express it
   */
  async publish(cid: CID, options: AbortOptions = {}): Promise<CID> {
    if (!(await this.#arePublic([digestOf(cid)], options))) {
      throw new DpsError('FAILED_PRECONDITION', `${formatCid(cid)} is not public`, {
        hint: 'only published content can be offered to IPFS: dps-node publish PATH --ipfs',
      })
    }
    const root = await this.#convert(cid, options)
    await this.#components.roots.put(`${root}`, cid.bytes)
    for (const listener of this.#listeners) listener()
    return root
  }

  /** Calls the listener after each `publish`. */
  onPublish(listener: () => void): void {
    this.#listeners.push(listener)
  }

  /** Returns the results of `publish` whose contents are still public, and forgets the others. */
  async *roots(options: AbortOptions = {}): AsyncGenerator<CID> {
    const { roots, references } = this.#components
    for await (const [root, bytes] of roots.iterator({})) {
      options.signal?.throwIfAborted()
      const cid = CID.decode(bytes)
      const isPublic =
        (await references.isPublicRoot(cid)) || (await this.#arePublic([digestOf(cid)], options))
      if (isPublic) yield CID.parse(root)
      else await roots.del(root)
    }
  }

  async #convert(cid: CID, options: AbortOptions): Promise<CID> {
    const { table, store } = this.#components
    const load: LoadManifest = async (wanted) => {
      const found = await store.get(digestOf(wanted), options)
      if (found !== undefined) return found.bytes
      throw new DpsError('NOT_FOUND', `${formatCid(wanted)} is not stored here`)
    }
    const save = ({ cid, bytes }: UnixfsBlock) => table.put(digestHex(digestOf(cid)), bytes)
    const file = (cid: CID) => unixfsFile(fileChunks(cid, load, options), save)
    if (!(await isFolder(cid, load))) return (await file(cid)).cid
    /** Entries of the folders whose end has not come yet, by their path. */
    const open = new Map<string, (UnixfsLink & { name: string })[]>()
    /** Finished folders. The walk enters equal ones only once. */
    const finished = new Map<string, UnixfsLink>()
    const finish = (path: string) => {
      const entries = open.get(path) ?? []
      open.delete(path)
      return unixfsFolder(entries, save)
    }
    for await (const { entry, folder } of walkFolder(cid, load, options)) {
      let link: UnixfsLink
      if (entry.kind === 'symlink') link = await unixfsSymlink(entry.target, save)
      else if (entry.kind === 'file') link = await file(entry.cid)
      else {
        const key = digestKey(digestOf(entry.cid))
        link = finished.get(key) ?? (await finish(`${folder}${entry.name}/`))
        finished.set(key, link)
      }
      const entries = open.get(folder) ?? []
      entries.push({ ...link, name: entry.name })
      open.set(folder, entries)
    }
    return (await finish('')).cid
  }

  /** Returns a block that everybody may have, or undefined. */
  async block(cid: CID, options: AbortOptions = {}): Promise<Uint8Array | undefined> {
    const { table, store } = this.#components
    if (isEmptyBlock(cid)) return new Uint8Array()
    const digest = digestOf(cid)
    if (cid.code === CODEC_DAG_PB) {
      const bytes = await table.get(digestHex(digest))
      return bytes && (await this.#isPublicBelow(bytes, options)) ? bytes : undefined
    }
    if (cid.code !== CODEC_RAW || !(await this.#arePublic([digest], options))) return undefined
    return (await store.get(digest, options))?.bytes
  }

  /** The table also has the nodes of contents that are no longer public. They contain the names of files. */
  async #isPublicBelow(bytes: Uint8Array, options: AbortOptions): Promise<boolean> {
    // Empty files, empty folders and symlinks say nothing: everybody may have their blocks.
    const links = decode(bytes)
      .Links.map(({ Hash }) => Hash)
      .filter((link) => !isEmptyBlock(link))
    const chunks = links.filter(({ code }) => code === CODEC_RAW)
    if (chunks.length > 0) return this.#arePublic(chunks.map(digestOf), options)
    for (const link of links) {
      const node = await this.#components.table.get(digestHex(digestOf(link)))
      if (node !== undefined && decode(node).Links.length > 0) {
        return this.#isPublicBelow(node, options)
      }
    }
    return true
  }

  /** Like {@link block}, and verifies the bytes. @throws NOT_FOUND if it is not offered, DATA_LOSS if it is damaged */
  async load(cid: CID, options: AbortOptions = {}): Promise<Uint8Array> {
    const bytes = await this.block(cid, options)
    if (bytes === undefined) throw new DpsError('NOT_FOUND', `${cid} is not offered by this node`)
    verifyChunk(cid, bytes)
    return bytes
  }

  /**
   * Follows a path below a folder. Symlinks are not followed.
   *
   * @returns the folders on the way, beginning with `root`, and the entry at the end
   * @throws NOT_FOUND
   */
  async resolve(
    root: CID,
    names: readonly string[],
    options: AbortOptions = {},
  ): Promise<{ folders: CID[]; cid: CID }> {
    const folders: CID[] = []
    let cid = root
    for (const name of names) {
      // Our folders are single blocks, and only their links have names.
      const links = cid.code === CODEC_DAG_PB ? decode(await this.load(cid, options)).Links : []
      const link = links.find(({ Name }) => Name === name)
      if (link === undefined) {
        throw new DpsError('NOT_FOUND', `${cid} has no entry ${JSON.stringify(name)}`)
      }
      folders.push(cid)
      cid = link.Hash
    }
    return { folders, cid }
  }

  /** Returns a block and everything below it, each node before its children. Repeated blocks are repeated. */
  async *tree(cid: CID, options: AbortOptions = {}): AsyncGenerator<UnixfsBlock> {
    const bytes = await this.load(cid, options)
    yield { cid, bytes }
    if (cid.code !== CODEC_DAG_PB) return
    for (const { Hash } of decode(bytes).Links) yield* this.tree(Hash, options)
  }

  async #arePublic(digests: readonly Digest[], options: AbortOptions): Promise<boolean> {
    const waiting = { ...options, waitMs: PUBLIC_WAIT_MS }
    const arePublic = await this.#components.references.arePublic(digests, waiting)
    return arePublic.every((isPublic) => isPublic)
  }
}

async function isFolder(cid: CID, load: LoadManifest): Promise<boolean> {
  return cid.code !== CODEC_RAW && (await openRoot(cid, load)).kind === 'directory'
}

/**
 * Parses the CID of an IPFS block: CIDv0, or CIDv1 in base32, base36 or base58btc.
 *
 * @throws INVALID_ARGUMENT unless it has the codec `dag-pb` or `raw`, and a sha2-256 hash
 */
export function parseIpfsCid(text: string): CID {
  try {
    const cid = CID.parse(text)
    const isKnown = cid.code === CODEC_DAG_PB || cid.code === CODEC_RAW
    if (isKnown && cid.multihash.code === 0x12) return cid
  } catch {
    // Reported below.
  }
  throw new DpsError('INVALID_ARGUMENT', `${text.slice(0, 100)} is not the CID of an IPFS file`)
}
