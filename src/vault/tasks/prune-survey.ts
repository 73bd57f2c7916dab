/**
 * Gathers the facts from which a prune is planned, and updates them after the prune has yielded to
 * other tasks.
 */
import { assert, confirmedNow } from '../../base/index.js'
import { type FileId, lastHeight, retentionOf } from '../../metadata/index.js'
import { keyIdInTrailer, PART_BYTES } from '../format/envelope.js'
import { compareSnapshots, type VaultSnapshot } from '../format/snapshot.js'
import type {
  HoldFacts,
  Inventory,
  OrphanedFiles,
  PackFact,
  PackTableFact,
  PruneFacts,
  UnreadableObject,
} from '../plan/facts.js'
import { type DropStep, earlyObstacle, type PruneRules, planDrops } from '../plan/prune.js'
import type { IndexedPack } from '../repository/blob-index.js'
import type { ScratchTable } from '../repository/scratch.js'
import { findBranchFiles, historyEnds, isOfChain } from './branches.js'
import { foreignCatalogs } from './catalog.js'
import { keepColdFiles } from './holds.js'
import { corruptMeanwhile, obstacleError } from './prune-report.js'
import { type LocalPages, Survey } from './survey.js'
import { rollbackOf, type VaultTurn } from './turn.js'

/** Tolerance for the store's clock, which has a resolution of one second. */
const STORE_CLOCK_SLACK_MS = 2_000

interface PruneSurveyInit {
  rules: PruneRules
  /** The packs that the prune may delete. Packs that are uploaded later are not considered. */
  packs: readonly string[]
  isPurging: boolean
  local: LocalPages
}

/**
 * Determines which snapshots, catalogs and packs a prune must keep. Call {@link read} once, and
 * always call {@link close}.
 */
