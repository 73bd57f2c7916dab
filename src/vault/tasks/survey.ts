/**
 * The mark phase of a vault's garbage collection. A survey traverses snapshots and cold files down
 * to their chunks, marks the blobs that they need, and records what is missing. Prunes, checks and
 * repairs all use it.
 *
 * A mark is one byte for each row of a pack's table, so even a vault with millions of blobs can be
 * surveyed in memory. The byte records which kinds of root need the blob, and whether it has
 * already been traversed as a page or a file. Subtrees that snapshots share are therefore visited
 * only once.
 *
 * Marks apply to individual copies of a blob, because a prune deletes all unmarked copies. If a
 * blob has surplus copies, or a copy is in an unreliable pack, the copy is read and verified before
 * it is chosen. Otherwise chunks are only looked up in the index, not downloaded.
 *
 * A survey never assumes that data it couldn't see is unneeded. If a page or manifest can't be
 * read, `isExhaustive` becomes false. If a blob has no intact copy, the packs that list it are
 * recorded as doubtful. If the store may be withholding a copy, the survey throws.
 */

import type { CID } from 'multiformats/cid'
import { yieldEvery } from '../../base/index.js'
import {
  cidOfBytes,
  type Digest,
  digestKey,
  digestOf,
  eachOnce,
  formatCid,
  kindOf,
  treeBlocks,
} from '../../content/index.js'
import {
  CoveredFiles,
  contentOf,
  type FileId,
  isUploadPath,
  pathsOf,
  type View,
} from '../../metadata/index.js'
import { getIfIntact } from '../../read/index.js'
import type { PageName, PageSource } from '../../signed-history/index.js'
import type { Catalog } from '../format/catalog.js'
import { PACK_COPIES, type PackKind, storedShare } from '../format/pack.js'
import type { VaultSnapshot } from '../format/snapshot.js'
import type { BlobCopy, IndexedPack } from '../repository/blob-index.js'
import { TURN_LOOKUPS } from '../repository/checked-db.js'
import { unlessCorrupt } from '../repository/pack-reader.js'
import { treePages } from '../repository/repository.js'
import { coldContents } from './catalog.js'
import { blobsInVault } from './copy-files.js'
import type { VaultTurn } from './turn.js'

/**
 * The bits of a mark that record how a blob was traversed. The same bytes can be both a user's
 * chunk and a page, so a blob that is needed has not necessarily been traversed.
 */
const FOLLOWED_AS_PAGE = 1
const FOLLOWED_AS_FILE = 2
/**
 * The bits of a mark that record which kind of root needs a blob, from strongest to weakest: this
 * cluster's snapshots and cold files, the snapshots of another branch, or a hold. Any of them keeps
 * the blob. A weaker claim is not recorded below a page or file that already has a stronger one.
 */
const CLAIMS = { own: 4, branch: 8, held: 16 }
const ANY_CLAIM = CLAIMS.own | CLAIMS.branch | CLAIMS.held

type Claim = keyof typeof CLAIMS

export interface PackUse {
  /**
   * One mark for each row of the pack's table. A mark is 0 if nothing needs that copy of the blob.
   */
  marks: Uint8Array
  neededBlobs: number
  neededBytes: number
}

/**
 * Returns a metadata page from this member's own storage, so that it doesn't have to be downloaded.
 * Returns undefined if the member doesn't have it.
 */
export type LocalPages = (name: PageName) => Uint8Array | undefined

/**
 * Marks the blobs in a vault that snapshots and cold files need, and collects what is missing or
 * corrupt.
 */
export class Survey {
  /** The marks of each pack, keyed by pack name. A pack that nothing needs has no entry. */
  readonly uses = new Map<string, PackUse>()
  /**
   * The files that the vault should contain but can't restore. For an earlier version of a cold
   * file, the CID is used as the path.
   */
  readonly lostFiles = new Map<string, { fileId: FileId; path: string }>()
  /** The snapshots that are missing pages or history blocks. */
  readonly brokenSnapshots = new Set<VaultSnapshot>()
  /**
   * The digest keys of the pages, manifests and history block lists that have too few intact
   * copies.
   */
  readonly weakBlobs = new Set<string>()
  /** The packs whose tables list a needed blob for which no readable copy exists. */
  readonly doubtfulPacks = new Set<string>()
  /**
   * The packs that contain cold files of other clusters. Those clusters don't have the key with
   * which this cluster would rewrite them.
   */
  readonly heldPacks = new Set<string>()
  /** Whether all pages and manifests could be read. If not, unmarked blobs may still be needed. */
  isExhaustive = true
  /** True if {@link unneededFiles} encountered a lost page, and so may have missed files. */
  hidesFiles = false
  /** True if some needed blob has no intact copy, even if only another cluster needs it. */
  lacksBlobs = false
  readonly #turn: VaultTurn
  readonly #view: View
  readonly #local: LocalPages | undefined
  readonly #pace = yieldEvery(TURN_LOOKUPS)
  /**
   * For each claim, the files of the last snapshot if it was fully traversed. The next snapshot is
   * compared against them.
   */
  readonly #bases: Partial<Record<Claim, CoveredFiles | undefined>> = {}
  /**
   * Set if this is an overlay: the survey that it extends, and the bits of the claims that it
   * inherits.
   */
  #parent: { survey: Survey; claims: number } | undefined

