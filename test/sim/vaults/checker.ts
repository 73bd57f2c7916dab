/**
 * Notes what the clusters promise: a snapshot that one calls complete, and a cold file or segment
 * whose copies one releases. After each promise and each deletion, the bucket must have every blob
 * of them. Each vault has its own checker.
 */
import { hash } from 'node:crypto'
import {
  blockAt,
  type Command,
  type CommandOf,
  coldParts,
  contentOf,
  copiesCount,
  isNamed,
  isSameFile,
  type SizedContent,
  type VaultRecord,
  type VaultState,
} from '../../../src/metadata/index.js'
import { snapshotFiles } from '../../../src/recovery/snapshot-files.js'
import { blockHash, parseNote } from '../../../src/signed-history/index.js'
import { UnlockedVault } from '../../../src/vault/index.js'
import { savedBytes } from '../../support/saved-bytes.js'
import { Life } from '../files/life.js'
import type { Bucket, Sender } from './bucket.js'
import type { SimCluster } from './cluster.js'
import { type Contents, filesIn } from './contents.js'
import type { Inventory } from './inventory.js'
import type { Journal } from './journal.js'
import { addProcess } from './processes.js'
import type { SealedState, States } from './states.js'

export interface CheckerComponents {
  journal: Journal
  bucket: Bucket
  inventory: Inventory
  states: States
  contents: Contents
}

interface Snapshot {
  name: string
  sequence: number
  state: SealedState
  /** See {@link Inventory.items}. */
  items: string[]
  /** Whether `vault snapshots` shows it as complete. */
  isComplete: boolean
  /** True once a cluster has called it complete, or has deleted an earlier one in its favour. */
  isPromised: boolean
  /**
   * The clusters that have retired it in a confirmed `prune --abandoned`. Only they may delete it
   * before it expires.
   */
  abandonedBy: Set<SimCluster>
}

interface ColdFile extends SizedContent {
  cluster: SimCluster
}

/** A `prune --abandoned` that is running. */
interface Abandonment {
  cluster: SimCluster
  isConfirmed: boolean
}

export class Checker {
  /**
   * True while the store has not lied, and there has been only one cluster. Then nothing can look
   * like damage.
   */
  forbidsDamage = true
  readonly #components: CheckerComponents
  readonly #retentionMs: number
  readonly #inventory: Inventory
  readonly #everStored = new Set<string>()
  readonly #snapshots = new Map<string, Snapshot>()
  readonly #abandonments = new Set<Abandonment>()
  #coldFiles: ColdFile[] = []

  /** @param retentionMs the time for which all snapshots are kept */
  constructor(components: CheckerComponents, retentionMs: number) {
    this.#components = components
    this.#retentionMs = retentionMs
    this.#inventory = components.inventory
  }

