/** Follows the snapshots and the cold files down to their chunks. It marks the blobs that they need, and notes what is missing. */

import type { CID } from 'multiformats/cid'
import { yieldEvery } from '../../base/index.js'
import type { PageName, PageSource } from '../../chain/index.js'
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
import type { Catalog } from '../format/catalog.js'
import { PACK_COPIES, type PackKind, storedShare } from '../format/pack.js'
import type { VaultSnapshot } from '../format/snapshot.js'
import type { BlobCopy, IndexedPack } from '../repository/blob-index.js'
import { TURN_LOOKUPS } from '../repository/checked-db.js'
import { unlessDamaged } from '../repository/pack-reader.js'
import { treePages } from '../repository/repository.js'
import { coldContents } from './catalog.js'
import { blobsInVault } from './copy-files.js'
import type { VaultTurn } from './turn.js'

/** Bits of a mark. The same bytes may be a user's chunk and a page, so being needed doesn't mean being followed. */
const FOLLOWED_AS_PAGE = 1
const FOLLOWED_AS_FILE = 2
/**
 * The other bits say which kind of root needs a blob: this cluster's snapshots and cold files, the snapshots of another
 * branch, or a hold. All three keep the blob. A weaker claim is not recorded below a page or a file that has a stronger one.
 */
const CLAIMS = { own: 4, branch: 8, held: 16 }
const ANY_CLAIM = CLAIMS.own | CLAIMS.branch | CLAIMS.held

type Claim = keyof typeof CLAIMS

export interface PackUse {
  /** One mark for each row of the pack's table. 0 if nothing needs this copy of the blob. */
  marks: Uint8Array
  neededBlobs: number
  neededBytes: number
}

/** Gives the pages that this member has. They need not be downloaded. */
export type LocalPages = (name: PageName) => Uint8Array | undefined

export class Survey {
  /** By the name of the pack. A pack that nothing needs has none. */
  readonly uses = new Map<string, PackUse>()
  /** Files that the vault should have, and can't restore. A past version of a cold file has its CID as path. */
  readonly lostFiles = new Map<string, { fileId: FileId; path: string }>()
  /** Snapshots that have lost pages or blocks. */
  readonly brokenSnapshots = new Set<VaultSnapshot>()
  /** Pages, manifests and lists of blocks that have too few sound copies, by the keys of their digests. */
  readonly weakBlobs = new Set<string>()
  /** Packs that list a needed blob of which no copy could be read. */
  readonly doubtfulPacks = new Set<string>()
  /** Packs with cold files of other clusters. Those clusters lack the key with which this one would rewrite them. */
  readonly heldPacks = new Set<string>()
  /** False if a page or a manifest could not be read. Then blobs without a mark may be needed all the same. */
  isExhaustive = true
  /** Whether {@link unneededFiles} has met a lost page. */
  hidesFiles = false
  /** Whether a needed blob has no sound copy, also one that only another cluster needs. */
  lacksBlobs = false
  readonly #turn: VaultTurn
  readonly #view: View
  readonly #local: LocalPages | undefined
  readonly #pace = yieldEvery(TURN_LOOKUPS)
  /** For each claim, the files of the last snapshot, if all of them were followed. */
  readonly #bases: Partial<Record<Claim, CoveredFiles | undefined>> = {}
  /** For an overlay: the survey that it extends, and the bits of the claims that count. */
  #parent: { survey: Survey; claims: number } | undefined

  private constructor(turn: VaultTurn, view: View, local: LocalPages | undefined) {
    this.#turn = turn
    this.#view = view
    this.#local = local
  }