  private constructor(turn: VaultTurn, view: View, local: LocalPages | undefined) {
    this.#turn = turn
    this.#view = view
    this.#local = local
  }

  /**
   * Surveys the given snapshots and all of this cluster's cold files in the vault.
   *
   * @param snapshots the snapshots, oldest first
   * @param local a local source of pages. Without it, all pages and manifests are read from the
   *   vault, as in a restore.
   */
  static async of(
    turn: VaultTurn,
    snapshots: readonly VaultSnapshot[],
    local?: LocalPages,
  ): Promise<Survey> {
    const survey = new Survey(turn, await turn.view(), local)
    await survey.addSnapshots(snapshots)
    await survey.#coldFiles()
    return survey
  }

  /**
   * Returns a new survey that starts out with the blobs that have one of these claims. Its marks
   * and findings don't affect this survey, so it can be used to examine roots that are about to be
   * dropped.
   */
  async overlay(claims: readonly ['own', ...Claim[]]): Promise<Survey> {
    const overlay = new Survey(this.#turn, await this.#turn.view(), this.#local)
    overlay.#parent = { survey: this, claims: claims.reduce((bits, it) => bits | CLAIMS[it], 0) }
    overlay.#bases.own = this.#bases.own
    return overlay
  }

  /**
   * Traverses additional snapshots, and marks what they need. It is fastest if each snapshot is
   * similar to the previous one.
   */
  async addSnapshots(snapshots: readonly VaultSnapshot[], claim: Claim = 'own'): Promise<void> {
    const bases = this.#bases
    for (const snapshot of snapshots)
      bases[claim] = await this.#snapshot(snapshot, bases[claim] ?? bases.own, claim)
  }

  /** Marks the blobs of files that have become cold since the survey started. */
  async addColdFiles(fileIds: AsyncIterable<FileId>): Promise<void> {
    for await (const fileId of fileIds)
      if ((await this.#file(fileId, 'own')) === 'unknown') this.isExhaustive = false
  }

  /** True if the survey found a file or snapshot that can't be fully restored. */
  get hasLosses(): boolean {
    return this.lostFiles.size + this.brokenSnapshots.size > 0
  }

  /**
   * Marks the hold lists of the given catalogs, and the stored blobs of the given files, as needed.
   * Missing data doesn't count as a loss.
   */
  async keep(catalogs: readonly Catalog[], fileIds: readonly FileId[]): Promise<void> {
    const { repository } = this.#turn
    for (const name of catalogs.flatMap(({ holds }) => holds))
      await this.#mark('tree', Buffer.from(name, 'hex'), CLAIMS.held)
    for (const fileId of fileIds) {
      if ((await this.#file(fileId, 'held')) !== 'unknown') continue
      this.lacksBlobs = true
      // If no pack is corrupt, a missing manifest was either never uploaded or pruned by its own
      // cluster.
      if (repository.corruptPacks.size > 0) this.isExhaustive = false
    }
  }

  /** Adds every reliable pack that contains a blob of these files to {@link heldPacks}. */
  async hold(fileIds: readonly FileId[]): Promise<void> {
    const { repository } = this.#turn
    for (const fileId of fileIds) {
      try {
        for await (const { digest } of blobsInVault(this.#turn, fileId)) {
          await this.#pace()
          await this.#turn.yield()
          for (const { pack } of repository.copiesOf(digest))
            if (repository.isReliable(pack.name)) this.heldPacks.add(pack.name)
        }
      } catch (error) {
        unlessCorrupt(error)
      }
    }
  }

  /**
   * Yields the files in additional snapshots that are stored in the vault, but are neither in the
   * drive nor marked by this survey. Only the pages of those snapshots are marked. A file that a
   * snapshot shares with the previous one may be skipped. A lost page sets {@link hidesFiles}.
   */
  async *unneededFiles(
    snapshots: readonly VaultSnapshot[],
  ): AsyncGenerator<{ snapshot: VaultSnapshot; fileId: FileId; path: string }> {
    const { repository, options } = this.#turn
    let base = this.#bases.own
    for (const snapshot of snapshots) {
      const pages = await this.#pages(snapshot, 'own')
      try {
        const files = new CoveredFiles(pages, snapshot.block, snapshot)
        for await (const { fileId, path } of files.since(base, options)) {
          const digest = digestOf(cidOfBytes(fileId))
          await this.#turn.yield()
          if (contentOf(this.#view, fileId) || this.#has(digest, ANY_CLAIM)) continue
          if (repository.copiesOf(digest).length === 0 || isUploadPath(path())) continue
          if (!files.isPurgedSince(this.#view, fileId)) yield { snapshot, fileId, path: path() }
        }
        base = files
      } catch (error) {
        unlessCorrupt(error)
        this.hidesFiles = true
      }
    }
  }

  /**
   * Checks whether all stored chunks of a file or segment are already marked. It compares chunks,
   * because a segment shares them with its file but has different manifests.
   */
  async needsAllOf(fileId: FileId): Promise<boolean> {
    const { repository } = this.#turn
    try {
      for await (const { kind, digest } of blobsInVault(this.#turn, fileId)) {
        await this.#pace()
        await this.#turn.yield()
        const isStored = kind === 'chunk' && repository.copiesOf(digest).length > 0
        if (isStored && !this.#has(digest, ANY_CLAIM)) return false
      }
    } catch (error) {
      unlessCorrupt(error)
    }
    return true
  }

  /**
   * Marks the history blocks, pages and files of one snapshot.
   *
   * @returns the base for comparing the next snapshot, or undefined if not all files were traversed
   */
  async #snapshot(
    snapshot: VaultSnapshot,
    base: CoveredFiles | undefined,
    claim: Claim,
  ): Promise<CoveredFiles | undefined> {
    for (const name of snapshot.chain) {
      if (!(await this.#mark('tree', Buffer.from(name, 'hex'), CLAIMS[claim])))
        this.brokenSnapshots.add(snapshot)
    }
    const pages = await this.#pages(snapshot, claim)
    const missing = new Set(snapshot.missing)
    try {
      const files = new CoveredFiles(pages, snapshot.block, snapshot)
      for await (const { fileId, path } of files.since(base, this.#turn.options)) {
        const isLeftOut = missing.size > 0 && missing.has(formatCid(cidOfBytes(fileId)))
        if (files.isPurgedSince(this.#view, fileId) || isLeftOut) continue
        const found = await this.#file(fileId, claim)
        if (found !== 'whole' && !isUploadPath(path())) this.#noteLost(fileId, path(), found)
      }
      return missing.size === 0 ? files : undefined
    } catch (error) {
      unlessCorrupt(error)
      this.brokenSnapshots.add(snapshot)
      this.isExhaustive = false
      return undefined
    }
  }

  async #pages(snapshot: VaultSnapshot, claim: Claim): Promise<PageSource> {
    const { repository, options } = this.#turn
    const fetched = new Set<PageName>()
    const load = async (name: PageName) => {
      const digest = Buffer.from(name, 'hex')
      const own = this.#local?.(name)
      const bytes =
        own ?? (await repository.read(digest, { ...options, keeps: true }).catch(unlessCorrupt))
      if (own === undefined) fetched.add(name)
      if (bytes === undefined) this.isExhaustive = false
      if (!(await this.#mark('tree', digest, CLAIMS[claim] | FOLLOWED_AS_PAGE)))
        this.brokenSnapshots.add(snapshot)
      return bytes
    }
    const isKnown = ({ name }: { name: PageName }) =>
      this.#has(Buffer.from(name, 'hex'), asStrongAs(claim), FOLLOWED_AS_PAGE)
    for await (const pages of treePages(snapshot.block.root, load, isKnown)) {
      await repository.index.keepPages(pages.filter(({ name }) => fetched.delete(name)))
      await this.#turn.yield()
    }
    return { get: (name) => this.#local?.(name) ?? repository.index.pages.get(name) }
  }

  async #coldFiles(): Promise<void> {
    const { options } = this.#turn
    const lost = new Map<CID, 'incomplete' | 'unknown'>()
    for await (const fileId of coldContents(this.#turn)) {
      await this.#pace()
      const found = await this.#file(fileId, 'own')
      if (found !== 'whole') lost.set(cidOfBytes(fileId), found)
    }
    if (lost.size === 0) return
    const paths = await pathsOf(this.#view, [...lost.keys()], options)
    for (const [cid, found] of lost) {
      for (const path of paths.get(formatCid(cid)) ?? [formatCid(cid)])
        this.#noteLost(cid.bytes, path, found)
    }
  }

  /**
   * Marks the manifests and chunks of a file, and returns whether the vault has all of them. The
   * result is `unknown` if a manifest can't be read.
   */
  async #file(fileId: FileId, claim: Claim): Promise<'whole' | 'incomplete' | 'unknown'> {
    const { member, repository, options } = this.#turn
    const cid = cidOfBytes(fileId)
    if (this.#has(digestOf(cid), asStrongAs(claim), FOLLOWED_AS_FILE)) return 'whole'
    const load = async (block: CID) => {
      // The walk doesn't need the bytes of a single-chunk file, which may be cold.
      if (this.#local && kindOf(block) === 'chunk') return new Uint8Array(0)
      const here = this.#local && (await getIfIntact(member.store, digestOf(block)))
      return here ?? repository.read(digestOf(block), { ...options, keeps: true })
    }
    let isWhole = true
    try {
      for await (const { kind, digest } of treeBlocks(cid, load, {
        ...options,
        skip: eachOnce(),
      })) {
        if (!(await this.#mark(kind === 'chunk' ? 'data' : 'tree', digest, CLAIMS[claim])))
          isWhole = false
        await this.#turn.yield()
      }
    } catch (error) {
      return unlessCorrupt(error) ?? 'unknown'
    }
    if (isWhole && kindOf(cid) === 'manifest')
      await this.#mark('tree', digestOf(cid), CLAIMS[claim] | FOLLOWED_AS_FILE)
    return isWhole ? 'whole' : 'incomplete'
  }

  #noteLost(fileId: FileId, path: string, found: 'incomplete' | 'unknown'): void {
    if (found === 'unknown') this.isExhaustive = false
    this.lostFiles.set(`${digestKey(digestOf(cidOfBytes(fileId)))} ${path}`, { fileId, path })
  }

  /**
   * Chooses which copies of a blob to keep, and marks them.
   *
   * @returns false if the blob has no intact copy
   */
  async #mark(kind: PackKind, digest: Digest, bits: number): Promise<boolean> {
    const { repository, options } = this.#turn
    options.signal.throwIfAborted()
    await this.#pace()
    const copies = repository.copiesOf(digest)
    const isSuspect = ({ pack }: BlobCopy) => repository.corruptPacks.has(pack.name)
    const chosen: BlobCopy[] = []
    for (const copy of copies) {
      if (chosen.length === PACK_COPIES[kind]) break
      if (repository.tableless.has(copy.pack.name)) continue
      // A copy must be verified before another copy is discarded in its favor.
      const needsProof =
        (copies.length > PACK_COPIES[kind] || !repository.isReliable(copy.pack.name)) &&
        this.#markOf(copy) === 0 &&
        (this.#parent === undefined || this.#parent.survey.#markOf(copy) === 0)
      if (!needsProof || (await repository.readCopy(copy, digest, { ...options, keeps: true })))
        chosen.push(copy)
    }
    // The missing copy may be in a pack whose table the store refused to send.
    if (chosen.length < PACK_COPIES[kind]) repository.checkAllSeen()
    // The corruption may have been a transient read error, so keep every copy unless one is known
    // to be intact.
    if (chosen.length === 0) for (const { pack } of copies) this.doubtfulPacks.add(pack.name)
    this.lacksBlobs ||= chosen.length === 0
    for (const copy of chosen) {
      const use = this.#useOf(copy.pack)
      if (use.marks[copy.row] === 0) {
        use.neededBlobs++
        use.neededBytes += storedShare(copy)
      }
      use.marks[copy.row]! |= bits
    }
    if (kind === 'tree' && chosen.filter((copy) => !isSuspect(copy)).length < PACK_COPIES.tree)
      this.weakBlobs.add(digestKey(digest))
    return chosen.length > 0
  }

  /**
   * Checks whether some copy of a blob is marked with one of these claims and with all bits of
   * `followed`.
   */
  #has(digest: Digest, claims: number, followed = 0): boolean {
    const matches = (mark: number, among: number) =>
      (mark & among) !== 0 && (mark & followed) === followed
    const parent = this.#parent
    return this.#turn.repository
      .copiesOf(digest)
      .some(
        (copy) =>
          matches(this.#markOf(copy), claims) ||
          (parent !== undefined && matches(parent.survey.#markOf(copy), parent.claims)),
      )
  }

  #markOf({ pack, row }: BlobCopy): number {
    return this.uses.get(pack.name)?.marks[row] ?? 0
  }

  #useOf({ name, blobs }: IndexedPack): PackUse {
    const use = this.uses.get(name) ?? {
      marks: new Uint8Array(blobs),
      neededBlobs: 0,
      neededBytes: 0,
    }
    this.uses.set(name, use)
    return use
  }
}

/** Returns a bit mask that covers the given claim and all stronger claims. */
function asStrongAs(claim: Claim): number {
  return ANY_CLAIM & (2 * CLAIMS[claim] - 1)
}