  onChange({ cluster }: Sender, name: string, bytes: Buffer | undefined): void {
    if (bytes === undefined) for (const item of this.#inventory.items) this.#everStored.add(item)
    this.#inventory.change(name, bytes)
    const snapshot = this.#snapshots.get(name)
    const isAbandoned = cluster !== undefined && snapshot?.abandonedBy.has(cluster)
    if (bytes === undefined) this.#check(isAbandoned ? snapshot : undefined)
    else if (name.startsWith('snapshots/')) this.#noteStored(name)
  }

  /** Call it before a command is applied, and its result afterwards. */
  onCommit(cluster: SimCluster, command: Command): () => void {
    const { journal } = this.#components
    const { state } = cluster
    const vault = this.#vaultOf(cluster)
    const note = command.type === 'noteVault' && command.id === vault?.id ? command : undefined
    const completeBefore = vault?.state.complete?.name
    const cooled = command.type === 'coolContents' ? command.fileIds : []
    const held = cooled.filter(
      (fileId) => !this.#isCold({ cluster, fileId }) && copiesCount(state, fileId) > 0,
    )
    if (command.type === 'put') this.#noteShared(cluster, command)
    const partlyCold = held.filter((fileId) => coldParts(state, fileId).length > 0)
    return () => {
      this.#coldFiles = this.#coldFiles.filter(this.#isCold)
      if (partlyCold.some((fileId) => this.#isCold({ cluster, fileId })))
        journal.note('collapsed file')
      for (const fileId of held.filter((fileId) => this.#isCold({ cluster, fileId }))) {
        const { sizeBytes } = contentOf(state, fileId)!
        journal.note('cold file', `${cluster.name} releases ${sizeBytes} bytes to ${vault!.name}`)
        journal.note(`cold file in ${vault!.name}`)
        if (command.type === 'coolContents' && command.isForRoom) journal.note('overflowed')
        this.#coldFiles.push({ cluster, fileId, sizeBytes })
        this.#check()
      }
      for (const abandonment of this.#abandonments)
        if (abandonment.cluster === cluster) this.#abandon(abandonment, note?.retired ?? [])
      if (note === undefined) return
      const { complete, damage } = note.state ?? {}
      if (note.retired.length > 0) journal.note('retired', `${cluster.name} ${note.retired}`)
      for (const name of note.retired) this.#checkExpiry(cluster, name, [vault!.state, note.state])
      if (damage && this.forbidsDamage)
        journal.fail('refused', `an intact vault counts as damaged: ${damage.message}`)
      if (complete && complete.name !== completeBefore) this.#completed(cluster, complete.name)
    }
  }

  /**
   * Checks that a cluster may retire an object, if it is a snapshot. Unlike {@link #check}, this
   * also covers snapshots that were never promised.
   *
   * @param vaultStates the state of the vault before and after the command
   */
  #checkExpiry(cluster: SimCluster, name: string, vaultStates: (VaultState | undefined)[]): void {
    const { journal, states } = this.#components
    const snapshot = this.#snapshots.get(name)
    if (vaultStates.some((state) => state?.newest?.name === name || state?.complete?.name === name))
      journal.fail('expiry', `${cluster.name} retires its newest (complete) snapshot ${name}`)
    // Another cluster may have deleted it since the prune has listed it.
    if (snapshot === undefined || !this.#inventory.items.has(name)) return
    if (snapshot.abandonedBy.has(cluster)) return
    const isContinued = this.#othersThan(snapshot).some(
      (each) =>
        (each.isComplete || !snapshot.isComplete) && states.continues(each.state, snapshot.state),
    )
    if (!this.#hasExpired(snapshot))
      journal.fail('expiry', `${cluster.name} retires ${name} before it has expired`)
    else if (!isContinued)
      journal.fail(
        'expiry',
        `${cluster.name} retires ${name}, but no snapshot continues its history`,
      )
  }

  /**
   * Counts the new files that refer to cold contents: earlier versions, or segments of their own
   * write.
   */
  #noteShared({ state }: SimCluster, { items }: CommandOf<'put'>): void {
    const { journal, bucket } = this.#components
    for (const { content } of items) {
      const written = content.kind === 'file' ? content.written : undefined
      if (typeof written !== 'object' || !('segments' in written)) continue
      for (const part of written.segments.flatMap(({ fileId }) => coldParts(state, fileId)))
        if (part.vault === bucket.name)
          journal.note(isNamed(part) ? 'shared cold file' : 'shared cold segment')
    }
  }

  #completed(cluster: SimCluster, name: string): void {
    const { journal } = this.#components
    journal.note('complete snapshot', `${cluster.name} ${name}`)
    const snapshot = this.#snapshots.get(name)
    if (snapshot === undefined) {
      journal.fail(
        'snapshot',
        `${name} is called complete, but the bucket never had it with its key`,
      )
      return
    }
    snapshot.isPromised = true
    // This cluster has taken the vault over, so the consent that another one got no longer covers
    // its history.
    for (const each of this.#snapshots.values())
      if (isInPastOf(cluster, each)) each.abandonedBy.clear()
    // From now on, a cluster also answers for the cold files that it has got from a snapshot or an
    // image.
    for (const file of snapshot.state.files.map((each) => ({ ...each, cluster })))
      if (this.#isCold(file) && !this.isPromised(file)) this.#coldFiles.push(file)
    this.#check()
  }

  /** The snapshots that the bucket must be able to restore now. */
  promisedSnapshots(): Pick<Snapshot, 'name' | 'items'>[] {
    return [...this.#snapshots.values()].filter(({ isPromised }) => isPromised)
  }

  coldFilesOf(cluster: SimCluster): SizedContent[] {
    return this.#coldFiles.filter((file) => file.cluster === cluster)
  }

  isPromised({ cluster, fileId }: ColdFile): boolean {
    return this.#coldFiles.some(
      (each) => each.cluster === cluster && isSameFile(each.fileId, fileId),
    )
  }

  /**
   * The restored cluster takes over the contents that it knows, and the deletions that wait in its
   * queue.
   */
  setBack(former: SimCluster, restored: SimCluster): void {
    for (const file of this.#coldFiles)
      if (file.cluster === former && contentOf(restored.state, file.fileId)) file.cluster = restored
    this.#coldFiles = this.#coldFiles.filter(this.#isCold)
    for (const name of restored.retired(this.#components.bucket.name)) {
      const { abandonedBy } = this.#snapshots.get(name) ?? {}
      if (abandonedBy?.has(former)) abandonedBy.add(restored)
    }
  }

  /**
   * Notes that a cluster starts `prune --abandoned`. @returns a function to call when that prune
   * has ended
   */
  beginAbandoning(cluster: SimCluster, isConfirmed: boolean): () => void {
    const abandonment = { cluster, isConfirmed }
    this.#abandonments.add(abandonment)
    this.#abandon(abandonment, [])
    return () => this.#abandonments.delete(abandonment)
  }

  /**
   * The cluster takes over the cold files of destroyed clusters that it knows, which needs no
   * confirmation. All other cold files of those clusters, and snapshots of other branches, are
   * given up only when a confirmed prune retires objects.
   */
  #abandon({ cluster, isConfirmed }: Abandonment, retired: readonly string[]): void {
    const givesUp = isConfirmed && retired.length > 0
    for (const file of this.#coldFiles)
      if (file.cluster.isGone && (givesUp || contentOf(cluster.state, file.fileId)))
        file.cluster = cluster
    this.#coldFiles = this.#coldFiles.filter(this.#isCold)
    if (!givesUp) return
    for (const snapshot of retired.flatMap((name) => this.#snapshots.get(name) ?? [])) {
      if (isInPastOf(cluster, snapshot)) continue
      this.#components.journal.note('abandoned snapshot', snapshot.name)
      snapshot.abandonedBy.add(cluster)
    }
  }

  /**
   * A snapshot stays until it has expired and a complete one continues its history, or the user
   * gives it up.
   *
   * @returns the one that takes its place. Undefined while it must stay
   */
  #successorOf(snapshot: Snapshot, isAbandoned = false): Snapshot | undefined {
    const { states } = this.#components
    if (!isAbandoned && !this.#hasExpired(snapshot)) return undefined
    const able = this.#othersThan(snapshot).filter(
      (each) =>
        each.isComplete &&
        !this.#lackOf(each) &&
        (isAbandoned || states.continues(each.state, snapshot.state)),
    )
    return able.findLast(({ isPromised }) => isPromised) ?? able.at(-1)
  }

  /** A snapshot ages from the time of the next one. */
  #hasExpired(snapshot: Snapshot): boolean {
    const isOld = ({ state }: Snapshot) => state.block.timeMs + this.#retentionMs <= Date.now()
    const isNext = ({ sequence }: Snapshot) => sequence >= snapshot.sequence
    return isOld(snapshot) && this.#othersThan(snapshot).some((each) => isNext(each) && isOld(each))
  }

  #othersThan(snapshot: Snapshot): Snapshot[] {
    return [...this.#snapshots.values()].filter((each) => each !== snapshot)
  }

  #isRetained(snapshot: Snapshot): boolean {
    return snapshot.isPromised && this.#successorOf(snapshot) === undefined
  }

  #lackOf({ items }: Snapshot): string | undefined {
    return items.find((item) => !this.#inventory.items.has(item))
  }

  #noteStored(name: string): void {
    const { states, contents } = this.#components
    if (this.#snapshots.has(name) || !this.#inventory.items.has(name)) return
    const { sequence, chain, blocks, missing } = this.#inventory.snapshots.get(name)!
    const state = states.of(blockHash(parseNote(blocks.at(-1)!).text))
    const blobs = state.files.flatMap((file) => contents.blobsOf(file))
    const items = [name, ...chain, ...state.pages.keys(), ...blobs]
    // The request of a killed writer may arrive after its packs were pruned. That is real damage.
    if (items.some((item) => this.#everStored.has(item) && !this.#inventory.items.has(item)))
      this.forbidsDamage = false
    const isComplete = missing.length === 0
    this.#snapshots.set(name, {
      name,
      sequence,
      state,
      items,
      isComplete,
      isPromised: false,
      abandonedBy: new Set(),
    })
  }

  /** @param abandoned a snapshot that was just deleted with the user's consent */
  #check(abandoned?: Snapshot): void {
    const { journal } = this.#components
    for (const snapshot of this.#snapshots.values()) {
      const lost = snapshot.isPromised && this.#lackOf(snapshot)
      if (!lost) continue
      const successor = this.#successorOf(snapshot, snapshot === abandoned)
      if (successor) successor.isPromised = true
      else journal.fail('snapshot', `the complete ${snapshot.name} lacks ${lost}`)
      if (successor && lost !== snapshot.name)
        journal.fail('order', `${lost} is deleted before ${snapshot.name}, which needs it`)
      journal.note('expired snapshot', snapshot.name)
      snapshot.isPromised = false
    }
    for (const file of this.#coldFiles) {
      if (this.isInBucket(file)) continue
      journal.fail('cold', `${file.cluster.name} has lost its cold file of ${file.sizeBytes} bytes`)
    }
  }

  isInBucket(file: SizedContent): boolean {
    return this.#components.contents.blobsOf(file).every((blob) => this.#inventory.items.has(blob))
  }

  /** Like {@link isInBucket}, but only with the keys that the cluster has. */
  isReadableBy(cluster: SimCluster, file: SizedContent): boolean {
    const keys = this.#vaultOf(cluster)!.state.keys.map(
      ({ wrapped }) => `keys/${hash('sha256', wrapped, 'hex')}`,
    )
    const items = this.#inventory.itemsIn(
      (name) => !name.startsWith('keys/') || keys.includes(name),
    )
    return this.#components.contents.blobsOf(file).every((blob) => items.has(blob))
  }

  /** Restores each retained snapshot on an empty machine. Only while the store has no faults. */
  async checkRestores(words: string): Promise<void> {
    const { journal, bucket, contents } = this.#components
    const life = new Life(journal.world, journal.world.stream('restore'))
    const { login, path } = addProcess({
      name: 'restore',
      life,
      buckets: [bucket],
      indexes: new Map(),
    })
    const retained = [...this.#snapshots.values()].filter((each) => this.#isRetained(each))
    const vault = await UnlockedVault.open(
      { address: bucket.address, login, words, indexPath: `${path}/index` },
      {},
    )
    const restore = async ({ name, state }: Snapshot) => {
      const saved = await snapshotFiles(vault, vault.choose({ snapshotId: name.slice(-64) }), {})
      const all = await savedBytes(
        saved,
        state.files.map(({ path }) => path),
      )
      for (const [at, file] of state.files.entries()) {
        const bytes = all[at]
        if (!bytes || !contents.bytesOf(file).equals(bytes)) throw new Error(`${file.path} is lost`)
      }
      journal.note('restored snapshot', name)
    }
    for (const snapshot of retained) {
      await restore(snapshot).catch(({ message }) => {
        if (this.#isRetained(snapshot)) journal.fail('restore', `${snapshot.name}: ${message}`)
      })
    }
    await vault.close()
  }

  /**
   * The bucket must have one snapshot, one catalog, and no blob that neither these nor cold
   * segments need.
   */
  garbage(cluster: SimCluster): string | undefined {
    const { items, catalogs } = this.#inventory
    const { complete, catalog } = this.#vaultOf(cluster)!.state
    const needed = [
      ...this.#snapshots.get(complete!.name)!.items,
      catalog,
      ...catalogs.get(catalog)!.holds,
      ...filesIn(cluster.state)
        .flatMap(({ fileId }) => coldParts(cluster.state, fileId))
        .flatMap((part) => this.#components.contents.blobsOf(part)),
    ]
    const names = this.#components.bucket.names()
    const oldPointer = names.find(
      (name, at) => name.startsWith('latest/') && names.indexOf(name) < at,
    )
    return oldPointer ?? [...items].find((item) => !needed.includes(item))
  }

  #vaultOf(cluster: SimCluster): VaultRecord | undefined {
    return cluster.vault(this.#components.bucket.name)
  }

  readonly #isCold = ({ cluster, fileId }: Omit<ColdFile, 'sizeBytes'>): boolean =>
    contentOf(cluster.state, fileId)?.vault === this.#components.bucket.name
}

function isInPastOf(cluster: SimCluster, { state: { block } }: Snapshot): boolean {
  return blockAt(cluster.state, block.height)?.hash === block.hash
}