  /**
   * @param snapshots the oldest first
   * @param local without it, all pages and manifests are read from the vault, as a restore would do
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
   * Returns a survey that begins with the blobs that have one of these claims. What it marks and finds doesn't change
   * this one, so it can examine roots that are about to be dropped.
   */
  async overlay(claims: readonly ['own', ...Claim[]]): Promise<Survey> {
    const overlay = new Survey(this.#turn, await this.#turn.view(), this.#local)
    overlay.#parent = { survey: this, claims: claims.reduce((bits, it) => bits | CLAIMS[it], 0) }
    overlay.#bases.own = this.#bases.own
    return overlay
  }

  /** Follows additional snapshots. It is fastest if each one is similar to the one before. */
  async addSnapshots(snapshots: readonly VaultSnapshot[], claim: Claim = 'own'): Promise<void> {
    const bases = this.#bases
    for (const snapshot of snapshots)
      bases[claim] = await this.#snapshot(snapshot, bases[claim] ?? bases.own, claim)
  }

  /** For contents that have become cold since the survey began. */
  async addColdFiles(fileIds: AsyncIterable<FileId>): Promise<void> {
    for await (const fileId of fileIds)
      if ((await this.#file(fileId, 'own')) === 'unknown') this.isExhaustive = false
  }

  get hasLosses(): boolean {
    return this.lostFiles.size + this.brokenSnapshots.size > 0
  }

  /** Also marks the hold lists of catalogs, and what the vault has of further files. Their absence is no loss. */
  async keep(catalogs: readonly Catalog[], fileIds: readonly FileId[]): Promise<void> {
    const { repository } = this.#turn
    for (const name of catalogs.flatMap(({ holds }) => holds))
      await this.#mark('tree', Buffer.from(name, 'hex'), CLAIMS.held)
    for (const fileId of fileIds) {
      if ((await this.#file(fileId, 'held')) !== 'unknown') continue
      this.lacksBlobs = true
      // Without damage, a manifest that is missing was never here, or its own cluster has pruned it.
      if (repository.damaged.size > 0) this.isExhaustive = false
    }
  }

  /** Adds the reliable packs that have a blob of these files to {@link heldPacks}. */
  async hold(fileIds: readonly FileId[]): Promise<void> {
    const { repository } = this.#turn
    for (const fileId of fileIds) {
      try {
        for await (const { digest } of blobsInVault(this.#turn, fileId)) {
          await this.#pace()
          await this.#turn.pass()
          for (const { pack } of repository.copiesOf(digest))
            if (repository.isReliable(pack.name)) this.heldPacks.add(pack.name)
        }
      } catch (error) {
        unlessDamaged(error)
      }
    }
  }

  /**
   * Yields the files of further snapshots that the vault has, and neither the drive nor this survey. It marks only
   * their pages. A file that a snapshot shares with the one before it may be left out. Lost pages set
   * {@link hidesFiles}.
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
          await this.#turn.pass()
          if (contentOf(this.#view, fileId) || this.#has(digest, ANY_CLAIM)) continue
          if (repository.copiesOf(digest).length === 0 || isUploadPath(path())) continue
          if (!files.isPurgedSince(this.#view, fileId)) yield { snapshot, fileId, path: path() }
        }
        base = files
      } catch (error) {
        unlessDamaged(error)
        this.hidesFiles = true
      }
    }
  }

  /** Whether all chunks that the vault has of a content are marked. A segment has those of its file, but other manifests. */
  async needsAllOf(fileId: FileId): Promise<boolean> {
    const { repository } = this.#turn
    try {
      for await (const { kind, digest } of blobsInVault(this.#turn, fileId)) {
        await this.#pace()
        await this.#turn.pass()
        const isStored = kind === 'chunk' && repository.copiesOf(digest).length > 0
        if (isStored && !this.#has(digest, ANY_CLAIM)) return false
      }
    } catch (error) {
      unlessDamaged(error)
    }
    return true
  }

  /** @returns the base for the next snapshot, if all files of this one were followed */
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
      unlessDamaged(error)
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
        own ?? (await repository.read(digest, { ...options, keeps: true }).catch(unlessDamaged))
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
      await this.#turn.pass()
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

  /** @returns `unknown` if a manifest can't be read */
  async #file(fileId: FileId, claim: Claim): Promise<'whole' | 'incomplete' | 'unknown'> {
    const { member, repository, options } = this.#turn
    const cid = cidOfBytes(fileId)
    if (this.#has(digestOf(cid), asStrongAs(claim), FOLLOWED_AS_FILE)) return 'whole'
    const load = async (block: CID) => {
      // The walk needs no bytes of a file of one chunk, which may be cold.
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
        await this.#turn.pass()
      }
    } catch (error) {
      return unlessDamaged(error) ?? 'unknown'
    }
    if (isWhole && kindOf(cid) === 'manifest')
      await this.#mark('tree', digestOf(cid), CLAIMS[claim] | FOLLOWED_AS_FILE)
    return isWhole ? 'whole' : 'incomplete'
  }

  #noteLost(fileId: FileId, path: string, found: 'incomplete' | 'unknown'): void {
    if (found === 'unknown') this.isExhaustive = false
    this.lostFiles.set(`${digestKey(digestOf(cidOfBytes(fileId)))} ${path}`, { fileId, path })
  }

  /** Chooses the copies of a blob that stay. @returns false if it has no sound one */
  async #mark(kind: PackKind, digest: Digest, bits: number): Promise<boolean> {
    const { repository, options } = this.#turn
    options.signal.throwIfAborted()
    await this.#pace()
    const copies = repository.copiesOf(digest)
    const isSuspect = ({ pack }: BlobCopy) => repository.damaged.has(pack.name)
    const chosen: BlobCopy[] = []
    for (const copy of copies) {
      if (chosen.length === PACK_COPIES[kind]) break
      if (repository.tableless.has(copy.pack.name)) continue
      // A copy must prove itself before another one is given up for it.
      const needsProof =
        (copies.length > PACK_COPIES[kind] || !repository.isReliable(copy.pack.name)) &&
        this.#markOf(copy) === 0 &&
        (this.#parent === undefined || this.#parent.survey.#markOf(copy) === 0)
      if (!needsProof || (await repository.readCopy(copy, digest, { ...options, keeps: true })))
        chosen.push(copy)
    }
    // A pack whose table is refused may have the missing copy.
    if (chosen.length < PACK_COPIES[kind]) repository.checkAllSeen()
    // The store may have sent wrong bytes only this time, so nothing is given up without a sound copy.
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

  /** Whether a copy of the blob has one of these claims, and all bits of `followed`. */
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

/** Returns the bits of a claim and of all stronger ones. */
function asStrongAs(claim: Claim): number {
  return ANY_CLAIM & (2 * CLAIMS[claim] - 1)
}
