/**
 * Makes published files and folders available to IPFS clients. A table stores the small UnixFS
 * nodes that link the chunks together. The chunks themselves are the ones that the node already
 * stores.
 */
import { decode } from '@ipld/dag-pb'
import { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError, type Table } from '../../base/index.js'
import {
  CODEC_DAG_PB,
  CODEC_RAW,
  compareDigests,
  DIGEST_BYTES,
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
  /** UnixFS nodes, keyed by their digest. */
  table: Pick<Table, 'get' | 'put'>
  /** Maps the IPFS CID of each published root to its dps CID. */
  roots: Pick<Table, 'put' | 'del' | 'iterator'>
}

/** Maximum time to wait for content that was just published to be recognized as public. */
const PUBLIC_WAIT_MS = 5_000

/** Exposes this node's public content as UnixFS (https://specs.ipfs.tech/unixfs/). */
export class IpfsContents {
  /** Whether the API acts as an IPFS gateway and serves block requests. */
  readonly hasGateway: boolean
  /** Whether others can fetch blocks from this node, through either the gateway or Bitswap. */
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
   * Converts a locally stored file or folder to UnixFS and returns its IPFS CID. This is
   * idempotent.
   *
   * @throws NOT_FOUND if a manifest is missing
   * @throws FAILED_PRECONDITION if the content is private or can't be represented in IPFS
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

  /** Registers a listener that is called after each `publish`. */
  onPublish(listener: () => void): void {
    this.#listeners.push(listener)
  }

  /**
   * Yields the IPFS CIDs of the published roots that are still public, and deletes the records of
   * the others.
   */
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
      throw new DpsError('NOT_FOUND', `${formatCid(wanted)} is not stored on this node`)
    }
    const save = ({ cid, bytes }: UnixfsBlock) => table.put(digestHex(digestOf(cid)), bytes)
    const file = (cid: CID) => unixfsFile(fileChunks(cid, load, options), save)
    if (!(await isFolder(cid, load))) return (await file(cid)).cid
    /** Entries collected so far for the folders that the walk has not finished, keyed by path. */
    const open = new Map<string, (UnixfsLink & { name: string })[]>()
    /**
     * Links to finished folders, keyed by digest, because the walk enters identical folders only
     * once.
     */
    const finished = new Map<string, UnixfsLink>()
    const finish = (path: string, source: CID) => {
      const entries = open.get(path) ?? []
      open.delete(path)
      return unixfsFolder(entries, async (block) => {
        await this.#addSource(digestOf(block.cid), digestOf(source), options)
        await save(block)
      })
    }
    for await (const { entry, folder } of walkFolder(cid, load, options)) {
      let link: UnixfsLink
      if (entry.kind === 'symlink') link = await unixfsSymlink(entry.target, save)
      else if (entry.kind === 'file') link = await file(entry.cid)
      else {
        const key = digestKey(digestOf(entry.cid))
        link = finished.get(key) ?? (await finish(`${folder}${entry.name}/`, entry.cid))
        finished.set(key, link)
      }
      const entries = open.get(folder) ?? []
      entries.push({ ...link, name: entry.name })
      open.set(folder, entries)
    }
    return (await finish('', cid)).cid
  }

  /** Returns the digests of the folders from which a UnixFS node was made, if it lists names. */
  async #sourcesOf(node: Digest): Promise<Digest[]> {
    const row = (await this.#components.table.get(sourcesKey(node))) ?? new Uint8Array()
    return Array.from({ length: row.length / DIGEST_BYTES }, (_, i) =>
      row.subarray(i * DIGEST_BYTES, (i + 1) * DIGEST_BYTES),
    )
  }

  async #addSource(node: Digest, source: Digest, options: AbortOptions): Promise<void> {
    const others = (await this.#sourcesOf(node)).filter((it) => compareDigests(it, source) !== 0)
    const isPublic = await this.#lookUp(others, { ...options, waitMs: 0 })
    const sources = [...others.filter((_, i) => isPublic[i]), source]
    await this.#components.table.put(sourcesKey(node), Buffer.concat(sources))
  }

  /**
   * Returns the bytes of a block, or undefined if this node doesn't have it or it is not public.
   */
  async block(cid: CID, options: AbortOptions = {}): Promise<Uint8Array | undefined> {
    const { table, store } = this.#components
    if (isEmptyBlock(cid)) return new Uint8Array()
    const digest = digestOf(cid)
    if (cid.code === CODEC_DAG_PB) {
      const bytes = await table.get(digestHex(digest))
      if (bytes === undefined) return undefined
      // A folder's names must not stay public just because another publication shares its files.
      const sources = await this.#sourcesOf(digest)
      const isPublic =
        sources.length > 0
          ? (await this.#lookUp(sources, options)).includes(true)
          : await this.#isPublicBelow(bytes, options)
      return isPublic ? bytes : undefined
    }
    if (cid.code !== CODEC_RAW || !(await this.#arePublic([digest], options))) return undefined
    return (await store.get(digest, options))?.bytes
  }

  /**
   * Checks whether the data below a UnixFS node is still public. This is needed because the table
   * also keeps the nodes of content that is no longer public, and a stored row may have no sources.
   */
  async #isPublicBelow(bytes: Uint8Array, options: AbortOptions): Promise<boolean> {
    // Skip empty files, empty folders and symlinks. Their blocks are always public, so they don't
    // show whether their parent is.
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

  /**
   * Returns a public block like {@link block}, after verifying it against its CID.
   *
   * @throws NOT_FOUND if this node doesn't offer the block
   * @throws DATA_LOSS if the block is corrupt
   */
  async load(cid: CID, options: AbortOptions = {}): Promise<Uint8Array> {
    const bytes = await this.block(cid, options)
    if (bytes === undefined)
      throw new DpsError('NOT_FOUND', `${cid} is not available from this node`)
    verifyChunk(cid, bytes)
    return bytes
  }

  /**
   * Resolves a path below a folder, without following symlinks.
   *
   * @returns the folders along the path, starting with `root`, and the CID of the final entry
   * @throws NOT_FOUND if the path doesn't exist
   */
  async resolve(
    root: CID,
    names: readonly string[],
    options: AbortOptions = {},
  ): Promise<{ folders: CID[]; cid: CID }> {
    const folders: CID[] = []
    let cid = root
    for (const name of names) {
      // This node's folders are always single blocks, and only folder links have names.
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

  /**
   * Yields a block and all its descendants, parents before children. A block that occurs more than
   * once is yielded each time.
   */
  async *tree(cid: CID, options: AbortOptions = {}): AsyncGenerator<UnixfsBlock> {
    const bytes = await this.load(cid, options)
    yield { cid, bytes }
    if (cid.code !== CODEC_DAG_PB) return
    for (const { Hash } of decode(bytes).Links) yield* this.tree(Hash, options)
  }

  async #arePublic(digests: readonly Digest[], options: AbortOptions): Promise<boolean> {
    return !(await this.#lookUp(digests, options)).includes(false)
  }

  async #lookUp(
    digests: readonly Digest[],
    options: AbortOptions & { waitMs?: number },
  ): Promise<boolean[]> {
    const waiting = { waitMs: PUBLIC_WAIT_MS, ...options }
    return digests.length === 0 ? [] : await this.#components.references.arePublic(digests, waiting)
  }
}

function sourcesKey(node: Digest): string {
  return `${digestHex(node)} sources`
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
