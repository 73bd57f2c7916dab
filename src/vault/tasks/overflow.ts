/**
 * Chooses the files to move to the overflow vault: the least recently used ones on the nodes that
 * are running out of space.
 */
import { type AbortOptions, yieldEvery } from '../../base/index.js'
import {
  type ContentRecord,
  coldRuleOf,
  contentOf,
  contentsOfExtents,
  extentOf,
  type FileId,
  isNamed,
  isOnlyPast,
  type SizedContent,
  segmentsOf,
  tierGroups,
  type View,
} from '../../metadata/index.js'
import { type NodePressure, sharesOf } from '../../placement/index.js'
import { TURN_LOOKUPS } from '../repository/checked-db.js'

/** Maximum number of files in one offloading step. It limits memory use if the files are tiny. */
export const COOLED_FILES_MAX = 20_000
/**
 * Minimum size of an offloading step, as a fraction of a full step, because every step costs
 * several requests. Smaller steps are allowed if writes are blocked.
 */
const STEP_SHARE_MIN = 0.25

/** A batch of files and segments that are moved to cold storage together. */
export interface OffloadStep {
  files: SizedContent[]
  /**
   * The number of bytes that the step frees on each node, keyed by peer id. It is set only if the
   * files are moved because the disks are filling up.
   */
  relief?: Map<string, number>
}

interface ListedContent {
  fileId: FileId
  content: ContentRecord
}

/**
 * Plans the overflow steps of one offloading task. It reads each row of the tier index about once.
 */
export class OverflowSteps {
  readonly #vault: string
  readonly #pressure: () => ReadonlyMap<string, NodePressure>
  /** The steps that are in flight. */
  readonly #running = new Set<OffloadStep>()
  /** The files in the running steps, and those that failed to move. */
  readonly #taken = new Set<string>()
  /**
   * The scan's progress, as the last-use times reached so far: one for earlier versions, and one
   * for all other files.
   */
  #reachedMs = [0, 0]
  /** Peer ids of the nodes whose files the scan has considered so far. */
  readonly #relieved = new Set<string>()

  constructor(vault: string, pressure: () => ReadonlyMap<string, NodePressure>) {
    this.#vault = vault
    this.#pressure = pressure
  }

  /**
   * Returns the next batch of files to offload, or undefined if no node needs space or too little
   * can be moved right now. It reads nothing unless a node is under disk pressure.
   *
   * @param options.isSmallest returns the smallest possible step, for a caller that only checks
   *   whether there is one
   */
  async next(
    view: View,
    { isSmallest = false, ...options }: AbortOptions & { isSmallest?: boolean },
  ): Promise<OffloadStep | undefined> {
    const pressed = this.#pressed()
    if (pressed.size === 0) return undefined
    const nodes = [...pressed.values()]
    const stepBytes = Math.min(...nodes.map(({ stepBytes }) => stepBytes))
    const step = { files: [] as SizedContent[], relief: new Map<string, number>() }
    const reliefOf = (peerId: string) => step.relief.get(peerId) ?? 0
    const chosen = new Set<string>()
    const isChosen = (fileId: FileId) => chosen.has(keyOf(fileId))
    const isTaken = (fileId: FileId) => this.#taken.has(keyOf(fileId)) || isChosen(fileId)
    const reachedMs = [...this.#reachedMs]
    const pace = yieldEvery(TURN_LOOKUPS)
    let share = 0
    for await (const { rank, ...oldest } of this.#byUse(view, options)) {
      await pace()
      reachedMs[rank] = oldest.content.usedAtMs!
      if (isTaken(oldest.fileId)) continue
      const shares = sharesOfContent(view, oldest, isChosen)
      if (!shares.some(([peerId]) => pressed.has(peerId))) continue
      for await (const each of this.#withNeighbours(view, oldest, options)) {
        if (isTaken(each.fileId)) continue
        for (const [peerId, bytes] of sharesOfContent(view, each, isChosen))
          step.relief.set(peerId, reliefOf(peerId) + bytes)
        chosen.add(keyOf(each.fileId))
        step.files.push({ fileId: each.fileId, sizeBytes: each.content.sizeBytes })
      }
      const mostBytes = Math.max(...[...pressed.keys()].map(reliefOf))
      share = Math.max(mostBytes / stepBytes, step.files.length / COOLED_FILES_MAX)
      const isEnough = [...pressed].every(([id, { excessBytes }]) => reliefOf(id) >= excessBytes)
      if (share >= (isEnough || isSmallest ? STEP_SHARE_MIN : 1)) break
    }
    const isUrgent = this.#running.size === 0 && nodes.some(({ isFull }) => isFull)
    if (step.files.length === 0 || (share < STEP_SHARE_MIN && !isUrgent)) return undefined
    this.#reachedMs = reachedMs
    this.begin(step)
    return step
  }

  /**
   * Marks a step as running, so that later steps don't include its files. {@link next} does this
   * for the steps that it returns.
   */
  begin(step: OffloadStep): void {
    this.#running.add(step)
    for (const { fileId } of step.files) this.#taken.add(keyOf(fileId))
  }

  /**
   * Marks a step as finished.
   *
   * @param released the files that were moved. The step's other files are not tried again.
   */
  end(step: OffloadStep, released: readonly FileId[]): void {
    this.#running.delete(step)
    for (const fileId of released) this.#taken.delete(keyOf(fileId))
  }

  /** Returns the nodes that need more free space than the running steps will provide. */
  #pressed(): Map<string, NodePressure> {
    const pressed = new Map<string, NodePressure>()
    for (const [peerId, node] of this.#pressure()) {
      if (!this.#relieved.has(peerId)) {
        if (!node.isHigh) continue
        // Restart the scan, because earlier steps skipped this node's files.
        this.#reachedMs = [0, 0]
        this.#relieved.add(peerId)
      }
      let { excessBytes } = node
      for (const { relief } of this.#running) excessBytes -= relief?.get(peerId) ?? 0
      if (excessBytes > 0) pressed.set(peerId, { ...node, excessBytes })
    }
    return pressed
  }

  /**
   * Yields the candidates for offloading: first those that only earlier versions and the trash
   * refer to, and then all others. Each group is ordered from least to most recently used.
   */
  async *#byUse(
    view: View,
    options: AbortOptions,
  ): AsyncGenerator<ListedContent & { rank: number }> {
    const groups = []
    for await (const group of tierGroups(view, options))
      if (this.#mayMove(view, group.sample)) groups.push(group)
    // If the times are equal, a file's segments come before the file itself.
    groups.sort((a, b) => Number(isNamed(a.sample)) - Number(isNamed(b.sample)))
    for (const [rank, fromMs] of this.#reachedMs.entries()) {
      const lists = groups
        .filter(({ sample }) => isOnlyPast(sample.policies.map(({ policy }) => policy)) === !rank)
        .map(({ contents }) => contents({ fromMs }))
      for await (const each of merged(lists)) yield { ...each, rank }
    }
  }

  #mayMove(view: View, content: ContentRecord): boolean {
    const vault = this.#vault
    return content.vault === undefined && coldRuleOf(view, content, vault)?.vault === vault
  }