export class PruneSurvey {
  readonly #turn: VaultTurn
  readonly #init: PruneSurveyInit
  /** The snapshots that the plan drops, but that have not been retired yet. */
  readonly #dropped = new Set<string>()
  readonly #roots = new Set<string>()
  readonly #corruption: string | undefined
  readonly #unsubscribe: () => void
  /** The files that other tasks have made cold since the last {@link catchUp}. */
  #released: ScratchTable<FileId>
  /** The task's pause count at the time the marks were last updated. */
  #pauses: number
  #found!: {
    inventory: Inventory
    snapshots: readonly VaultSnapshot[]
    marks: Survey
    holds: HoldFacts
    orphans: OrphanedFiles
    /** Cutoff time after which uploaded packs belong to an unfinished backup. */
    settledMs: number
  }

  constructor(turn: VaultTurn, init: PruneSurveyInit) {
    const { repository } = turn
    this.#turn = turn
    this.#init = init
    this.#corruption = turn.vault.state.damage?.message
    this.#pauses = turn.pauses
    this.#released = repository.index.scratch.table()
    this.#unsubscribe = repository.onRelease((fileId) => this.#released.push(fileId))
  }

  /** Stops tracking the files that other tasks make cold. */
  close(): void {
    this.#unsubscribe()
  }

  /** The survey that marks the blobs that the remaining roots need. */
  get marks(): Survey {
    return this.#found.marks
  }

  /** The snapshots that were readable when the survey started, oldest first. */
  get snapshots(): readonly VaultSnapshot[] {
    return this.#found.snapshots
  }

  /**
   * Whether the marks are up to date. False if other tasks have run since they were last updated.
   */
  get isCurrent(): boolean {
    return this.#pauses === this.#turn.pauses
  }

  /**
   * Checks whether a snapshot or foreign catalog has been traversed, so that everything it needs is
   * marked.
   */
  hasFollowed(name: string): boolean {
    return this.#roots.has(name)
  }

  /**
   * Forgets the dropped snapshots. Call it once they have been retired. If the store lists one
   * again after its deletion, it is then treated as a new root.
   */
  forgetDropped(): void {
    this.#dropped.clear()
  }

  /**
   * Reads the snapshots and catalogs, and traverses those that the planner would keep.
   *
   * @throws the error for any obstacle that makes the survey pointless, and any error from the
   *   store
   */
  async read(): Promise<void> {
    const turn = this.#turn
    const { rules, local, isPurging } = this.#init
    // This costs a lookup for each pack, so skip it in the cases in which the planner ignores it.
    const settledMs =
      rules.isAsked || isPurging ? Number.POSITIVE_INFINITY : await settledUntilMs(turn)
    const { inventory, snapshots, catalogs } = await readInventory(turn, rules, isPurging)

    const own = new Set(inventory.snapshots.flatMap(({ name, isOwn }) => (isOwn ? name : [])))
    let reasons = new Map<string, DropStep['reason']>()
    const unfollowed = (hasLosses: boolean, isOwn: boolean) => {
      reasons = new Map(planDrops(inventory, rules, hasLosses).map((it) => [it.name, it.reason]))
      const added = snapshots.filter(
        ({ name }) => !reasons.has(name) && !this.#roots.has(name) && own.has(name) === isOwn,
      )
      for (const { name } of added) this.#roots.add(name)
      return added
    }
    const marks = await Survey.of(turn, unfollowed(false, true), local)
    await marks.addSnapshots(unfollowed(false, false), 'branch')
    // If there are losses, the planner keeps more snapshots, so traverse those as well.
    await marks.addSnapshots(unfollowed(marks.hasLosses, true))
    await marks.addSnapshots(unfollowed(marks.hasLosses, false), 'branch')
    const holds = await keepColdFiles(turn, marks, catalogs, [...reasons.keys()])
    for (const { name } of catalogs) if (!reasons.has(name)) this.#roots.add(name)

    for (const name of reasons.keys()) this.#dropped.add(name)
    const dropped = snapshots.filter(({ name }) => reasons.has(name))
    const sources = {
      ends: dropped.filter(({ name }) => reasons.get(name) !== 'expired'),
      others: dropped.filter(({ name }) => reasons.get(name) === 'expired'),
      catalogs: catalogs.filter(({ name }) => reasons.has(name)),
    }
    const orphans = await findBranchFiles(turn, sources, () => marks.overlay(['own', 'branch']))
    this.#found = { inventory, snapshots, marks, holds, orphans, settledMs }
  }

  /**
   * Returns the current facts for the planner. Their list of packs can be iterated only until the
   * task yields its turn.
   */
  facts(): PruneFacts {
    const { inventory, marks, holds, orphans } = this.#found
    const { pauses } = this.#turn
    const usage = {
      roots: new Set(this.#roots),
      isExhaustive: marks.isExhaustive,
      lostPaths: [...new Set([...marks.lostFiles.values()].map(({ path }) => path))].sort(),
      brokenSnapshots: [...marks.brokenSnapshots].map(({ name }) => name),
      holds,
      packs: { [Symbol.iterator]: () => this.#packs(pauses) },
    }
    return { ...inventory, usage, orphans }
  }

  *#packs(pauses: number): Generator<PackFact> {
    const { repository } = this.#turn
    const { marks, settledMs } = this.#found
    assert(pauses === this.#turn.pauses, 'the facts of a prune are read after it has yielded')
    for (const name of this.#init.packs) {
      const pack = repository.index.pack(name)
      const { neededBlobs = 0, neededBytes = 0 } = marks.uses.get(name) ?? {}
      yield {
        name,
        table: pack && tableFactOf(pack),
        neededBlobs,
        neededBytes,
        isReliable: repository.isReliable(name),
        // A pack whose table can't be read may contain any blob.
        isDoubtful: marks.doubtfulPacks.has(name) || (marks.lacksBlobs && pack === undefined),
        isHeld: marks.heldPacks.has(name),
        isOfUnfinishedBackup:
          Number.isFinite(settledMs) && storedAtMs(this.#turn, name) > settledMs,
      }
    }
  }

  /**
   * Marks the data that other tasks started to need while the prune was paused: new snapshots, cold
   * files and hold lists. Afterwards, {@link isCurrent} is true.
   *
   * @throws DATA_LOSS if corruption was found in the meantime
   */
  async catchUp(): Promise<void> {
    const turn = this.#turn
    const { repository, options } = turn
    const { marks } = this.#found
    // Loop, because marking can itself yield to other tasks.
    while (!this.isCurrent) {
      this.#pauses = turn.pauses
      const doubtful = marks.doubtfulPacks.size
      const added: VaultSnapshot[] = []
      for (const name of repository.names('snapshots')) {
        if (this.#roots.has(name) || this.#dropped.has(name)) continue
        added.push(await repository.snapshot(name, options))
        this.#roots.add(name)
      }
      await marks.addSnapshots(added.sort(compareSnapshots))
      const released = this.#released
      this.#released = repository.index.scratch.table()
      await marks.addColdFiles(released.values())
      await released.drop()
      await marks.keep([...repository.catalogs.values()], [])
      const { message = this.#corruption } = turn.vault.state.damage ?? {}
      if (
        !marks.isExhaustive ||
        marks.doubtfulPacks.size > doubtful ||
        message !== this.#corruption
      )
        throw corruptMeanwhile(turn)
    }
  }
}

/** Converts a pack's index record into the form that the planner uses. */
export function tableFactOf({ kind, number, blobs, parts }: IndexedPack): PackTableFact {
  const sizeBytes = parts * PART_BYTES
  return { kind, number, blobs, sizeBytes, payloadBytes: sizeBytes - PART_BYTES }
}

/**
 * Reads the vault's snapshots and foreign catalogs, without traversing them.
 *
 * @throws the error for an obstacle as soon as one is found
 */
async function readInventory(turn: VaultTurn, rules: PruneRules, isPurging: boolean) {
  const { member, repository, options } = turn
  const { snapshots, unreadable } = await repository.snapshots(options)
  const foreign = foreignCatalogs(turn)
  const doubts = { rollback: rollbackOf(turn), unreadable: [] as UnreadableObject[] }
  const stopAtObstacle = () => {
    const obstacle = earlyObstacle(doubts, rules)
    if (obstacle !== undefined) throw obstacleError(turn, obstacle)
  }
  stopAtObstacle()
  for (const name of [...unreadable, ...foreign.unreadable]) {
    const kind = unreadable.includes(name) ? 'snapshot' : 'catalog'
    doubts.unreadable.push({ name, kind, condition: await conditionOf(turn, name) })
    stopAtObstacle()
  }
  const ends = new Set(await historyEnds(turn, snapshots))
  const view = await turn.view()
  const { newest, complete, damage } = turn.vault.state
  const hasKnownLosses = damage?.hasLosses === true && complete !== undefined
  const inventory: Inventory = {
    // Use the earlier of the two clocks, so that a single wrong clock can't expire a snapshot.
    nowMs: Math.min(confirmedNow(member.clock), repository.store.now() + STORE_CLOCK_SLACK_MS),
    retention: retentionOf(view),
    snapshots: snapshots.map((snapshot) => ({
      name: snapshot.name,
      id: snapshot.id,
      timeMs: snapshot.block.timeMs,
      isComplete: snapshot.missing.length === 0,
      isOwn: isOfChain(view, snapshot),
      isBranchEnd: ends.has(snapshot),
      isCurrent: snapshot.name === newest?.name || snapshot.name === complete?.name,
    })),
    catalogs: [
      ...foreign.obsolete.map((name) => ({ name, isObsolete: true })),
      ...foreign.valid.map(({ name }) => ({ name, isObsolete: false })),
    ],
    ...doubts,
    corruption:
      damage?.isTreated === false ? 'unrepaired' : hasKnownLosses ? 'known-losses' : 'none',
    isPurging,
  }
  return { inventory, snapshots, catalogs: foreign.valid }
}

/** Determines why a snapshot or catalog could not be decoded. */
async function conditionOf(
  { repository, vault, options }: VaultTurn,
  name: string,
): Promise<UnreadableObject['condition']> {
  const intact = await repository.readWhole(name, options)
  if (intact === undefined) return 'corrupt'
  const keyId = keyIdInTrailer(intact)
  const isForeign = keyId !== undefined && vault.state.keys.every(({ id }) => id !== keyId)
  return isForeign ? 'foreign-key' : 'unknown-format'
}

/**
 * Returns the upload time of the newest snapshot by the store's clock, or Infinity if no backup is
 * pending.
 */
async function settledUntilMs(turn: VaultTurn): Promise<number> {
  const { name = '', height } = turn.vault.state.newest ?? {}
  const isCurrent = height === lastHeight(await turn.view())
  return isCurrent ? Number.POSITIVE_INFINITY : storedAtMs(turn, name)
}

function storedAtMs({ repository }: VaultTurn, name: string): number {
  return repository.versionsOf(name)[0]?.storedAtMs ?? 0
}
