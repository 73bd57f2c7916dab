/** Chooses the contents that move to the overflow vault: those of the fullest nodes that were used least recently. */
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

/** Limits the memory for a step with tiny files. */
export const COOLED_FILES_MAX = 20_000
/** A step takes some requests, however small it is. So it waits for this share of a full one, unless writers wait. */
const STEP_SHARE_MIN = 0.25

/** Contents that become cold together. */
export interface CoolingStep {
  files: SizedContent[]
  /** Set if they move because the disks fill: the bytes that this frees, by peer id. */
  relief?: Map<string, number>
}

interface ListedContent {
  fileId: FileId
  content: ContentRecord
}

/** The steps of one task. It reads each row of the index of tiers about once. */
export class OverflowSteps {
  readonly #vault: string
  readonly #pressure: () => ReadonlyMap<string, NodePressure>
  /** The steps that are on their way. */
  readonly #running = new Set<CoolingStep>()
  /** The contents of these steps, and those that have failed to move. */
  readonly #taken = new Set<string>()
  /** For past versions, and for other contents: the time of use up to which the steps have come. */
  #reachedMs = [0, 0]
  /** The nodes for which those times count. */
  readonly #relieved = new Set<string>()

  constructor(vault: string, pressure: () => ReadonlyMap<string, NodePressure>) {
    this.#vault = vault
    this.#pressure = pressure
  }

  /**
   * Undefined if no step is needed, or if too little can move now. Reads nothing without pressure.
   *
   * @param options.isSmallest for a caller that only asks whether there is a step
   */
  async next(
    view: View,
    { isSmallest = false, ...options }: AbortOptions & { isSmallest?: boolean },
  ): Promise<CoolingStep | undefined> {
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

  /** Keeps the contents of a step out of further ones. {@link next} does that for its own steps. */
  begin(step: CoolingStep): void {
    this.#running.add(step)
    for (const { fileId } of step.files) this.#taken.add(keyOf(fileId))
  }

  /** @param released the contents that have moved. The others are not tried again */
  end(step: CoolingStep, released: readonly FileId[]): void {
    this.#running.delete(step)
    for (const fileId of released) this.#taken.delete(keyOf(fileId))
  }

  /** The nodes that need more relief than the running steps bring. */
  #pressed(): Map<string, NodePressure> {
    const pressed = new Map<string, NodePressure>()
    for (const [peerId, node] of this.#pressure()) {
      if (!this.#relieved.has(peerId)) {
        if (!node.isHigh) continue
        // Earlier steps have passed over its contents.
        this.#reachedMs = [0, 0]
        this.#relieved.add(peerId)
      }
      let { excessBytes } = node
      for (const { relief } of this.#running) excessBytes -= relief?.get(peerId) ?? 0
      if (excessBytes > 0) pressed.set(peerId, { ...node, excessBytes })
    }
    return pressed
  }

  /** First the contents that only past versions and the trash have, then the others. Each in the order of their use. */
  async *#byUse(
    view: View,
    options: AbortOptions,
  ): AsyncGenerator<ListedContent & { rank: number }> {
    const groups = []
    for await (const group of tierGroups(view, options))
      if (this.#mayMove(view, group.sample)) groups.push(group)
    // At equal times, the segments of a file come before it.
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

  /** The slices of an erasure coded extent keep the bytes of contents that have left it. So all of them leave together. */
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
 * The bytes that each holder frees when a content becomes cold. A file with segments follows them, and frees its index.
 * Before that, it would be read back whole, and might free nothing: another version may share the segments.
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

/** Merges lists that are sorted by the time of use. At equal times, earlier lists come first. */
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

export function keyOf(fileId: FileId): string {
  return Buffer.from(fileId).toString('latin1')
}