  /**
   * Yields a file, followed by the movable files in the same erasure-coded extent. They are
   * offloaded together, because the extent's slices keep the data of files that have left it.
   */
  async *#withNeighbours(
    view: View,
    listed: ListedContent,
    options: AbortOptions,
  ): AsyncGenerator<ListedContent> {
    yield listed
    const { extent } = listed.content
    const record = extent === undefined ? undefined : extentOf(view, extent)
    if (record?.coding === undefined || record.contents === 1) return
    for await (const page of contentsOfExtents(view, [extent!], options)) {
      for (const fileId of page) {
        const content = contentOf(view, fileId)
        if (content !== undefined && this.#mayMove(view, content)) yield { fileId, content }
      }
    }
  }
}

/**
 * Returns the number of bytes that each holder frees when a file or segment becomes cold. A
 * segmented file is offloaded only after its segments, and then frees its index. Offloading it
 * earlier would read all of it back and might free nothing, because another version may share the
 * segments.
 */
function sharesOfContent(
  view: View,
  { fileId, content }: ListedContent,
  isChosen: (fileId: FileId) => boolean,
): [string, number][] {
  const [index, ...segments] = segmentsOf(view, fileId) ?? []
  const stays = (segment: FileId) =>
    contentOf(view, segment)?.vault === undefined && !isChosen(segment)
  if (segments.some((each) => stays(each.fileId))) return []
  const { extent, sizeBytes = 0 } = (index ? contentOf(view, index.fileId) : content) ?? {}
  const record = extent === undefined ? undefined : extentOf(view, extent)
  if (record === undefined) return []
  return sharesOf({ holders: record.holders, needed: record.coding?.needed ?? 0, sizeBytes })
}

/**
 * Merges lists that are sorted by last-use time. Ties are resolved in favor of the earlier list.
 */
async function* merged(lists: AsyncGenerator<ListedContent>[]): AsyncGenerator<ListedContent> {
  const next = async (list: (typeof lists)[number]): Promise<ListedContent | undefined> =>
    (await list.next()).value
  try {
    const heads: (ListedContent | undefined)[] = []
    for (const list of lists) heads.push(await next(list))
    for (;;) {
      const timesMs = heads.map((head) => head?.content.usedAtMs ?? Number.POSITIVE_INFINITY)
      const at = timesMs.indexOf(Math.min(...timesMs))
      if (heads[at] === undefined) return
      yield heads[at]
      heads[at] = await next(lists[at]!)
    }
  } finally {
    for (const list of lists) await list.return(undefined)
  }
}

/** Converts a file id to a compact string for use as a key in a Map or Set. */
export function keyOf(fileId: FileId): string {
  return Buffer.from(fileId).toString('latin1')
}
